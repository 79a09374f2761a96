//! A simulated network between replicas in one process. Links can be cut, blocked or delayed in each direction.

use std::{collections::HashMap, io, sync::Arc, time::Duration};

use holdfast_proto::NodeId;
use holdfast_raft::{Dial, DialError, PeerNode, Purpose};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream},
    sync::{mpsc, watch},
};
use tonic::transport::{Channel, Endpoint, Uri};

/// What happens to bytes from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// They arrive after a delay.
    Open(Duration),
    /// They are held back, without an error.
    Hung,
    /// Connections are closed, and new ones refused.
    Cut,
}

/// The two directions of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Traffic {
    /// The sender has opened the connection.
    Requests,
    /// The receiver has opened the connection.
    Answers,
}

type Wires = HashMap<(u64, u64, Traffic), watch::Sender<Link>>;

/// All links and listeners.
#[derive(Clone, Default)]
pub(crate) struct Network {
    wires: Arc<Mutex<Wires>>,
    bytes: Arc<Mutex<usize>>,
    listeners: Arc<Mutex<HashMap<u64, mpsc::UnboundedSender<io::Result<DuplexStream>>>>>,
}

impl Network {
    /// The incoming connections of a node.
    pub(crate) fn listen(&self, id: u64) -> mpsc::UnboundedReceiver<io::Result<DuplexStream>> {
        let (accepted, connections) = mpsc::unbounded_channel();
        self.listeners.lock().insert(id, accepted);
        connections
    }

    /// Refuses new connections to a node.
    pub(crate) fn stop_listening(&self, id: u64) {
        self.listeners.lock().remove(&id);
    }

    /// Sets the link in one direction.
    pub(crate) fn set(&self, from: u64, to: u64, link: Link) {
        self.wire(from, to, Traffic::Requests).send_replace(link);
        self.set_answers(from, to, link);
    }

    /// Sets the link only for answers of `from` to requests of `to`.
    pub(crate) fn set_answers(&self, from: u64, to: u64, link: Link) {
        self.wire(from, to, Traffic::Answers).send_replace(link);
    }

    /// Sets the links between a node and others in both directions.
    pub(crate) fn isolate(&self, id: u64, others: &[u64], link: Link) {
        for other in others.iter().filter(|other| **other != id) {
            self.set(id, *other, link);
            self.set(*other, id, link);
        }
    }

    /// Bytes sent over all links.
    pub(crate) fn bytes(&self) -> usize {
        *self.bytes.lock()
    }

    /// Creates connections from a node.
    pub(crate) fn dialer(&self, from: u64) -> Arc<dyn Dial> {
        Arc::new(Dialer {
            network: self.clone(),
            from,
        })
    }

    fn wire(&self, from: u64, to: u64, traffic: Traffic) -> watch::Sender<Link> {
        let mut wires = self.wires.lock();
        let open = || watch::Sender::new(Link::Open(Duration::ZERO));
        wires
            .entry((from, to, traffic))
            .or_insert_with(open)
            .clone()
    }

    async fn connect(self, from: u64, to: u64) -> io::Result<DuplexStream> {
        let there = self.wire(from, to, Traffic::Requests);
        let back = self.wire(to, from, Traffic::Answers);
        // Opening a connection needs both directions.
        for wire in [&there, &back] {
            let mut wire = wire.subscribe();
            let link = wire.wait_for(|link| *link != Link::Hung).await;
            if link.is_ok_and(|link| *link == Link::Cut) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
        }
        let (client, near) = tokio::io::duplex(256 * 1024);
        let (far, server) = tokio::io::duplex(256 * 1024);
        let listener = self.listeners.lock().get(&to).cloned();
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        listener
            .and_then(|listener| listener.send(Ok(server)).ok())
            .ok_or_else(refused)?;
        let (near_read, near_write) = tokio::io::split(near);
        let (far_read, far_write) = tokio::io::split(far);
        tokio::spawn(async move {
            // The connection ends when either direction does.
            tokio::select! {
                () = pump(near_read, far_write, there.subscribe(), &self.bytes) => {}
                () = pump(far_read, near_write, back.subscribe(), &self.bytes) => {}
            }
        });
        Ok(client)
    }
}

async fn pump(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut link: watch::Receiver<Link>,
    bytes: &Mutex<usize>,
) {
    let mut chunk = vec![0; 64 * 1024];
    loop {
        let read = tokio::select! {
            read = from.read(&mut chunk) => read.unwrap_or(0),
            _ = link.wait_for(|link| *link == Link::Cut) => return,
        };
        if read == 0 {
            return;
        }
        *bytes.lock() += read;
        let now = match link.wait_for(|link| *link != Link::Hung).await {
            Ok(now) => *now,
            Err(_) => return,
        };
        match now {
            Link::Open(delay) if delay.is_zero() => {}
            Link::Open(delay) => tokio::time::sleep(delay).await,
            Link::Hung | Link::Cut => return,
        }
        if to.write_all(&chunk[..read]).await.is_err() {
            return;
        }
    }
}

struct Dialer {
    network: Network,
    from: u64,
}

impl Dial for Dialer {
    fn channel(&self, peer: &PeerNode, _purpose: Purpose) -> Result<Channel, DialError> {
        let NodeId(to) = peer.id;
        let (network, from) = (self.network.clone(), self.from);
        let connector = tower::service_fn(move |_: Uri| {
            let network = network.clone();
            async move { network.connect(from, to).await.map(TokioIo::new) }
        });
        Ok(Endpoint::from_static("http://replica").connect_with_connector_lazy(connector))
    }
}
