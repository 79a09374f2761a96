//! Numbers that no other test on this machine uses at the same time.

use std::{
    io,
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixListener},
    },
};

/// A number, which is free again when this is dropped.
#[derive(Debug)]
pub(super) struct Reservation {
    pub(super) number: u16,
    /// The system releases its name even if this process is killed.
    _socket: UnixListener,
}

impl Reservation {
    pub(super) fn first_free(kind: &str, numbers: impl Iterator<Item = u16>) -> io::Result<Self> {
        let mut last = io::Error::other("there is none");
        for number in numbers {
            let name = format!("holdfast-tests-{kind}-{number}");
            match UnixListener::bind_addr(&SocketAddr::from_abstract_name(name)?) {
                Ok(socket) => {
                    return Ok(Self {
                        number,
                        _socket: socket,
                    });
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }
}
