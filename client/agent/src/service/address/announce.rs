//! Tells switches and neighbours where an address is now.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6},
    os::fd::AsRawFd as _,
};

use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn6, bind, sendto,
    setsockopt, socket, sockopt::Ipv6MulticastHops,
};

use super::Interface;

impl Interface {
    /// Does nothing on links without hardware addresses.
    pub(in crate::service) fn announce(&self) -> io::Result<()> {
        let link = self.link.filter(|link| link.hatype() == ETHERNET);
        let Some((link, hardware)) = link.and_then(|link| Some((link, link.addr()?))) else {
            return Ok(());
        };
        match self.address.ip {
            IpAddr::V4(ip) => send_arp(&link, hardware, ip),
            IpAddr::V6(ip) => send_advertisement(self.index, hardware, ip),
        }
    }
}

/// An ARP announcement (RFC 5227, 2.3): a request for the sender's own address.
fn send_arp(link: &LinkAddr, hardware: [u8; 6], ip: Ipv4Addr) -> io::Result<()> {
    let (everyone, type_arp) = ([0xff; 6], [0x08, 0x06]);
    let request_for_ipv4 = [0, 1, 0x08, 0, 6, 4, 0, 1];
    let (ip, unknown, padding) = (ip.octets(), [0; 6], [0; 18]);
    let frame = [
        &everyone[..],
        &hardware,
        &type_arp,
        &request_for_ipv4,
        &hardware,
        &ip,
        &unknown,
        &ip,
        &padding,
    ];
    let socket = socket(AddressFamily::Packet, SockType::Raw, FLAGS, None)?;
    sendto(socket.as_raw_fd(), &frame.concat(), link, MsgFlags::empty())?;
    Ok(())
}

/// An unsolicited neighbour advertisement (RFC 4861, 7.2.6). The kernel computes its checksum.
fn send_advertisement(interface: u32, hardware: [u8; 6], ip: Ipv6Addr) -> io::Result<()> {
    let (advertisement, flag_override, option_target_link) =
        ([136, 0, 0, 0], [0x20, 0, 0, 0], [2, 1]);
    let packet = [
        &advertisement[..],
        &flag_override,
        &ip.octets(),
        &option_target_link,
        &hardware,
    ];
    let at = |ip| SockaddrIn6::from(SocketAddrV6::new(ip, 0, 0, interface));
    let socket = socket(
        AddressFamily::Inet6,
        SockType::Raw,
        FLAGS,
        SockProtocol::IcmpV6,
    )?;
    // Neighbours accept only what no router has forwarded.
    setsockopt(&socket, Ipv6MulticastHops, &255)?;
    bind(socket.as_raw_fd(), &at(ip))?;
    sendto(
        socket.as_raw_fd(),
        &packet.concat(),
        &at(ALL_NODES),
        MsgFlags::empty(),
    )?;
    Ok(())
}

const ETHERNET: u16 = 1;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const FLAGS: SockFlag = SockFlag::SOCK_CLOEXEC.union(SockFlag::SOCK_NONBLOCK);
