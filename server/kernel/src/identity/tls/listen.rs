//! Accepts TLS connections. Handshakes run in tasks of their own, so that a slow one does not block others.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use futures::Stream;
use holdfast_proto::{NodeId, coalescing_writer::CoalescingWriter};
use rustls_pki_types::{CertificateDer, UnixTime};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::{Semaphore, mpsc},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;

use super::{
    CertificateStatus, ClientCertificate, NodeTls, Peer, Trust, TrustSource, Verified, client,
    turns::{Queues, RenewsLeases},
};
use crate::{
    identity::{Identity, public_key_of},
    listed::greeting::Greeter,
};

/// A connection with the verified identity of its client.
///
/// It is closed when the client's certificate expires, its CA is retired, or the node of a root is removed. A connection
/// that is opened with such a certificate later stays open for a moment, so that the client receives the reason.
pub struct PeerStream {
    stream: CoalescingWriter<TlsStream<TcpStream>>,
    peer: Peer,
    certificate: Option<ClientCertificate>,
    expiry: client::ConnectionExpiry,
    trust: Arc<Trust>,
    since: Instant,
    /// The member whose removal closes this connection.
    ends_with: Option<NodeId>,
    queues: Queues,
    renews_leases: RenewsLeases,
    /// A turn lasts until the connection has nothing more to read.
    has_turn: bool,
}

impl PeerStream {
    pub(crate) fn certificate(&self) -> Option<&ClientCertificate> {
        self.certificate.as_ref()
    }

    pub(crate) fn renews_leases(&self) -> RenewsLeases {
        self.renews_leases.clone()
    }

    /// Lets new data of a client wait for its turn. Nodes never wait.
    fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.has_turn || matches!(self.peer.0, Some(Identity::Node { .. })) {
            return Poll::Ready(());
        }
        let (socket, _) = self.stream.get_ref().get_ref();
        if socket.poll_read_ready(context).is_ready() {
            ready!(self.queues.choose(&self.renews_leases).poll_take(context));
            self.has_turn = true;
        }
        Poll::Ready(())
    }

    fn check(&mut self) -> io::Result<()> {
        let has_ended = |certificate| self.expiry.has_ended(certificate);
        if self.certificate.as_ref().is_some_and(has_ended) {
            let why = "the client's certificate has expired";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, why));
        }
        if self.ends_with.is_some_and(|id| self.trust.is_removed(id)) {
            let why = "the node of the client's identity was removed";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, why));
        }
        let may_receive_reason = || match self.peer.2.by {
            // Every request on it is answered with the reason.
            TrustSource::Retired(_) => self.since.elapsed() < REASON_TIMEOUT,
            _ => false,
        };
        match self.trust.certificate_status(&self.peer) {
            CertificateStatus::Retired if !may_receive_reason() => Err(retired()),
            _ => Ok(()),
        }
    }
}

fn retired() -> io::Error {
    io::Error::new(
        io::ErrorKind::ConnectionAborted,
        "the CA that signed the client's certificate was retired",
    )
}

/// Accepts the TLS connections of a listener, for `tonic::transport::Server::serve_with_incoming`. Accepting ends when the
/// stream is dropped.
pub fn incoming(
    listener: TcpListener,
    tls: &NodeTls,
) -> impl Stream<Item = io::Result<PeerStream>> + Send + use<> {
    incoming_with(listener, tls, tls.server_config(), None)
}

/// Like [`incoming`], with another configuration of the same node. A greeter answers the connections that ask for it.
pub fn incoming_with(
    listener: TcpListener,
    tls: &NodeTls,
    config: Arc<rustls::ServerConfig>,
    greeter: Option<Greeter>,
) -> impl Stream<Item = io::Result<PeerStream>> + Send + use<> {
    let acceptor = TlsAcceptor::from(config);
    let (sender, receiver) = mpsc::channel(BACKLOG);
    tokio::spawn(accept(
        listener,
        acceptor,
        tls.trust().clone(),
        greeter,
        sender,
    ));
    ReceiverStream::new(receiver)
}

async fn accept(
    listener: TcpListener,
    acceptor: TlsAcceptor,
    trust: Arc<Trust>,
    greeter: Option<Greeter>,
    sender: mpsc::Sender<io::Result<PeerStream>>,
) {
    let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    let listening = sender.clone();
    let queues = Queues::until(async move { listening.closed().await });
    loop {
        let Ok(permit) = handshakes.clone().acquire_owned().await else {
            return;
        };
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = sender.closed() => return,
        };
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // Most often out of file descriptors: serve the open connections and try again.
                tracing::warn!(%error, "could not accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let (acceptor, trust, sender) = (acceptor.clone(), trust.clone(), sender.clone());
        let queues = queues.clone();
        let greeter = greeter.clone();
        tokio::spawn(async move {
            let stream = match greeter {
                Some(greeter) => greeter.intercept(stream).await,
                None => Ok(Some(stream)),
            };
            let Ok(Some(stream)) = stream else {
                return;
            };
            match tokio::time::timeout(
                HANDSHAKE_TIMEOUT,
                handshake(acceptor, trust, queues, stream, address),
            )
            .await
            {
                Ok(Ok(stream)) => drop(sender.send(Ok(stream)).await),
                Ok(Err(error)) => log_failure(address, &error),
                Err(_) => tracing::debug!(%address, "a TLS handshake timed out"),
            }
            drop(permit);
        });
        // A burst waits in the kernel, so that heartbeats and renewals do not wait behind hundreds of handshakes.
        tokio::task::yield_now().await;
    }
}

async fn handshake(
    acceptor: TlsAcceptor,
    trust: Arc<Trust>,
    mut queues: Queues,
    stream: TcpStream,
    address: SocketAddr,
) -> io::Result<PeerStream> {
    stream.set_nodelay(true)?;
    let retired_before = trust.retired();
    let stream = queues.pace(acceptor.accept(stream)).await?;
    let certificates = stream.get_ref().1.peer_certificates();
    let (mut peer, mut certificate) = (Peer(None, Some(address), Verified::none()), None);
    if let Some((der, others)) = certificates.and_then(<[_]>::split_first) {
        let now = UnixTime::now();
        let holder = verified_peer(&trust, der, others, address, now)?;
        certificate = ClientCertificate::new(&holder, der, now);
        if certificate
            .as_ref()
            .is_none_or(ClientCertificate::was_valid)
        {
            peer = holder;
        }
    }
    // The CA was retired during the handshake. The client may already have a new certificate: let it reconnect.
    if matches!(peer.2.by, TrustSource::Retired(_)) && trust.retired() != retired_before {
        return Err(retired());
    }
    let root_of = certificate.as_ref().and_then(|one| one.root_of);
    Ok(PeerStream {
        ends_with: root_of.filter(|id| !trust.is_removed(*id)),
        stream: CoalescingWriter::new(stream),
        peer,
        certificate,
        expiry: client::ConnectionExpiry::new(),
        trust,
        since: Instant::now(),
        queues,
        renews_leases: RenewsLeases::default(),
        has_turn: false,
    })
}

/// The peer with this certificate. TLS has verified that it holds the key.
fn verified_peer(
    trust: &Trust,
    certificate: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
    address: SocketAddr,
    now: UnixTime,
) -> io::Result<Peer> {
    let denied = |error: Box<dyn std::error::Error + Send + Sync>| {
        io::Error::new(io::ErrorKind::PermissionDenied, error)
    };
    let identity = Identity::from_certificate(certificate).map_err(|error| denied(error.into()))?;
    let by = trust
        .source(certificate, others, trust.time_for(certificate, now))
        .map_err(|error| denied(error.into()))?;
    let public_key = public_key_of(certificate).map_err(|error| denied(error.into()))?;
    Ok(Peer(
        Some(identity),
        Some(address),
        Verified { by, public_key },
    ))
}

/// Clients that disconnect are normal; a rejected certificate may need an operator.
fn log_failure(address: SocketAddr, error: &io::Error) {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied => {
            tracing::warn!(%address, %error, "rejected a connection: its certificate is not trusted by this cluster");
        }
        _ => tracing::debug!(%address, %error, "a TLS handshake failed"),
    }
}

impl Connected for PeerStream {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check()?;
        ready!(self.poll_turn(context));
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.has_turn &= read.is_ready();
        read
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_write(context, buffer)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

const BACKLOG: usize = 64;
const MAX_HANDSHAKES: usize = 512;
/// How long a client with a certificate of a retired CA may receive the reason.
const REASON_TIMEOUT: Duration = Duration::from_secs(1);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
