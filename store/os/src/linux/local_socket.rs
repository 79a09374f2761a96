//! Sockets between processes of one machine.
//!
//! [`listen`] and [`connect`] take a file, or with a leading `@` an abstract name. Only their own user may be at the other end.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Read as _},
    os::{
        fd::AsRawFd as _,
        linux::net::SocketAddrExt as _,
        unix::{
            ffi::{OsStrExt as _, OsStringExt as _},
            net::{SocketAddr, UnixDatagram, UnixStream},
        },
    },
    path::{Path, PathBuf},
    time::Duration,
};

pub use tokio::net::{UnixListener as Listener, UnixStream as Stream};

/// A name that other processes can see. It needs no disk, and ends with this value or its process.
#[derive(Debug)]
pub struct Claim {
    _socket: UnixDatagram,
}

impl Claim {
    /// Fails if the name is claimed already.
    pub fn new(name: &str) -> io::Result<Self> {
        let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name)?)?;
        Ok(Self { _socket: socket })
    }

    /// Whether a process has claimed the name.
    pub fn exists(name: &str) -> bool {
        let connect = |address| UnixDatagram::unbound()?.connect_addr(&address);
        SocketAddr::from_abstract_name(name)
            .and_then(connect)
            .is_ok()
    }
}

/// Fails if another process listens there.
pub async fn listen(socket: &Path) -> io::Result<Listener> {
    if connect(socket).await.is_err() {
        remove(socket);
    }
    let (address, _folder) = address(socket)?;
    Listener::bind(address)
}

/// Also returns the process id of the listener.
pub async fn connect(socket: &Path) -> io::Result<(Stream, i32)> {
    let (address, _folder) = address(socket)?;
    let stream = Stream::connect(address).await?;
    let pid = peer(&stream)?;
    Ok((stream, pid))
}

/// Connects to the file of a socket, whichever user listens there.
pub async fn connect_to_any_user(path: &Path) -> io::Result<Stream> {
    Stream::connect(path).await
}

/// Reads what the listener at an abstract name sends, if it is root or `user`. Blocks.
pub fn read_from(name: &str, user: u32, timeout: Duration, into: &mut Vec<u8>) -> io::Result<()> {
    let mut stream = UnixStream::connect_addr(&SocketAddr::from_abstract_name(name)?)?;
    let listener = rustix::net::sockopt::socket_peercred(&stream)?.uid;
    if !listener.is_root() && listener.as_raw() != user {
        return Err(io::Error::other("its socket belongs to another user"));
    }
    stream.set_read_timeout(Some(timeout))?;
    stream.read_to_end(into).map(drop)
}

/// Whether root or the same user is at the other end.
pub fn is_peer_trusted(stream: &Stream) -> bool {
    stream
        .peer_cred()
        .is_ok_and(|peer| super::is_trusted_user(peer.uid()))
}

/// Whether a path is short enough to be the address of a socket.
pub fn is_valid_path(path: &Path) -> bool {
    SocketAddr::from_pathname(path).is_ok()
}

/// The process id at the other end, if it is of the same user.
pub fn peer(stream: &Stream) -> io::Result<i32> {
    let peer = stream.peer_cred()?;
    let is_own = peer.uid() == rustix::process::geteuid().as_raw();
    let pid = peer.pid().filter(|_| is_own);
    pid.ok_or_else(|| io::Error::other("the socket belongs to another user"))
}

/// Deletes the file of a socket.
pub fn remove(socket: &Path) {
    if socket.is_absolute() {
        // The next listener tries again.
        let _ = fs::remove_file(socket);
    }
}

/// An address has at most 108 bytes, so it names the folder by an open file.
fn address(socket: &Path) -> io::Result<(PathBuf, Option<File>)> {
    if let Some(name) = socket.as_os_str().as_bytes().strip_prefix(b"@") {
        return Ok((OsString::from_vec([b"\0", name].concat()).into(), None));
    }
    let folder = File::open(socket.parent().unwrap_or(socket))?;
    let short = PathBuf::from(format!("/proc/self/fd/{}", folder.as_raw_fd()));
    Ok((
        short.join(socket.file_name().unwrap_or_default()),
        Some(folder),
    ))
}

/// Whether this system has such sockets.
pub const IS_SUPPORTED: bool = true;
