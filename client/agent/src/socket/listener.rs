//! The listening socket and its connections.

use std::{
    fs, io,
    os::unix::{
        fs::{FileTypeExt as _, MetadataExt as _},
        net::UnixStream as BlockingStream,
    },
    path::{Path, PathBuf},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::Stream;
use holdfast_os::{
    guarded_fs,
    modes::{create_public_parents, set_mode},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{UnixListener, UnixStream},
    sync::{Semaphore, mpsc},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;

use super::{
    SocketError,
    access::{AuthenticatedPeer, Peer},
    limits::{ConnectionLimits, ConnectionPermit, MAX_CONNECTIONS_PER_USER},
};
use crate::settings::{AllowEntry, SocketSettings};

/// The listening socket.
pub(super) struct Listener {
    listener: UnixListener,
    path: PathBuf,
    /// Inode of the socket, to recognize it before deleting it.
    inode: u64,
}

/// A connection and its caller.
pub(super) struct Connection {
    stream: UnixStream,
    caller: Arc<AuthenticatedPeer>,
    _permit: ConnectionPermit,
}

impl Listener {
    /// Creates the socket. Replaces one that a stopped agent has left behind.
    pub(super) fn bind(settings: &SocketSettings) -> Result<Self, SocketError> {
        let path = settings.path.clone();
        let failed = |action| {
            let path = path.clone();
            move |source| SocketError::Io {
                path,
                action,
                source,
            }
        };
        create_public_parents(&path).map_err(failed("create the folder of"))?;
        check_unused(&path)?;
        // Created under a temporary name, so that the socket never exists with other permissions.
        let mut name = path.file_name().unwrap_or_default().to_owned();
        name.push(".new");
        let new = guarded_fs::entry(path.with_file_name(name)).map_err(failed("create"))?;
        match fs::remove_file(&new) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(failed("create")(error));
            }
            _ => {}
        }
        let listener = UnixListener::bind(&new).map_err(failed("create"))?;
        let inode = set_mode(&new, fs::FileType::is_socket, settings.mode.bits())
            .map_err(failed("set the mode of"))?;
        guarded_fs::entry(&path)
            .and_then(|path| fs::rename(&new, path))
            .map_err(failed("rename"))?;
        Ok(Self {
            listener,
            path,
            inode,
        })
    }

    /// Deletes the socket, unless another agent has replaced it.
    pub(super) fn remove(&self) {
        if fs::symlink_metadata(&self.path).is_ok_and(|metadata| metadata.ino() == self.inode) {
            // Fails only if it was already deleted.
            let _ = guarded_fs::entry(&self.path).and_then(fs::remove_file);
        }
    }

    /// Accepts connections. Callers are identified in background tasks, because resolving users and groups may be
    /// slow. Connections over the limit of a user are closed.
    pub(super) fn connections(
        self: Arc<Self>,
        allowed: Vec<AllowEntry>,
    ) -> impl Stream<Item = io::Result<Connection>> + Send + 'static {
        let (connections, stream) = mpsc::channel(MAX_QUEUED);
        let allowed: Arc<[AllowEntry]> = allowed.into();
        let limits = Arc::new(ConnectionLimits::default());
        let lookups = Arc::new(Semaphore::new(MAX_LOOKUPS));
        tokio::spawn(async move {
            while !connections.is_closed() {
                let accepted = tokio::select! {
                    accepted = self.listener.accept() => accepted,
                    () = connections.closed() => return,
                };
                let accepted = accepted.and_then(|(stream, _)| {
                    let permit = limits.acquire(stream.peer_cred()?.uid());
                    Ok((stream, permit))
                });
                match accepted {
                    Ok((stream, Some(permit))) => {
                        let (connections, allowed) = (connections.clone(), Arc::clone(&allowed));
                        let lookups = Arc::clone(&lookups);
                        tokio::spawn(async move {
                            let lookup = lookups.acquire().await;
                            let connection = authenticate(stream, permit, allowed).await;
                            drop(lookup);
                            // Fails only if the server has stopped.
                            let _ = connections.send(connection).await;
                        });
                    }
                    Ok((_, None)) => {
                        tracing::warn!(
                            limit = MAX_CONNECTIONS_PER_USER,
                            "too many connections of one user; closing the new one"
                        );
                    }
                    Err(error) => {
                        tracing::warn!(%error, "could not accept a connection");
                        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    }
                }
            }
        });
        ReceiverStream::new(stream)
    }
}

async fn authenticate(
    stream: UnixStream,
    permit: ConnectionPermit,
    allowed: Arc<[AllowEntry]>,
) -> io::Result<Connection> {
    let credentials = stream.peer_cred()?;
    let (uid, gid) = (credentials.uid(), credentials.gid());
    let lookup = tokio::task::spawn_blocking(move || {
        AuthenticatedPeer::new(Peer::resolve(uid, gid), &allowed)
    });
    let caller = Arc::new(lookup.await.map_err(io::Error::other)?);
    Ok(Connection {
        stream,
        caller,
        _permit: permit,
    })
}

/// Fails if another process is listening, or if the path is not a socket.
pub(crate) fn check_unused(path: &Path) -> Result<(), SocketError> {
    let owned = || path.to_owned();
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(source) => {
            return Err(SocketError::Io {
                path: owned(),
                action: "inspect",
                source,
            });
        }
        Ok(metadata) if !metadata.file_type().is_socket() => {
            return Err(SocketError::Foreign { path: owned() });
        }
        Ok(_) => {}
    }
    match BlockingStream::connect(path) {
        Ok(_) => Err(SocketError::InUse { path: owned() }),
        Err(_) => Ok(()),
    }
}

impl Connected for Connection {
    type ConnectInfo = Arc<AuthenticatedPeer>;

    fn connect_info(&self) -> Arc<AuthenticatedPeer> {
        Arc::clone(&self.caller)
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Connections that wait for the server.
const MAX_QUEUED: usize = 64;
/// Callers that are identified at the same time.
const MAX_LOOKUPS: usize = 8;
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
