//! The name and the addresses of a node whose user has not chosen them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};

use holdfast_kernel::identity::JoinToken;
use holdfast_proto::NodeName;

use crate::listen::{everywhere, for_new_folder, is_private};

/// The host name without its domain.
pub(crate) fn name() -> Result<NodeName, String> {
    let host = holdfast_os::host_name().to_lowercase().replace('_', "-");
    let label = host.split('.').next().unwrap_or_default();
    label.parse().map_err(|error| {
        format!("the host name does not suit a node: {error}; nothing was written, add --name")
    })
}

/// The address to listen on and the one to advertise. Without either, those on the route to the token's cluster.
pub(crate) fn addresses(
    listen: Option<&str>,
    advertise: Option<&str>,
    token: Option<&JoinToken>,
) -> Result<(String, String), String> {
    let (listen, advertise) = match (listen, advertise) {
        (_, Some(advertise)) => (for_new_folder(listen, Some(advertise)), advertise),
        (Some(listen), None) if is_alias_of_loopback(listen) => (everywhere(listen), listen),
        (Some(listen), None) => (listen.to_owned(), listen),
        (None, None) => {
            let own = match token {
                Some(token) => token.endpoints().iter().find_map(|to| source_towards(to)),
                None => ELSEWHERE.into_iter().find_map(source_towards),
            };
            let own = own.ok_or_else(|| match token {
                Some(token) => format!(
                    "this machine has no route to the cluster at {}; nothing was written, check DNS and the network",
                    token.endpoints().join(", ")
                ),
                None => "this machine has no default route, so its address is unknown; nothing was written, \
                         add --listen HOST:PORT"
                    .to_owned(),
            })?;
            return Ok((own.to_string(), own.to_string()));
        }
    };
    Ok((listen, advertise.to_owned()))
}

/// The own address on the route to `address`, with the same port. Sends no packet.
fn source_towards(address: &str) -> Option<SocketAddr> {
    address.to_socket_addrs().ok()?.find_map(|peer| {
        let socket = UdpSocket::bind((unspecified(peer.is_ipv6()), 0)).ok()?;
        socket.connect(peer).ok()?;
        Some(SocketAddr::new(socket.local_addr().ok()?.ip(), peer.port()))
    })
}

/// Whether a name that other machines are to use resolves to loopback here.
fn is_alias_of_loopback(address: &str) -> bool {
    let first = || address.to_socket_addrs().ok()?.next();
    !is_private(address) && first().is_some_and(|one| one.ip().is_loopback())
}

fn unspecified(is_ipv6: bool) -> IpAddr {
    if is_ipv6 {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    }
}

/// Reserved for documentation (RFC 5737, RFC 3849), so only the default route leads there.
const ELSEWHERE: [&str; 2] = ["203.0.113.1:7101", "[2001:db8::1]:7101"];
