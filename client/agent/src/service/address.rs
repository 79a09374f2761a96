//! An address that moves with its service. It has a lifetime, so the kernel removes it if nobody renews it.
//!
//! Outgoing connections must not use it. So it is assigned as a single host, which the kernel never promotes to the primary
//! address of the network. In IPv4 it also stays behind the node's own address, and in IPv6 it is not preferred.

mod announce;

use std::{fmt, io, net::IpAddr, os::fd::AsRawFd as _, str::FromStr, time::Duration};

use netlink_packet_core::{
    Emitable as _, NLM_F_ACK, NLM_F_CREATE, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage,
    NetlinkPayload,
};
use netlink_packet_route::{
    AddressFamily, RouteNetlinkMessage,
    address::{AddressAttribute, AddressCacheInfo, AddressFlags, AddressMessage},
};
use nix::{
    ifaddrs::getifaddrs,
    net::if_::InterfaceFlags,
    sys::socket::{self, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage},
};
use serde::{Deserialize, Serialize};

/// An address with the length of its network, such as `192.0.2.50/24`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct FloatingAddress {
    pub(crate) ip: IpAddr,
    length: u32,
}

/// The place of a floating address on this machine.
pub(super) struct Interface {
    address: FloatingAddress,
    index: u32,
    /// `None` for tunnels.
    link: Option<LinkAddr>,
    /// Whether the machine has the floating address now.
    pub(super) is_assigned: bool,
    /// Whether it is listed before the node's own address, and so the source for gateways outside the network.
    is_first: bool,
}

/// A floating address while a guard keeps it. Dropping this removes the address.
pub(super) struct Assignment(Interface);

/// Why this machine cannot have a floating address.
#[derive(Debug, thiserror::Error)]
pub(super) enum AddressError {
    #[error("cannot list the network interfaces: {0}")]
    List(nix::Error),
    #[error(
        "the address {0} fits no interface; use a free address and the prefix length of a network of this machine"
    )]
    NoInterface(FloatingAddress),
    #[error("the interface {0} of {1} is down")]
    InterfaceDown(String, FloatingAddress),
    #[error("{0}: {1}")]
    InterfaceGone(String, nix::Error),
    #[error("could not add the address {0}: {1}")]
    Add(FloatingAddress, io::Error),
}

impl FloatingAddress {
    /// Adds the address to its interface. It is gone within `time`.
    pub(super) fn assign(self, time: Duration) -> Result<Assignment, AddressError> {
        let interface = self.interface()?;
        let added = interface.keep_for(time);
        added.map_err(|error| AddressError::Add(self, error))?;
        Ok(Assignment(interface))
    }

    /// Finds the interface that has another address in the same network.
    pub(super) fn interface(self) -> Result<Interface, AddressError> {
        let all: Vec<_> = getifaddrs().map_err(AddressError::List)?.collect();
        let mut fitting: Vec<_> = all
            .iter()
            .filter(|other| match (ip_of(other.address), ip_of(other.netmask)) {
                (Some(ip), Some(mask)) if ip != self.ip && ip.is_ipv4() == self.ip.is_ipv4() => {
                    let length = bits(mask).count_ones();
                    bits(ip) & bits(mask) == bits(self.ip) & bits(mask)
                        && [length, max_length(ip)].contains(&self.length)
                }
                _ => false,
            })
            .collect();
        fitting.sort_by_key(|other| !other.flags.contains(InterfaceFlags::IFF_RUNNING));
        let first = fitting.first().ok_or(AddressError::NoInterface(self))?;
        // An alias such as eth0:1 is no interface.
        let name = first.interface_name.split(':').next().unwrap_or_default();
        if !first.flags.contains(InterfaceFlags::IFF_RUNNING) {
            return Err(AddressError::InterfaceDown(name.to_owned(), self));
        }
        let links = all.iter().filter(|other| other.interface_name == name);
        let mut earlier = all.iter().take_while(|other| other != first);
        Ok(Interface {
            is_first: self.ip.is_ipv4()
                && earlier.any(|other| {
                    other.interface_name == name && ip_of(other.address) == Some(self.ip)
                }),
            address: self,
            index: nix::net::if_::if_nametoindex(name)
                .map_err(|error| AddressError::InterfaceGone(name.to_owned(), error))?,
            link: links
                .filter_map(|other| other.address?.as_link_addr().copied())
                .next(),
            is_assigned: all
                .iter()
                .any(|other| ip_of(other.address) == Some(self.ip)),
        })
    }
}

impl Assignment {
    /// Keeps the address for at most `time`. Returns its interface, if that is usable.
    pub(super) fn renew(&mut self, time: Duration) -> Option<&Interface> {
        let found = self.0.address.interface().ok();
        if found
            .as_ref()
            .is_none_or(|found| found.index != self.0.index)
        {
            // Without the node's own address, it would be the source of connections. Fails if it is gone already.
            let _ = self.0.remove();
        }
        self.0 = found?;
        // The agent notices an interface that is down.
        self.0.keep_for(time).ok().map(|()| &self.0)
    }
}

impl Drop for Assignment {
    fn drop(&mut self) {
        // If this fails, its lifetime ends.
        let _ = self.0.remove();
    }
}

impl Interface {
    /// Adds the address, or renews its lifetime. It is gone within `time`.
    fn keep_for(&self, time: Duration) -> io::Result<()> {
        let seconds = time.saturating_sub(KERNEL_DELAY).as_secs() as u32;
        if seconds == 0 {
            return Ok(());
        }
        if self.is_first {
            self.remove()?;
        }
        let mut lifetime = AddressCacheInfo::default();
        lifetime.ifa_valid = seconds;
        lifetime.ifa_preferred = if self.address.ip.is_ipv4() {
            seconds
        } else {
            0
        };
        let mut message = self.message();
        // The lease shows that it is no duplicate, and the network has its route.
        let mut flags = AddressFlags::NoDad;
        flags.set(AddressFlags::NoPrefixRoute, self.address.ip.is_ipv6());
        message.attributes.extend([
            AddressAttribute::CacheInfo(lifetime),
            AddressAttribute::Flags(flags),
        ]);
        request(
            RouteNetlinkMessage::NewAddress(message),
            NLM_F_CREATE | NLM_F_REPLACE,
        )
    }

    fn remove(&self) -> io::Result<()> {
        request(RouteNetlinkMessage::DelAddress(self.message()), 0)
    }

    fn message(&self) -> AddressMessage {
        let (mut message, ip) = (AddressMessage::default(), self.address.ip);
        message.header.family = if ip.is_ipv4() {
            AddressFamily::Inet
        } else {
            AddressFamily::Inet6
        };
        message.header.prefix_len = max_length(ip) as u8;
        message.header.index = self.index;
        message.attributes = vec![AddressAttribute::Local(ip), AddressAttribute::Address(ip)];
        message
    }
}

/// The kernel answers before `send` returns, so this does not block.
fn request(message: RouteNetlinkMessage, flags: u16) -> io::Result<()> {
    let mut message = NetlinkMessage::from(message);
    message.header.flags = NLM_F_REQUEST | NLM_F_ACK | flags;
    let mut buffer = Vec::new();
    message.emit(&mut buffer).map_err(io::Error::other)?;
    let family = socket::AddressFamily::Netlink;
    let socket = socket::socket(
        family,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkRoute,
    )?;
    socket::send(socket.as_raw_fd(), &buffer, MsgFlags::empty())?;
    buffer.resize(MAX_ANSWER_BYTES, 0);
    let length = socket::recv(socket.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT)?;
    let answer = NetlinkMessage::<RouteNetlinkMessage>::deserialize(&buffer[..length]);
    match answer.map_err(io::Error::other)?.payload {
        NetlinkPayload::Error(error) if !error.is_ack() => Err(error.to_io()),
        _ => Ok(()),
    }
}

fn ip_of(address: Option<SockaddrStorage>) -> Option<IpAddr> {
    let address = address?;
    let four = address.as_sockaddr_in().map(|address| address.ip().into());
    four.or(address.as_sockaddr_in6().map(|address| address.ip().into()))
}

fn bits(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

fn max_length(ip: IpAddr) -> u32 {
    if ip.is_ipv4() { 32 } else { 128 }
}

impl FromStr for FloatingAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.split_once('/').and_then(|(ip, length)| {
            let (ip, length): (IpAddr, u32) = (ip.parse().ok()?, length.parse().ok()?);
            let host_bits = max_length(ip).checked_sub(length).filter(|_| length > 0)?;
            let (host, broadcast) = (bits(ip) & ((1 << host_bits) - 1), (1 << host_bits) - 1);
            let is_reserved = host_bits > 1 && (host == 0 || (ip.is_ipv4() && host == broadcast));
            (!is_reserved && !ip.is_multicast() && !ip.is_unspecified())
                .then_some(Self { ip, length })
        });
        parsed.ok_or_else(|| {
            format!("{text:?} is not the address of a host with the length of its network, such as \"192.0.2.50/24\"")
        })
    }
}

impl TryFrom<String> for FloatingAddress {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<FloatingAddress> for String {
    fn from(address: FloatingAddress) -> Self {
        address.to_string()
    }
}

impl fmt::Display for FloatingAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.ip, self.length)
    }
}

/// The kernel checks lifetimes about once a second.
const KERNEL_DELAY: Duration = Duration::from_secs(1);
const MAX_ANSWER_BYTES: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_that_of_a_host_and_needs_its_network() {
        for wrong in [
            "192.0.2.50",
            "192.0.2.0/24",
            "192.0.2.255/24",
            "192.0.2.5/33",
            "224.0.0.1/24",
            "::/64",
            "fd00::5/0",
        ] {
            assert!(wrong.parse::<FloatingAddress>().is_err(), "{wrong}");
        }
        let interface = |text: &str| text.parse::<FloatingAddress>().unwrap().interface();
        assert!(!interface("127.0.0.50/8").unwrap().is_assigned);
        assert!(interface("127.0.0.50/32").is_ok());
        assert!(matches!(
            interface("127.0.0.50/24"),
            Err(AddressError::NoInterface(_))
        ));
    }
}
