//! Detects that this node has lost entries that it acknowledged, as after a return to a snapshot of its machine.
//!
//! The log notices by itself if only its end is lost. Otherwise the node cannot know. The leader records which committed entries each member has acknowledged, and all
//! members exchange that list, so it outlives the leader. A node whose log is shorter than listed records that on disk.
//! From then on it votes only for candidates that have those entries, and the leader sends them again.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use holdfast_disk::{LossRecord, OpenError};
use parking_lot::Mutex;

use crate::{
    clock::Clock,
    record::{log_id_at, position},
    types::{LogId, RaftMetrics},
};

pub(crate) struct LogLossDetector {
    dir: PathBuf,
    clock: Arc<Clock>,
    /// For each member, the last committed entry that was on its disk. An intact log never loses it.
    acknowledged: Mutex<BTreeMap<u64, LogId>>,
    record: Mutex<Option<LossRecord>>,
    /// Held while the record is written.
    writing: Mutex<()>,
}

impl LogLossDetector {
    pub(crate) fn open(dir: PathBuf, clock: Arc<Clock>) -> Result<Self, OpenError> {
        Ok(Self {
            record: Mutex::new(LossRecord::read(&dir)?),
            dir,
            clock,
            acknowledged: Mutex::default(),
            writing: Mutex::default(),
        })
    }

    /// The last loss, also if it is repaired.
    pub(crate) fn record(&self) -> Option<LossRecord> {
        *self.record.lock()
    }

    /// A candidate needs this entry to get this node's vote.
    pub(crate) fn required(&self) -> Option<LogId> {
        self.record().map(|record| log_id_at(&record.required))
    }

    pub(crate) fn acknowledged(&self) -> BTreeMap<u64, LogId> {
        self.acknowledged.lock().clone()
    }

    /// Records the progress of the members, on the leader.
    pub(crate) fn observe(&self, metrics: &RaftMetrics) {
        let matched = metrics.replication.iter().flatten();
        self.merge(
            matched.filter_map(|(id, last)| Some((*id, (*last).min(metrics.local_committed)?))),
        );
    }

    pub(crate) fn merge(&self, acknowledged: impl Iterator<Item = (u64, LogId)>) {
        let mut known = self.acknowledged.lock();
        for (member, last) in acknowledged {
            let entry = known.entry(member).or_insert(last);
            *entry = last.max(*entry);
        }
    }

    /// Checks the log of this node, `id`. `last` is called after the list was read. Returns when a loss is on disk.
    pub(crate) async fn check(self: &Arc<Self>, id: u64, last: impl FnOnce() -> Option<LogId>) {
        let known = self.acknowledged();
        let Some(&own) = known.get(&id) else {
            return;
        };
        {
            let mut record = self.record.lock();
            let recorded = record.map(|record| log_id_at(&record.required));
            if Some(own) <= last().max(recorded) {
                return;
            }
            // The list may be a moment old, so the newest entry of any member is safer.
            let required = known.into_values().fold(own, Ord::max);
            *record = Some(LossRecord {
                required: position(&required),
                noticed_at_ms: self.clock.wall_ms(),
            });
        }
        tracing::warn!(
            acknowledged = own.index,
            "this node has lost acknowledged log entries, probably by returning to a snapshot of its machine; \
             it votes only for nodes that have them, and receives them again"
        );
        let this = self.clone();
        drop(tokio::task::spawn_blocking(move || this.write()).await);
    }

    fn write(&self) {
        let _writing = self.writing.lock();
        if let Some(Err(error)) = self.record().map(|record| record.write(&self.dir)) {
            tracing::error!(%error, "could not record the loss; do not restart this node before it has caught up");
        }
    }
}
