//! The part of the platform layer that the SDK needs, for other systems than Linux.
//!
//! Other Unix systems also have modes and local sockets. Elsewhere, a new file inherits its permissions from its folder.

#![cfg_attr(not(unix), expect(unused_mut, unused_variables))]

use std::{
    fs::{DirBuilder, OpenOptions},
    io,
};

use tokio::net::TcpStream;

/// The name of this machine.
pub fn host_name() -> String {
    #[cfg(unix)]
    return rustix::system::uname().nodename().to_string_lossy().into();
    #[cfg(not(unix))]
    std::env::var("COMPUTERNAME").unwrap_or_else(|_| "unknown".to_owned())
}

/// Options that write, and give a new file this Unix mode less the umask.
pub fn write_options(mode: u32) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
    options
}

pub(crate) fn folder_builder(mode: u32) -> DirBuilder {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, mode);
    builder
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
    #[cfg(unix)]
    pub async fn connect_to_any_user(path: &Path) -> io::Result<tokio::net::UnixStream> {
        tokio::net::UnixStream::connect(path).await
    }

    /// Always fails.
    #[cfg(not(unix))]
    pub async fn connect_to_any_user(_: &Path) -> io::Result<tokio::io::DuplexStream> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Whether this system has such sockets.
    pub const IS_SUPPORTED: bool = cfg!(unix);
}
