//! Connects to peers over mTLS, with one channel for each purpose.

use std::{collections::HashMap, io, sync::Arc, time::Duration};

use futures::{TryFutureExt as _, future::select_ok};
use holdfast_model::version::NUMBER;
use holdfast_os::net;
use holdfast_proto::coalescing_writer::CoalescingWriter;
use holdfast_proto::{NodeId, NodeName};
use holdfast_raft::{Dial, DialError, PeerNode, Purpose};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::transport::{Channel, Endpoint, Uri};

use super::{
    HTTP2, NodeTls, PeerAddresses,
    release::{self, PeerReleases},
};

type Connection = CoalescingWriter<TlsStream<TcpStream>>;

/// Connects to peers. Cheap to clone; clones share their channels.
#[derive(Clone)]
pub struct PeerDialer {
    tls: NodeTls,
    generation: u64,
    addresses: Arc<PeerAddresses>,
    releases: Arc<PeerReleases>,
    channels: Arc<Mutex<HashMap<(NodeId, Purpose), Cached>>>,
}

struct Cached {
    name: String,
    address: String,
    channel: Channel,
}

impl PeerDialer {
    /// Creates a dialer with the identity and the trust of `tls`.
    pub fn new(tls: NodeTls) -> Self {
        Self {
            tls,
            generation: 0,
            addresses: Arc::default(),
            releases: Arc::default(),
            channels: Arc::default(),
        }
    }

    /// For a node of the generation with this revision.
    pub fn of_generation(self, generation: u64) -> Self {
        Self { generation, ..self }
    }

    /// Returns the addresses at which the dialer looks for peers, besides those in the member list.
    pub fn addresses(&self) -> &Arc<PeerAddresses> {
        &self.addresses
    }

    pub(crate) fn releases(&self) -> &PeerReleases {
        &self.releases
    }
}

impl Dial for PeerDialer {
    fn channel(&self, peer: &PeerNode, purpose: Purpose) -> Result<Channel, DialError> {
        let mut channels = self.channels.lock();
        if let Some(cached) = channels.get(&(peer.id, purpose))
            && cached.address == peer.address
            && cached.name == peer.name
        {
            return Ok(cached.channel.clone());
        }
        let failed = |why: String| DialError {
            address: peer.address.clone(),
            why,
        };
        let name: NodeName = peer
            .name
            .parse()
            .map_err(|error| failed(format!("{error}")))?;
        let connector = Arc::new(PeerConnector {
            peer: peer.clone(),
            config: self.tls.client_config(&name),
            generation: self.generation,
            addresses: self.addresses.clone(),
            releases: self.releases.clone(),
        });
        let agent = format!("{} {ADDRESSEE}{}", user_agent(self.generation), peer.id.0);
        let channel = lazy_channel(&peer.address, purpose, agent, move || {
            connector.clone().connect()
        });
        let channel = channel.map_err(|error| failed(error.to_string()))?;
        let cached = Cached {
            name: peer.name.clone(),
            address: peer.address.clone(),
            channel: channel.clone(),
        };
        channels.insert((peer.id, purpose), cached);
        Ok(channel)
    }

    fn forget(&self, peer: &PeerNode, purpose: Purpose) {
        self.channels.lock().remove(&(peer.id, purpose));
    }
}

/// Opens the connections of one channel to a peer.
struct PeerConnector {
    peer: PeerNode,
    config: Arc<ClientConfig>,
    generation: u64,
    addresses: Arc<PeerAddresses>,
    releases: Arc<PeerReleases>,
}

impl PeerConnector {
    /// Connects at whichever of its addresses the peer answers, unless it is too old.
    async fn connect(self: Arc<Self>) -> io::Result<Connection> {
        let mut config = ClientConfig::clone(&self.config);
        config.alpn_protocols = vec![release::PROTOCOL.to_vec(), HTTP2.to_vec()];
        let connector = &TlsConnector::from(Arc::new(config));
        let name = &self.peer.name;
        let addresses = self.addresses.of(name, &self.peer.address);
        let attempts = addresses.iter().map(|address| {
            Box::pin(async move { Ok::<_, io::Error>((open(connector, address).await?, address)) })
        });
        let ((connection, address), _) = select_ok(attempts).await?;
        let (_, tls) = connection.get_ref().get_ref();
        if tls.alpn_protocol() == Some(release::PROTOCOL) {
            self.releases.forget(name);
        } else {
            let channel = connect_as_node(address, self.config.clone(), self.generation);
            let checked = self
                .releases
                .check(name, channel.map_err(io::Error::other)?);
            checked.await.map_err(io::Error::other)?;
        }
        Ok(connection)
    }
}

/// A channel over TLS that connects on first use and reconnects after errors.
pub fn connect(
    address: &str,
    config: Arc<ClientConfig>,
) -> Result<Channel, tonic::transport::Error> {
    connect_as_node(address, config, 0)
}

/// Like [`connect`], for a node of this generation.
pub(crate) fn connect_as_node(
    address: &str,
    config: Arc<ClientConfig>,
    generation: u64,
) -> Result<Channel, tonic::transport::Error> {
    let (connector, only) = (TlsConnector::from(config), address.to_owned());
    lazy_channel(
        address,
        Purpose::Heartbeat,
        user_agent(generation),
        move || {
            let (connector, only) = (connector.clone(), only.clone());
            async move { open(&connector, &only).await }
        },
    )
}

fn user_agent(generation: u64) -> String {
    format!("{AGENT}{generation} {RELEASE}{NUMBER}")
}

/// Whether the node that has sent a request names this release or a later one, and so need not be asked for it.
pub(crate) fn names_release(headers: &http::HeaderMap) -> bool {
    word_after(RELEASE, headers).is_some_and(release::Release::has_newest_version)
}

/// The generation of the node that has sent a request. It is in the user agent, which a channel adds to every request.
pub(crate) fn generation_of(headers: &http::HeaderMap) -> u64 {
    number_after(AGENT, headers).unwrap_or(0)
}

/// The member for which a request is meant. Its name and address may belong to an earlier or later member, too.
pub(crate) fn addressee_of(headers: &http::HeaderMap) -> Option<NodeId> {
    number_after(ADDRESSEE, headers).map(NodeId)
}

fn number_after(product: &str, headers: &http::HeaderMap) -> Option<u64> {
    word_after(product, headers)?.parse().ok()
}

fn word_after<'a>(product: &str, headers: &'a http::HeaderMap) -> Option<&'a str> {
    let agent = headers.get(http::header::USER_AGENT)?.to_str().ok()?;
    agent.split(' ').find_map(|word| word.strip_prefix(product))
}

/// A channel that calls `connect` on first use and after errors.
fn lazy_channel<F: Future<Output = io::Result<Connection>> + Send + 'static>(
    address: &str,
    purpose: Purpose,
    user_agent: String,
    connect: impl Fn() -> F + Send + 'static,
) -> Result<Channel, tonic::transport::Error> {
    let ping_timeout = match purpose {
        Purpose::Heartbeat => CONNECT_TIMEOUT,
        Purpose::Append | Purpose::Snapshot => BULK_PING_TIMEOUT,
    };
    // `http`, because the connector below adds TLS.
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .and_then(|endpoint| endpoint.user_agent(user_agent))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(ping_timeout)
        .keep_alive_while_idle(true);
    let connector = tower::service_fn(move |_: Uri| connect().map_ok(TokioIo::new));
    Ok(endpoint.connect_with_connector_lazy(connector))
}

/// Makes one handshake to verify the server.
pub async fn probe(address: &str, config: Arc<ClientConfig>) -> io::Result<()> {
    let connector = TlsConnector::from(config);
    let opened = net::timeout_after_look_up(address, PROBE_TIMEOUT, open(&connector, address));
    opened.await?.map(drop)
}

async fn open(connector: &TlsConnector, address: &str) -> io::Result<Connection> {
    // Required by rustls and ignored: the verifier checks the identity in the certificate.
    let name = ServerName::try_from("holdfast").map_err(io::Error::other)?;
    let handshake = |stream| connector.connect(name.clone(), stream);
    net::connect(address, 0, PROBE_TIMEOUT, handshake)
        .await
        .map(CoalescingWriter::new)
}

const AGENT: &str = "holdfast-generation/";
const RELEASE: &str = "holdfast-release/";
const ADDRESSEE: &str = "holdfast-to/";
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// A ping waits behind the data of a whole flow-control window, which is 1 MiB.
const BULK_PING_TIMEOUT: Duration = Duration::from_secs(15);
const KEEP_ALIVE: Duration = Duration::from_secs(2);
