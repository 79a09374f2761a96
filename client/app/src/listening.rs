//! The ports on which the processes of a control group listen.
//!
//! The kernel names the control group of each socket (`sock_diag(7)`, since Linux 5.8). Unlike a search in `/proc`, that needs no
//! right to inspect the processes of other users.

use std::{
    collections::BTreeMap,
    fs, io,
    net::{IpAddr, SocketAddr},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use holdfast_model::service::Port;
use netlink_packet_core_for_diag::{
    NLM_F_DUMP, NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload, Nla as _,
};
use netlink_packet_sock_diag::{
    AF_INET, AF_INET6, IPPROTO_TCP, IPPROTO_UDP, SockDiagMessage,
    inet::{ExtensionFlags, InetRequest, InetResponse, SocketId, StateFlags, nlas::Nla},
};
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

/// A socket that waits for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Its own address.
    pub address: SocketAddr,
    /// Otherwise it is TCP.
    pub is_udp: bool,
    /// Whether an IPv6 socket refuses clients of IPv4.
    pub is_only_ipv6: bool,
}

impl Listener {
    /// Its port.
    pub fn port(&self) -> Port {
        if self.is_udp {
            Port::Udp(self.address.port())
        } else {
            Port::Tcp(self.address.port())
        }
    }

    /// Whether clients reach it under this address of the machine.
    pub fn serves(&self, address: IpAddr) -> bool {
        match self.address.ip().to_canonical() {
            own if !own.is_unspecified() => own == address,
            IpAddr::V4(_) => address.is_ipv4(),
            IpAddr::V6(_) => address.is_ipv6() || !self.is_only_ipv6,
        }
    }
}

/// The listeners of a control group, as systemd names it, and of the groups below it. Fails if this machine cannot tell.
pub fn listeners(control_group: &str) -> io::Result<Vec<Listener>> {
    Ok(sockets(&folders(control_group)?)?.into_values().collect())
}

/// The listeners of this machine that belong to none of these control groups.
pub fn listeners_outside(control_groups: &[String]) -> io::Result<Vec<Listener>> {
    let mut own = Vec::new();
    for control_group in control_groups {
        own.extend(ids(&folders(control_group)?));
    }
    Ok(of_groups(|group| !own.contains(&group))?
        .into_values()
        .collect())
}

/// The ids of the processes that have one of these listeners open. Only root sees those of other users.
pub fn listening_processes(control_group: &str) -> io::Result<Vec<String>> {
    let folders = folders(control_group)?;
    let sockets = sockets(&folders)?;
    let targets = Vec::from_iter(
        sockets
            .keys()
            .map(|inode| PathBuf::from(format!("socket:[{inode}]"))),
    );
    let listens = |pid: &&str| {
        let mut files = fs::read_dir(format!("/proc/{pid}/fd"))
            .into_iter()
            .flatten()
            .flatten();
        files.any(|file| {
            file.path()
                .read_link()
                .is_ok_and(|it| targets.contains(&it))
        })
    };
    let lists = folders
        .iter()
        .flat_map(|it| fs::read_to_string(it.join("cgroup.procs")));
    Ok(String::from_iter(lists)
        .lines()
        .filter(listens)
        .map(str::to_owned)
        .collect())
}

fn sockets(folders: &[PathBuf]) -> io::Result<BTreeMap<u32, Listener>> {
    let groups = ids(folders);
    of_groups(|group| groups.contains(&group))
}

/// The id of a group is the inode number of its folder.
fn ids(folders: &[PathBuf]) -> Vec<u64> {
    Vec::from_iter(folders.iter().flat_map(fs::metadata).map(|it| it.ino()))
}

/// By their inode numbers.
fn of_groups(is_wanted: impl Fn(u64) -> bool) -> io::Result<BTreeMap<u32, Listener>> {
    let first_client_port = first_client_port()?;
    let mut listeners = BTreeMap::new();
    for protocol in [IPPROTO_TCP, IPPROTO_UDP] {
        for socket in [dump(AF_INET, protocol)?, dump(AF_INET6, protocol)?].concat() {
            let id = &socket.header.socket_id;
            let is_udp = protocol == IPPROTO_UDP;
            // A client of UDP, such as a resolver, looks the same but for its port.
            let is_client = is_udp && id.source_port >= first_client_port;
            if is_wanted(group_of(&socket)?) && !is_client {
                let listener = Listener {
                    address: SocketAddr::new(id.source_address, id.source_port),
                    is_udp,
                    is_only_ipv6: socket.nlas.contains(&Nla::SkV6Only(true)),
                };
                listeners.insert(socket.header.inode, listener);
            }
        }
    }
    Ok(listeners)
}

/// Those of a group and of the groups below it. A group can vanish at any time.
fn folders(control_group: &str) -> io::Result<Vec<PathBuf>> {
    let root = Path::new("/sys/fs/cgroup");
    // Only the second version of control groups has this file.
    fs::metadata(root.join("cgroup.controllers"))?;
    let mut unseen = match control_group.trim_start_matches('/') {
        "" => Vec::new(),
        below => vec![root.join(below)],
    };
    let mut all = Vec::new();
    while let Some(folder) = unseen.pop() {
        let entries = folder.read_dir().into_iter().flatten().flatten();
        let folders = entries.filter(|it| it.file_type().is_ok_and(|it| it.is_dir()));
        unseen.extend(folders.map(|it| it.path()));
        all.push(folder);
    }
    Ok(all)
}

fn group_of(socket: &InetResponse) -> io::Result<u64> {
    let mut id = [0; 8];
    let mut attributes = socket.nlas.iter();
    let attribute = attributes.find(|it| it.kind() == CGROUP_ID && it.value_len() == id.len());
    attribute
        .ok_or(io::ErrorKind::Unsupported)?
        .emit_value(&mut id);
    Ok(u64::from_ne_bytes(id))
}

fn first_client_port() -> io::Result<u16> {
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range")?;
    let first = range.split_whitespace().next().unwrap_or_default();
    let first: u16 = first.parse().map_err(io::Error::other)?;
    // Some machines give almost all ports to clients.
    Ok(first.max(USUAL_FIRST_CLIENT_PORT))
}

/// The sockets without a peer. The kernel writes each part of its answer before `recv` returns, so this does not block.
fn dump(family: u8, protocol: u8) -> io::Result<Vec<InetResponse>> {
    let socket = net::socket_with(
        AddressFamily::NETLINK,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    net::send(&socket, &request(family, protocol), SendFlags::empty())?;
    let (mut sockets, mut buffer) = (Vec::new(), vec![0; MAX_PART_BYTES]);
    loop {
        let (length, _) = net::recv(&socket, &mut buffer[..], RecvFlags::DONTWAIT)?;
        let mut rest = &buffer[..length];
        while !rest.is_empty() {
            let message = NetlinkMessage::deserialize(rest).map_err(io::Error::other)?;
            rest = rest
                .get(message.header.length as usize..)
                .unwrap_or_default();
            match message.payload {
                NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(it)) => {
                    sockets.push(*it)
                }
                NetlinkPayload::Done(done) if done.code == 0 => return Ok(sockets),
                _ => return Err(io::ErrorKind::Unsupported.into()),
            }
        }
    }
}

fn request(family: u8, protocol: u8) -> Vec<u8> {
    let request = InetRequest {
        family,
        protocol,
        extensions: ExtensionFlags::empty(),
        states: match protocol {
            IPPROTO_TCP => StateFlags::LISTEN,
            _ => StateFlags::CLOSE,
        },
        socket_id: match family {
            AF_INET => SocketId::new_v4(),
            _ => SocketId::new_v6(),
        },
    };
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST | NLM_F_DUMP;
    let mut message = NetlinkMessage::new(header, SockDiagMessage::InetRequest(request).into());
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    bytes
}

/// `INET_DIAG_CGROUP_ID`.
const CGROUP_ID: u16 = 21;
const USUAL_FIRST_CLIENT_PORT: u16 = 32_768;
const MAX_PART_BYTES: usize = 32 << 10;

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn a_listener_serves_its_own_address_or_its_families() {
        for (own, is_only_ipv6, expected) in [
            ("127.0.0.1:80", false, [false, false]),
            ("[::ffff:192.0.2.5]:80", false, [true, false]),
            ("0.0.0.0:80", false, [true, false]),
            ("[::]:80", false, [true, true]),
            ("[::]:80", true, [false, true]),
        ] {
            let listener = Listener {
                address: own.parse().unwrap(),
                is_udp: false,
                is_only_ipv6,
            };
            let served =
                ["192.0.2.5", "2001:db8::5"].map(|it| listener.serves(it.parse().unwrap()));
            assert_eq!(served, expected, "{listener:?}");
        }
    }

    #[test]
    fn a_server_is_found_in_its_group_and_a_client_of_udp_is_not() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = UdpSocket::bind("127.0.0.1:0").unwrap();
        let all = of_groups(|_| true).unwrap();
        let has = |address, is_udp| {
            all.values()
                .any(|it| it.address == address && it.is_udp == is_udp)
        };
        assert!(has(server.local_addr().unwrap(), false));
        assert!(!has(client.local_addr().unwrap(), true));
        assert!(of_groups(|group| group == 0).unwrap().is_empty());
    }
}
