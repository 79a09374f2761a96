//! The established IPv4 connections of this machine, as the kernel lists them.

use std::{collections::BTreeSet, fs, net::SocketAddr};

/// The addresses of the clients that are connected to a server on loopback.
pub fn clients_of(server: &str) -> BTreeSet<String> {
    clients(server, |_| true)
}

/// Those of [`clients_of`] whose data the server has not read.
pub fn unread_clients_of(server: &str) -> BTreeSet<String> {
    clients(server, |queues| !queues.ends_with(":00000000"))
}

/// A set, because a reading can repeat a row while other sockets are opened.
fn clients(server: &str, has_queues: fn(&str) -> bool) -> BTreeSet<String> {
    let server: SocketAddr = server.parse().expect("servers have numeric addresses");
    let port = format!(":{:04X}", server.port());
    let table = fs::read_to_string("/proc/net/tcp").expect("tests run on Linux");
    let mut clients = BTreeSet::new();
    for row in table.lines() {
        let columns: Vec<_> = row.split_whitespace().collect();
        if let [_, local, remote, ESTABLISHED, queues, ..] = columns[..]
            && local.ends_with(&port)
            && has_queues(queues)
        {
            clients.insert(remote.to_owned());
        }
    }
    clients
}

const ESTABLISHED: &str = "01";
