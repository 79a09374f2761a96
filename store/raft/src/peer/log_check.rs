//! Compares this node's log with what its peers know, to find [lost entries](super::log_loss) and
//! [other histories](super::forks).
//!
//! All members ping each other once a second, which also measures the round trips and keeps the channels open. A node
//! takes part in consensus only after the first round. A node without peers waits for one round of theirs: it may have
//! returned to a time before they joined.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use holdfast_disk::Log;
use holdfast_proto::peer::v1 as wire;
use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::{
    disk_space::{PeerDisks, shortage},
    options::PeerNode,
    peer::{
        channels::{ANSWER_TIMEOUT, Channels},
        forks::{Forks, Mark},
        log_loss::LogLossDetector,
    },
    record::{entry_from_row, log_id_at, log_id_from_wire, log_id_to_wire},
    status::ReplicaStatus,
    types::{LogId, Payload, Raft},
};

pub(crate) struct LogCheck {
    pub(crate) loss: Arc<LogLossDetector>,
    pub(crate) forks: Forks,
    pub(crate) disks: Arc<PeerDisks>,
    /// Once set, every peer counts as forked. The evidence would be lost when the peers cut their logs.
    pub(crate) is_isolated: Mutex<bool>,
    id: u64,
    log: Log,
    applied: watch::Receiver<Option<LogId>>,
    has_started: watch::Sender<bool>,
    /// Peers that answer this node's pings, and since when they have sent none themselves.
    not_pinging: Mutex<BTreeMap<u64, Instant>>,
}

impl LogCheck {
    pub(crate) fn new(
        id: u64,
        log: Log,
        applied: watch::Receiver<Option<LogId>>,
        loss: LogLossDetector,
    ) -> Self {
        Self {
            loss: Arc::new(loss),
            forks: Forks::default(),
            disks: Arc::default(),
            is_isolated: Mutex::new(false),
            id,
            log,
            applied,
            has_started: watch::Sender::new(false),
            not_pinging: Mutex::default(),
        }
    }

    /// Runs until the replica stops.
    pub(crate) async fn run(self: Arc<Self>, raft: Raft, channels: Arc<Channels>, is_fresh: bool) {
        // Consensus has published its members when it answers.
        drop(raft.with_raft_state(|_| ()).await);
        if !is_fresh
            && ReplicaStatus::of(&raft.metrics().borrow_watched())
                .nodes
                .len()
                == 1
        {
            sleep(INTERVAL * 3 / 2).await;
        }
        let mut ticks = crate::ticks(INTERVAL);
        loop {
            let peers = ReplicaStatus::of(&raft.metrics().borrow_watched()).nodes;
            let peers = || peers.iter().filter(|peer| peer.id.0 != self.id);
            let round = async {
                join_all(peers().map(|peer| self.exchange(&channels, peer))).await;
                self.has_started.send_replace(true);
            };
            // Silent peers delay the start by one interval at most.
            let pause = async {
                if *self.has_started.borrow() {
                    ticks.tick().await;
                } else {
                    sleep(INTERVAL).await;
                }
                self.has_started.send_replace(true);
            };
            tokio::join!(
                round,
                pause,
                join_all(peers().map(|peer| channels.open(peer)))
            );
        }
    }

    /// Returns after the first round.
    pub(crate) async fn started(&self) {
        drop(self.has_started.subscribe().wait_for(|has| *has).await);
    }

    /// Whether the first round is over, and this peer is not known to have another history.
    pub(crate) fn agrees_with(&self, peer: u64) -> bool {
        *self.has_started.borrow() && self.forks.check(peer).is_ok()
    }

    /// The last entry that this node has applied.
    pub(crate) fn applied(&self) -> Option<LogId> {
        *self.applied.borrow()
    }

    /// The last entry that this node has, in its log or in a snapshot.
    pub(crate) fn last(&self) -> Option<LogId> {
        let last = self.log.state().last;
        last.as_ref().map(log_id_at).max(self.applied())
    }

    /// What this node tells a peer.
    pub(crate) fn summary(&self, peer: u64) -> wire::LogSummary {
        let applied = self.applied_mark();
        let acknowledged = self.loss.acknowledged().into_iter();
        let acknowledged = acknowledged.map(|(member, last)| wire::Acknowledged {
            member,
            last: Some(log_id_to_wire(&last)),
        });
        wire::LogSummary {
            from: self.id,
            applied: applied.map(|mark| log_id_to_wire(&mark.id)),
            applied_at_ms: applied.and_then(|mark| mark.at_ms),
            forked: self.forks.is_seen_here(peer),
            acknowledged: acknowledged.collect(),
            disk_full: shortage(&self.log).is_some(),
        }
    }

    /// Compares this node's log with the summary of a peer.
    pub(crate) async fn compare(&self, theirs: wire::LogSummary) {
        self.disks.record(theirs.from, theirs.disk_full);
        let differs = theirs.applied.is_some_and(|id| {
            self.contradicts(Mark {
                id: log_id_from_wire(&id),
                at_ms: theirs.applied_at_ms,
            })
        });
        let differs = differs || *self.is_isolated.lock();
        self.forks.compared(theirs.from, differs, theirs.forked);
        if self.forks.check(theirs.from).is_ok() {
            let listed = theirs.acknowledged.into_iter();
            self.loss
                .merge(listed.filter_map(|row| Some((row.member, log_id_from_wire(&row.last?)))));
            self.loss.check(self.id, || self.last()).await;
        }
    }

    /// Compares the logs on both nodes, if the peer answers.
    pub(crate) async fn exchange(&self, channels: &Channels, peer: &PeerNode) {
        let log = Some(self.summary(peer.id.0));
        let answer = channels.ping(peer, wire::PingRequest { log }).await;
        let Some(theirs) = answer.ok().and_then(|answer| answer.log) else {
            self.not_pinging.lock().remove(&peer.id.0);
            return;
        };
        self.not_pinging
            .lock()
            .entry(peer.id.0)
            .or_insert_with(Instant::now);
        self.compare(theirs).await;
    }

    /// The other side of [`Self::exchange`].
    pub(crate) async fn answer(&self, theirs: wire::LogSummary) -> wire::LogSummary {
        let peer = theirs.from;
        self.not_pinging.lock().remove(&peer);
        self.compare(theirs).await;
        self.summary(peer)
    }

    /// Whether this node reaches the peer, but the peer cannot connect to it, as behind a firewall.
    pub(crate) fn is_unreachable_for(&self, peer: u64) -> bool {
        let since = self.not_pinging.lock().get(&peer).copied();
        // A silent third node lengthens the peer's rounds.
        since.is_some_and(|since| since.elapsed() > ANSWER_TIMEOUT + INTERVAL)
    }

    fn contradicts(&self, theirs: Mark) -> bool {
        let Some(own) = self.applied_mark() else {
            return false;
        };
        // Until a new snapshot has replaced it, the log may hold entries that were never committed.
        let is_in_log = own.at_ms.is_some() && theirs.id.index < own.id.index;
        let same_index = is_in_log.then(|| self.read(theirs.id.index)).flatten();
        same_index.unwrap_or(own).contradicts(theirs)
    }

    fn applied_mark(&self) -> Option<Mark> {
        let id = self.applied()?;
        let logged = self.read(id.index).filter(|mark| mark.id == id);
        Some(logged.unwrap_or(Mark { id, at_ms: None }))
    }

    pub(crate) fn read(&self, index: u64) -> Option<Mark> {
        let row = self.log.read(index..index + 1, 1).ok()?.pop()?;
        let entry = entry_from_row(row.position, &row.payload).ok()?;
        let at_ms = match &entry.payload {
            Payload::Normal(record) => record.command(&entry.log_id).ok()?.0.at.as_millis(),
            Payload::Blank | Payload::Membership(_) => 0,
        };
        Some(Mark {
            id: entry.log_id,
            at_ms: Some(at_ms),
        })
    }
}

const INTERVAL: Duration = Duration::from_secs(1);
