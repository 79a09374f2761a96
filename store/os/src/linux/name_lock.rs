//! A name that only one process of this machine holds at a time.

use std::{
    io,
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixDatagram},
    },
};

/// Holds a name until it is dropped or the process ends. It is an abstract socket, so all users of a network namespace share
/// the names, and nothing stays behind.
#[derive(Debug)]
pub struct NameLock {
    _socket: UnixDatagram,
}

impl NameLock {
    /// Returns `None` if another lock has the name, which consists of at most 100 letters, digits and hyphens.
    pub fn acquire(name: &str) -> io::Result<Option<Self>> {
        match UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name)?) {
            Ok(socket) => Ok(Some(Self { _socket: socket })),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(None),
            Err(error) => Err(error),
        }
    }
}
