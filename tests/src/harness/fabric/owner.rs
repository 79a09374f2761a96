//! Which process holds the other end of a loopback connection.
//!
//! `/proc/net/tcp` has the inode of the socket with a pair of ports, and `/proc/PID/fd` the processes that have
//! it open. Both are readable without root for processes of the same user.
//!
//! `tests/embedding` includes this file, so it uses only the standard library.

use std::{collections::HashMap, fs, sync::Mutex, time::Instant};

/// The sockets of this machine. Reading them takes tens of milliseconds after thousands of connections, so
/// connections that arrive together share one reading.
#[derive(Default)]
pub struct Sockets(Mutex<Table>);

#[derive(Default)]
struct Table {
    read_at: Option<Instant>,
    /// The inode of the IPv4 socket with these ports; 0 if it is closed.
    inodes: HashMap<Ports, String>,
}

/// Local and remote. Connections to different servers can have the same local port.
type Ports = (u16, u16);

impl Sockets {
    /// The one of `pids` that owns the IPv4 socket with these ports, which is connected since `since`.
    pub fn owner(&self, ports: Ports, since: Instant, pids: &[u32]) -> Option<u32> {
        // A reading can skip a socket while others are closed.
        let inode = self
            .inode(ports, since)
            .or_else(|| self.inode(ports, Instant::now()))?;
        let socket = format!("socket:[{inode}]");
        pids.iter().copied().find(|pid| {
            fs::read_dir(format!("/proc/{pid}/fd")).is_ok_and(|mut entries| {
                entries.any(|entry| {
                    entry
                        .and_then(|entry| fs::read_link(entry.path()))
                        .is_ok_and(|target| target.as_os_str() == socket.as_str())
                })
            })
        })
    }

    /// Uses a reading that began after `since`.
    fn inode(&self, ports: Ports, since: Instant) -> Option<String> {
        let mut table = self.0.lock().ok()?;
        if table.read_at.is_none_or(|read_at| read_at < since) {
            table.read_at = Some(Instant::now());
            table.inodes = inodes(&fs::read_to_string("/proc/net/tcp").ok()?);
        }
        table.inodes.get(&ports).cloned()
    }
}

/// Columns: number, local address, remote address, state, …, inode as the tenth.
fn inodes(table: &str) -> HashMap<Ports, String> {
    let port = |address: &str| u16::from_str_radix(address.rsplit_once(':')?.1, 16).ok();
    let inode = |line: &str| {
        let mut columns = line.split_whitespace();
        let ports = (port(columns.nth(1)?)?, port(columns.next()?)?);
        Some((ports, columns.nth(6)?.to_owned()))
    };
    table.lines().skip(1).filter_map(inode).collect()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn connections_with_the_same_local_port_are_distinguished() {
        let found = inodes("heading\n0: A:9 A:1 1 0 0 0 0 0 11\n1: A:9 A:2 1 0 0 0 0 0 22");
        assert_eq!([&found[&(9, 1)], &found[&(9, 2)]], ["11", "22"]);
    }

    #[test]
    fn finds_the_process_that_owns_a_connection() {
        let sockets = Sockets::default();
        let own = std::process::id();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        for _ in 0..2 {
            let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let ports = (
                stream.local_addr().unwrap().port(),
                stream.peer_addr().unwrap().port(),
            );
            let since = Instant::now();
            assert_eq!(sockets.owner(ports, since, &[1, own]), Some(own));
            assert_eq!(sockets.owner(ports, since, &[]), None);
        }
    }
}
