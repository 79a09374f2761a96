//! Where a node listens, so that other machines reach it under the address that its user has named.

use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs as _};

use holdfast_kernel::identity::authority::host_of;

/// The address to listen on, from the two that the user may have given.
pub(crate) fn chosen(listen: Option<&str>, advertise: Option<&str>) -> String {
    match (listen, advertise) {
        (Some(listen), _) => listen.to_owned(),
        (None, Some(advertise)) if is_private(advertise) => advertise.to_owned(),
        (None, Some(advertise)) => everywhere(advertise),
        (None, None) => DEFAULT.to_owned(),
    }
}

/// The address to bind. The machine's own name means all interfaces if it resolves to loopback here, as it does on Debian.
pub(crate) fn to_bind(listen: &str) -> String {
    let Some(host) = host_of(listen).filter(|host| !means_loopback(host)) else {
        return listen.to_owned();
    };
    let is_own_name =
        first_label(host).eq_ignore_ascii_case(first_label(&holdfast_os::host_name()));
    let is_alias = |ip: IpAddr| ip == OWN_ON_DEBIAN || (is_own_name && ip.is_loopback());
    if listen
        .to_socket_addrs()
        .into_iter()
        .flatten()
        .any(|it| is_alias(it.ip()))
    {
        everywhere(listen)
    } else {
        listen.to_owned()
    }
}

/// Whether the address names the loopback interface.
pub(crate) fn is_private(address: &str) -> bool {
    host_of(address).is_some_and(means_loopback)
}

fn means_loopback(host: &str) -> bool {
    first_label(host) == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn first_label(host: &str) -> &str {
    host.split('.').next().unwrap_or(host)
}

/// All interfaces, with the port of `address`.
fn everywhere(address: &str) -> String {
    let port = address.rsplit(':').next().unwrap_or_default();
    if address.starts_with('[') {
        format!("[::]:{port}")
    } else {
        format!("0.0.0.0:{port}")
    }
}

pub(crate) const DEFAULT: &str = "127.0.0.1:7101";
const OWN_ON_DEBIAN: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_advertised_address_is_reachable_and_loopback_stays_private() {
        assert_eq!(chosen(None, Some("n1.example:7")), "0.0.0.0:7");
        assert_eq!(chosen(None, Some("[2001:db8::1]:7")), "[::]:7");
        for private in ["127.0.1.1:7", "localhost:7", "[::1]:7"] {
            assert_eq!(to_bind(&chosen(None, Some(private))), private);
        }
    }
}
