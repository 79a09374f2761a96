//! Free ports, below the range that Linux uses for outgoing connections (from 32768).

use std::{io, net::Ipv4Addr};

use parking_lot::Mutex;
use tokio::net::TcpSocket;

use super::reservation::Reservation;

/// `COUNT` ports of 127.0.0.1 on which nothing listens. None is returned again soon, so a node that is
/// stopped can start again on its port.
pub fn free<const COUNT: usize>() -> [u16; COUNT] {
    static BLOCK: Mutex<Option<Block>> = Mutex::new(None);
    let mut block = BLOCK.lock();
    let block = block.get_or_insert_with(|| Block::reserve().expect("a block of ports is free"));
    std::array::from_fn(|_| block.next())
}

/// Ports that no other test process uses.
struct Block {
    first: Reservation,
    used: u16,
}

impl Block {
    fn reserve() -> io::Result<Self> {
        let first = Reservation::first_free("ports", (FIRST..END).step_by(SIZE.into()))?;
        Ok(Self { first, used: 0 })
    }

    fn next(&mut self) -> u16 {
        for _ in 0..SIZE {
            let port = self.first.number + self.used;
            self.used = (self.used + 1) % SIZE;
            if probe(port).is_ok() {
                return port;
            }
        }
        panic!("no port from {} on is free", self.first.number);
    }
}

/// Binds without listening. A process that another test starts meanwhile has a copy of the socket until its `exec`,
/// and a listening copy would keep the port from its user.
fn probe(port: u16) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    Ok(socket)
}

const FIRST: u16 = 12_000;
const END: u16 = 32_000;
const SIZE: u16 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_finds_a_listener_and_blocks_none() {
        let [port] = free();
        let _inherited = probe(port).unwrap();
        let _listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        assert!(probe(port).is_err());
    }
}
