//! Network faults without root: a proxy in front of each node.
//!
//! Nodes advertise the addresses of their proxies, so peers and clients connect through them. A proxy
//! finds out which node connects by the [owner] of the socket, so each direction between two nodes can be
//! controlled. Data of a cut direction is held back and delivered after healing, as TCP does after an
//! outage. Packet loss is simulated by the delay of a retransmission, and sometimes by a reset. The
//! connections of a direction take turns at its bandwidth; what does not fit waits in the socket of its sender.

use std::{
    collections::HashMap,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpSocket, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    runtime::Runtime,
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};

use super::process::is_running;

pub mod owner;

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum End {
    /// A node, by its index.
    Node(usize),
    /// A client.
    Outside,
}

/// The state of one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Link {
    /// Nothing is delivered.
    pub cut: bool,
    /// Added to the latency of all data.
    pub delay: Duration,
    /// How many chunks of a thousand are delayed by a retransmission (200 ms). One in ten of those resets the
    /// connection instead.
    pub loss_per_mille: u32,
    /// The bandwidth, shared by all connections.
    pub bits_per_second: Option<u64>,
}

impl Link {
    /// One direction of a link with this round trip.
    pub fn round_trip_ms(milliseconds: u64) -> Self {
        Self {
            delay: Duration::from_millis(milliseconds) / 2,
            ..Self::default()
        }
    }

    /// One direction with this bandwidth.
    pub fn megabits_per_second(megabits: u64) -> Self {
        Self {
            bits_per_second: Some(megabits * 1_000_000),
            ..Self::default()
        }
    }
}

/// The proxies of a cluster.
pub struct Fabric {
    rules: Arc<Rules>,
    runtime: Option<Runtime>,
}

struct Rules {
    links: watch::Sender<HashMap<(End, End), Link>>,
    /// Counts resets. Each closes the connections that exist.
    resets: watch::Sender<u64>,
    pids: Mutex<HashMap<u32, usize>>,
    sockets: owner::Sockets,
    chance: Mutex<StdRng>,
    traffic: Mutex<HashMap<(End, End), Traffic>>,
}

/// What one direction has carried.
struct Traffic {
    bytes: u64,
    busy_until: Instant,
}

impl Fabric {
    /// The proxies have their own runtime, so busy clients do not delay them.
    pub fn new(seed: u64) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("fabric")
            .enable_all()
            .build()?;
        let rules = Rules {
            links: watch::Sender::new(HashMap::new()),
            resets: watch::Sender::new(0),
            pids: Mutex::default(),
            sockets: owner::Sockets::default(),
            chance: Mutex::new(StdRng::seed_from_u64(seed)),
            traffic: Mutex::default(),
        };
        Ok(Self {
            rules: Arc::new(rules),
            runtime: Some(runtime),
        })
    }

    /// Forwards 127.0.0.1:`outer` to `node`, which listens on 127.0.0.1:`inner`.
    pub fn serve(&self, node: usize, outer: u16, inner: u16) -> anyhow::Result<()> {
        let runtime = self.runtime.as_ref().expect("taken only by drop");
        let listener = bind(runtime, outer)?;
        let rules = self.rules.clone();
        runtime.spawn(async move {
            while let Ok((stream, peer)) = listener.accept().await {
                let now = std::time::Instant::now();
                tokio::spawn(forward(rules.clone(), node, inner, stream, peer, now));
            }
        });
        Ok(())
    }

    /// Connections of process `pid` belong to this node.
    pub fn identify(&self, pid: u32, node: usize) {
        let mut pids = self.rules.pids.lock();
        pids.retain(|_, known| *known != node);
        pids.insert(pid, node);
    }

    /// Sets the state of one direction.
    pub fn set(&self, from: End, to: End, link: Link) {
        self.rules.links.send_modify(|links| {
            links.insert((from, to), link);
        });
    }

    /// Sets both directions between `node` and each of `others`.
    pub fn set_between(&self, node: usize, others: impl IntoIterator<Item = usize>, link: Link) {
        for other in others.into_iter().filter(|other| *other != node) {
            self.set(End::Node(node), End::Node(other), link);
            self.set(End::Node(other), End::Node(node), link);
        }
    }

    /// Sets all directions between the first `nodes` nodes.
    pub fn set_all(&self, nodes: usize, link: Link) {
        for node in 0..nodes {
            self.set_between(node, 0..node, link);
        }
    }

    /// The bytes that other nodes have sent to `node` so far.
    pub fn bytes_to(&self, node: usize) -> u64 {
        let traffic = self.rules.traffic.lock();
        traffic
            .iter()
            .filter(|((from, to), _)| *from != End::Outside && *to == End::Node(node))
            .map(|(_, traffic)| traffic.bytes)
            .sum()
    }

    /// Cuts both directions between `node` and each of `others`.
    pub fn isolate(&self, node: usize, others: impl IntoIterator<Item = usize>) {
        for other in others {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    /// Cuts the direction from `from` to `to`.
    pub fn cut(&self, from: usize, to: usize) {
        self.set(
            End::Node(from),
            End::Node(to),
            Link {
                cut: true,
                ..Link::default()
            },
        );
    }

    /// Restores all directions.
    pub fn heal(&self) {
        self.rules.links.send_modify(HashMap::clear);
    }

    /// Resets every connection.
    pub fn reset(&self) {
        self.rules.resets.send_modify(|count| *count += 1);
    }
}

impl Drop for Fabric {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Binds a listener to `runtime`, also when called from another one.
fn bind(runtime: &Runtime, port: u16) -> anyhow::Result<TcpListener> {
    let _inside = runtime.enter();
    let socket = socket()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    Ok(socket.listen(1_024)?)
}

/// The default receive buffer grows to megabytes, which would be a long queue before a slow link.
fn socket() -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
    Ok(socket)
}

async fn forward(
    rules: Arc<Rules>,
    node: usize,
    inner: u16,
    stream: TcpStream,
    peer: SocketAddr,
    accepted: std::time::Instant,
) {
    // Peers and clients keep connecting to a killed node, and finding their process is slow.
    if rules.refuses_everyone(node) {
        return;
    }
    let (shared, own) = (
        rules.clone(),
        stream.local_addr().map_or(0, |own| own.port()),
    );
    let finding = tokio::task::spawn_blocking(move || {
        let pids: Vec<u32> = shared.pids.lock().keys().copied().collect();
        shared.sockets.owner((peer.port(), own), accepted, &pids)
    });
    let Ok(pid) = finding.await else { return };
    let from = pid
        .and_then(|pid| rules.pids.lock().get(&pid).copied())
        .map_or(End::Outside, End::Node);
    let to = End::Node(node);
    let mut links = rules.links.subscribe();
    let mut resets = rules.resets.subscribe();
    resets.mark_unchanged();
    let passes = |links: &HashMap<(End, End), Link>| !is_cut(links, from, to);
    tokio::select! {
        _ = resets.changed() => return,
        passed = links.wait_for(passes) => if passed.is_err() { return },
    }
    let handshake = rules.link(from, to).delay + rules.link(to, from).delay;
    wait_until(Instant::from_std(accepted) + handshake).await;
    let connecting = async { socket()?.connect((Ipv4Addr::LOCALHOST, inner).into()).await };
    let Ok(target) = connecting.await else {
        return;
    };
    let _ = (stream.set_nodelay(true), target.set_nodelay(true));
    let (peer_reads, peer_writes) = stream.into_split();
    let (target_reads, target_writes) = target.into_split();
    tokio::select! {
        _ = resets.changed() => {}
        // A reset closes both directions; the end of one leaves the other open.
        _ = async { tokio::try_join!(
            pump(&rules, (from, to), peer_reads, target_writes),
            pump(&rules, (to, from), target_reads, peer_writes),
        ) } => {}
    }
}

/// Forwards one direction until its end.
async fn pump(
    rules: &Rules,
    (from, to): (End, End),
    mut reader: OwnedReadHalf,
    mut writer: OwnedWriteHalf,
) -> Result<(), Reset> {
    let (queue, mut queued) = mpsc::channel::<(Instant, Vec<u8>)>(QUEUE_CHUNKS);
    let read = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let length = reader.read(&mut buffer).await.map_err(|_| Reset)?;
            if length == 0 {
                return Ok(());
            }
            let sent = rules.transmit(from, to, length);
            let due = sent + rules.delay(from, to)?;
            queue
                .send((due, buffer[..length].to_vec()))
                .await
                .map_err(|_| Reset)?;
            wait_until(sent - LINK_QUEUE).await;
        }
    };
    let write = async move {
        let mut links = rules.links.subscribe();
        while let Some((due, chunk)) = queued.recv().await {
            wait_until(due).await;
            links
                .wait_for(|links| !is_cut(links, from, to))
                .await
                .map_err(|_| Reset)?;
            writer.write_all(&chunk).await.map_err(|_| Reset)?;
        }
        links
            .wait_for(|links| !is_cut(links, from, to))
            .await
            .map_err(|_| Reset)?;
        writer.shutdown().await.map_err(|_| Reset)
    };
    tokio::try_join!(read, write).map(|_| ())
}

/// Unlike a timer, takes no time if `due` has passed.
async fn wait_until(due: Instant) {
    if due > Instant::now() {
        sleep_until(due).await;
    }
}

impl Rules {
    /// Whether the process of `node` has ended, and no link hides or delays that.
    fn refuses_everyone(&self, node: usize) -> bool {
        let is_prompt = |link: &Link| !link.cut && link.delay.is_zero();
        let has_ended = |(pid, known): (&u32, &usize)| *known == node && !is_running(*pid);
        self.links.borrow().values().all(is_prompt) && self.pids.lock().iter().any(has_ended)
    }

    fn link(&self, from: End, to: End) -> Link {
        let links = self.links.borrow();
        links.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Counts a chunk, and returns when the bandwidth has let it through.
    fn transmit(&self, from: End, to: End, bytes: usize) -> Instant {
        let (now, bytes) = (Instant::now(), bytes as u64);
        let bandwidth = self.link(from, to).bits_per_second;
        let nanoseconds = bandwidth.map_or(0, |bits| bytes * 8_000_000_000 / bits);
        let mut traffic = self.traffic.lock();
        let traffic = traffic.entry((from, to)).or_insert(Traffic {
            bytes: 0,
            busy_until: now,
        });
        traffic.bytes += bytes;
        traffic.busy_until = traffic.busy_until.max(now) + Duration::from_nanos(nanoseconds);
        traffic.busy_until
    }

    /// The delay of the next chunk, or a reset.
    fn delay(&self, from: End, to: End) -> Result<Duration, Reset> {
        let link = self.link(from, to);
        if link.loss_per_mille == 0 {
            return Ok(link.delay);
        }
        let mut chance = self.chance.lock();
        if chance.random_range(0..1_000) >= link.loss_per_mille {
            return Ok(link.delay);
        }
        if chance.random_range(0..10) == 0 {
            return Err(Reset);
        }
        Ok(link.delay + RETRANSMISSION)
    }
}

/// The connection was reset.
struct Reset;

fn is_cut(links: &HashMap<(End, End), Link>, from: End, to: End) -> bool {
    links.get(&(from, to)).is_some_and(|link| link.cut)
}

const CHUNK_BYTES: usize = 16 * 1024;
/// Enough that a delay does not limit the rate of small messages.
const QUEUE_CHUNKS: usize = 512;
/// How much data may wait for the bandwidth before the proxy stops reading.
const LINK_QUEUE: Duration = Duration::from_millis(20);
const RECEIVE_BUFFER_BYTES: u32 = 128 * 1024;
/// The minimum retransmission timeout of Linux.
const RETRANSMISSION: Duration = Duration::from_millis(200);

#[cfg(test)]
#[path = "fabric/tests.rs"]
mod tests;
