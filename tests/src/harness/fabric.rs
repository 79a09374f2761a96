//! Network faults without root: a proxy in front of each node.
//!
//! Nodes advertise the addresses of their proxies, so peers and clients connect through them. A proxy
//! finds out which node connects by the [owner] of the socket, so each direction between two nodes can be
//! controlled. Data of a cut direction is held back and delivered after healing, as TCP does after an
//! outage. Packet loss is simulated by the delay of a retransmission, and sometimes by a reset.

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
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    runtime::Runtime,
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};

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
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    listener.set_nonblocking(true)?;
    let _inside = runtime.enter();
    Ok(TcpListener::from_std(listener)?)
}

async fn forward(
    rules: Arc<Rules>,
    node: usize,
    inner: u16,
    stream: TcpStream,
    peer: SocketAddr,
    accepted: std::time::Instant,
) {
    let pid = {
        let pids: Vec<u32> = rules.pids.lock().keys().copied().collect();
        let own = stream.local_addr().map_or(0, |own| own.port());
        rules.sockets.owner((peer.port(), own), accepted, &pids)
    };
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
    let Ok(target) = TcpStream::connect((Ipv4Addr::LOCALHOST, inner)).await else {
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
            let due = Instant::now() + rules.delay(from, to)?;
            queue
                .send((due, buffer[..length].to_vec()))
                .await
                .map_err(|_| Reset)?;
        }
    };
    let write = async move {
        let mut links = rules.links.subscribe();
        while let Some((due, chunk)) = queued.recv().await {
            if due > Instant::now() {
                sleep_until(due).await;
            }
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

impl Rules {
    /// The delay of the next chunk, or a reset.
    fn delay(&self, from: End, to: End) -> Result<Duration, Reset> {
        let Some(link) = self.links.borrow().get(&(from, to)).copied() else {
            return Ok(Duration::ZERO);
        };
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

const CHUNK_BYTES: usize = 32 * 1024;
const QUEUE_CHUNKS: usize = 64;
/// The minimum retransmission timeout of Linux.
const RETRANSMISSION: Duration = Duration::from_millis(200);

#[cfg(test)]
#[path = "fabric/tests.rs"]
mod tests;
