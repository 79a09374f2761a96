//! A socket between processes: a file, or with a leading `@` an abstract name. Only its own user may be at the other end.

use std::{
    ffi::OsString,
    fs::{self, File},
    io,
    os::{
        fd::AsRawFd as _,
        unix::ffi::{OsStrExt as _, OsStringExt as _},
    },
    path::{Path, PathBuf},
};

use tokio::net::{UnixListener, UnixStream};

/// Fails if another process listens there.
pub async fn listen(socket: &Path) -> io::Result<UnixListener> {
    if connect(socket).await.is_err() {
        remove(socket);
    }
    let (address, _folder) = address(socket)?;
    UnixListener::bind(address)
}

/// Also returns the process id of the listener.
pub async fn connect(socket: &Path) -> io::Result<(UnixStream, i32)> {
    let (address, _folder) = address(socket)?;
    let stream = UnixStream::connect(address).await?;
    let pid = peer(&stream)?;
    Ok((stream, pid))
}

/// The process id at the other end, if it is of the same user.
pub fn peer(stream: &UnixStream) -> io::Result<i32> {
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
