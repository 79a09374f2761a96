//! The periodic work of a leader: sends heartbeats, and gives up the leadership if its log is not usable
//! or the voters cannot connect to it.
//!
//! Consensus uses its heartbeat interval also as the deadline of the answers. That interval is therefore long, and this
//! task requests the heartbeats in between.

use std::{sync::Arc, time::Duration};

use holdfast_disk::{Log, Store};
use openraft::{ReadPolicy, async_runtime::watch::WatchReceiver as _};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    barrier::is_quorum,
    disk_space::shortage,
    membership::successor,
    options::Timing,
    peer::log_check::LogCheck,
    server_state::ServerWatch,
    status::ReplicaStatus,
    types::{Fatal, Raft, ReadError},
};

/// A node does not lead or vote while a write to its log has lasted this long.
pub(crate) const DISK_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Heartbeats {
    pub(crate) raft: Raft,
    pub(crate) store: Store,
    pub(crate) log: Log,
    pub(crate) log_check: Arc<LogCheck>,
    pub(crate) timing: Timing,
}

impl Heartbeats {
    /// Runs until consensus stops.
    pub(crate) async fn run(self, mut server: ServerWatch) {
        let mut has_resigned = false;
        let mut full_since = None;
        let mut last_entry = None;
        loop {
            while !server.borrow_and_update().state.is_leader() {
                has_resigned = false;
                full_since = None;
                if server.changed().await.is_err() {
                    return;
                }
            }
            let metrics = self.raft.metrics();
            self.log_check.loss.observe(&metrics.borrow_watched());
            full_since = shortage(&self.log).map(|_| full_since.unwrap_or_else(Instant::now));
            has_resigned = has_resigned || self.resign(full_since).await;
            let entry_before = std::mem::replace(&mut last_entry, self.log_check.last());
            let interval = if last_entry == entry_before {
                self.timing.idle_heartbeat()
            } else {
                self.timing.heartbeat()
            };
            let pause = sleep(interval);
            if !has_resigned && let Ok(Err(_)) = timeout(interval, self.beat()).await {
                return;
            }
            pause.await;
        }
    }

    /// Consensus logs each request for a heartbeat at the level `info`. A confirmation of the leadership sends the same
    /// messages without that, unless this node is a quorum by itself.
    async fn beat(&self) -> Result<(), Fatal> {
        let has_only_learners = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let members = metrics.membership_config.membership();
            is_quorum(members, &[metrics.id]) && members.nodes().count() > 1
        };
        if has_only_learners {
            return self.raft.trigger().heartbeat().await;
        }
        match self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Err(ReadError::Fatal(fatal)) => Err(fatal),
            _ => Ok(()),
        }
    }

    /// Transfers the leadership if necessary and possible. Returns whether it did.
    async fn resign(&self, full_since: Option<Instant>) -> bool {
        let membership = self
            .raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        let voters = membership.membership();
        let excluded = voters
            .voter_ids()
            .filter(|id| self.log_check.is_unreachable_for(*id));
        let mut needs_space_after = None;
        let why = if self.log.pending_sync() >= DISK_TIMEOUT {
            "its disk does not respond"
        } else if self.log_check.last() < self.log_check.loss.required() {
            "its log has lost entries"
        } else if is_quorum(voters, &excluded.collect::<Vec<_>>()) {
            "most voters cannot connect to it"
        } else if full_since.is_some() {
            needs_space_after = full_since;
            "its disk is full"
        } else {
            return false;
        };
        let mut status = ReplicaStatus::of(&self.raft.metrics().borrow_watched());
        if let Some(time) = needs_space_after {
            let disks = &self.log_check.disks;
            status
                .peers
                .retain(|peer| disks.had_space_after(peer.id.0, time));
        }
        // If the other disks hang as well, an election would not help.
        let responsive = status.peers.iter().filter(|peer| peer.is_responsive());
        let responsive: Vec<u64> = responsive.map(|peer| peer.id.0).collect();
        let can_elect = is_quorum(voters, &responsive);
        let Some(to) = successor(&self.store, &status).filter(|_| can_elect) else {
            return false;
        };
        tracing::warn!(%to, "this node gives up the leadership: {why}");
        self.raft.trigger().transfer_leader(to.0).await.is_ok()
    }
}
