//! What a client does about its connections in the background, so that no call waits for it.
//!
//! One address may lead to several nodes, through a load balancer or a name. A new connection can then reach a node with a
//! majority where the old one does not. And the members' own addresses may not be reachable at all.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use holdfast_proto::{
    Backoff,
    v1::{self, cluster_client::ClusterClient},
};
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::Node;
use crate::{
    reason::REASON,
    transport::{carrier::Carrier, circuit::jittered, generation::CheckedChannel},
};

/// The state of the connections that this client dials to one address.
#[derive(Default)]
pub(crate) struct Link {
    /// The number of open shared connections.
    pub(crate) open: AtomicUsize,
    /// At which address of a name new connections begin.
    pub(crate) rotation: AtomicUsize,
    is_connecting: AtomicBool,
    is_checking: AtomicBool,
}

/// How soon a node is likely to answer, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Readiness {
    Answers,
    Unknown,
    Fails,
}

impl Node {
    pub(super) fn is_connected(&self) -> bool {
        self.link
            .as_ref()
            .is_none_or(|link| link.open.load(Relaxed) > 0)
    }

    pub(super) fn readiness(&self, now_ms: u64) -> Readiness {
        if !self.reachability.allows(now_ms) {
            Readiness::Fails
        } else if self.is_connected() && self.reachability.open_until_ms() == 0 {
            Readiness::Answers
        } else if self.backoff.has_failed() {
            Readiness::Fails
        } else {
            Readiness::Unknown
        }
    }

    /// Opens a connection for later calls.
    pub(super) fn connect_in_background(self: &Arc<Self>) {
        let Some(link) = self.link.clone() else {
            return;
        };
        if self.backoff.is_pausing() || link.is_connecting.swap(true, Relaxed) {
            return;
        }
        let node = Arc::clone(self);
        tokio::spawn(async move {
            if node.answers(node.pool.channel(0)).await {
                node.reachability.close();
                node.alert.clear();
            }
            link.is_connecting.store(false, Relaxed);
        });
    }

    /// After a request was slow or has failed: looks for a better connection for as long as this one leads to no majority.
    pub(crate) fn doubt_majority(self: &Arc<Self>) {
        let Some(link) = self.link.clone() else {
            return;
        };
        if link.is_checking.swap(true, Relaxed) {
            return;
        }
        let (node, since_ms) = (Arc::downgrade(self), self.majority.succeeded_at_ms());
        tokio::spawn(async move {
            seek_majority(&node, &link, since_ms).await;
            link.is_checking.store(false, Relaxed);
        });
    }

    /// For a stream that is silent while nothing happens: returns when its connection leads to no majority, or when the node
    /// answers not even pings.
    pub(crate) async fn until_cut_off(self: Arc<Self>, channel: Carrier) {
        let without_majority = async {
            sleep(TIMEOUT).await;
            while self.link.is_none() || self.has_majority(channel.clone()).await != Some(false) {
                sleep(TIMEOUT).await;
            }
            Ok(())
        };
        drop(self.unless_silent(without_majority).await);
    }

    /// `None`: the node does not answer. It may only be busy, and more handshakes would keep it so.
    async fn has_majority(&self, channel: Carrier) -> Option<bool> {
        self.answers(channel.clone()).await.then_some(())?;
        let mut cluster = self.cluster(channel);
        let list = timeout(TIMEOUT, cluster.member_list(v1::MemberListRequest {})).await;
        Some(matches!(list, Ok(Ok(_))))
    }

    async fn answers(&self, channel: Carrier) -> bool {
        let mut cluster = self.cluster(channel);
        match timeout(TIMEOUT, cluster.status(v1::StatusRequest { local: true })).await {
            Ok(Err(it)) => it.code() == Code::Unavailable && it.metadata().contains_key(REASON),
            answer => answer.is_ok(),
        }
    }

    fn cluster(&self, channel: Carrier) -> ClusterClient<CheckedChannel> {
        let node = self.generation.clone();
        ClusterClient::new(CheckedChannel { channel, node })
    }
}

/// Replaces the connections that lead to no majority. They serve local reads until a new one has proved better.
async fn seek_majority(node: &Weak<Node>, link: &Link, since_ms: u64) -> Option<()> {
    let mut pause = BACKOFF.pauses();
    loop {
        sleep(jittered(pause())).await;
        if node.upgrade()?.advertised.load(Relaxed) {
            sleep(jittered(ADVERTISED_PAUSE)).await;
        }
        let node = node.upgrade()?;
        let has_served = node.pool.used() == 1 && node.majority.succeeded_since(since_ms);
        if has_served || node.is_witness() {
            return None;
        }
        let mut is_settled = true;
        for index in 0..node.pool.used() {
            if node.has_majority(node.pool.channel(index)).await? {
                continue;
            }
            link.rotation.fetch_add(1, Relaxed);
            let is_better = |new| async { node.has_majority(new).await == Some(true) };
            is_settled &= node.pool.replace_if(index, is_better).await;
        }
        if is_settled {
            return Some(());
        }
    }
}

/// Longer than an election usually takes.
const TIMEOUT: Duration = Duration::from_secs(3);
const BACKOFF: Backoff = Backoff::from_millis(1_000, 30_000);
/// Added for a member's own address, which leads to another node only after its name was moved.
const ADVERTISED_PAUSE: Duration = Duration::from_secs(30);
