//! The part of the platform layer that the SDK needs, for other Unix systems than Linux.

use std::io;

use tokio::net::TcpStream;

/// The name of this machine.
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into()
}

/// Does nothing here.
pub fn forbid_core_dumps() {}

/// Does nothing here.
pub fn set_tcp_user_timeout(_: &TcpStream, _millis: u32) -> io::Result<()> {
    Ok(())
}

/// Sockets between processes of one machine.
pub mod local_socket {
    use std::{io, path::Path};

    /// Connects to the file of a socket, whichever user listens there.
    pub async fn connect_to_any_user(path: &Path) -> io::Result<tokio::net::UnixStream> {
        tokio::net::UnixStream::connect(path).await
    }

    /// Whether this system has such sockets.
    pub const IS_SUPPORTED: bool = true;
}
