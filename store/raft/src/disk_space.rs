//! Which members have a full disk. The log refuses entries that do not fit, and writes resume when there is space again.
//!
//! A leader with a full disk hands over if a quorum has space. Otherwise it stays, so that reads and renewals of leases go
//! on: a new leader would first have to commit an entry.

use std::{collections::BTreeMap, time::Duration};

use holdfast_disk::{Log, LogError};
use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{barrier::is_quorum, peer::channels::ANSWER_TIMEOUT, types::Raft};

/// The peers that have space, and when they last said so.
#[derive(Default)]
pub(crate) struct PeerDisks(Mutex<BTreeMap<u64, Instant>>);

impl PeerDisks {
    pub(crate) fn record(&self, peer: u64, is_full: bool) {
        if is_full {
            self.0.lock().remove(&peer)
        } else {
            self.0.lock().insert(peer, Instant::now())
        };
    }

    /// Whether a peer still had space after this time. Disks often fill up together.
    pub(crate) fn had_space_after(&self, peer: u64, time: Instant) -> bool {
        let said_at = self.0.lock().get(&peer).copied();
        said_at.is_some_and(|at| at > time + REPORT_DELAY)
    }

    /// Whether the peers could commit without this node, according to their recent reports.
    pub(crate) fn quorum_has_space(&self, raft: &Raft) -> bool {
        let mut peers = self.0.lock().clone();
        peers.retain(|_, at| at.elapsed() < ANSWER_TIMEOUT + CHECK_INTERVAL);
        let peers: Vec<u64> = peers.into_keys().collect();
        let metrics = raft.server_metrics();
        let members = metrics.borrow_watched().membership_config.clone();
        is_quorum(members.membership(), &peers)
    }
}

/// Why this node's disk has no space for ordinary writes, if it has none.
pub(crate) fn shortage(log: &Log) -> Option<LogError> {
    log.admit(ORDINARY_WRITE_BYTES).err()
}

/// Logs when the disk becomes full, and when it has space again.
pub(crate) async fn report(log: Log) {
    let mut was_full = false;
    let mut ticks = crate::ticks(CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        let shortage = shortage(&log);
        match (&shortage, was_full) {
            (Some(why), false) => tracing::warn!("{why}"),
            (None, true) => tracing::info!("the disk has space again"),
            _ => {}
        }
        was_full = shortage.is_some();
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How old a peer's measurement can be when it arrives.
const REPORT_DELAY: Duration = Duration::from_millis(300);
/// Enough for a takeover or a renewed certificate.
const ORDINARY_WRITE_BYTES: usize = 32 * 1024;
