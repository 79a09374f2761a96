//! What a watch has delivered, in a form that a server can compare with its history.

use std::{
    collections::HashMap,
    time::{Duration, SystemTime},
};

use holdfast_proto::{revert::version_digest, v1};

use super::{EventKind, WatchItem};
use crate::Entry;

/// What a client knows about a range.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) wire: v1::WatchSeen,
    /// The digest of each current version, if the watch has delivered a snapshot. Keys are copied, so that they do not
    /// keep whole messages in memory.
    digests: Option<HashMap<Box<[u8]>, u64>>,
}

impl Seen {
    /// The whole content of a range at a revision.
    pub(crate) fn of<'a>(entries: impl Iterator<Item = &'a Entry>, revision: u64) -> Self {
        let mut seen = Self::from(v1::WatchSeen {
            revision,
            unchanged_since: revision,
            digest: Some(0),
            ..v1::WatchSeen::default()
        });
        seen.digests = Some(HashMap::new());
        entries.for_each(|entry| seen.record_version(EventKind::Put, entry));
        seen
    }

    /// Records a delivered item.
    pub(super) fn record(&mut self, item: &WatchItem) {
        match item {
            WatchItem::Reset { revision, entries } => *self = Self::of(entries.iter(), *revision),
            WatchItem::Events { revision, events } => {
                for event in events {
                    self.record_version(event.kind, &event.entry);
                }
                self.wire.unchanged_since = self.wire.modified;
                self.wire.revision = *revision;
            }
            // A watch from a future revision reports the one before as delivered, although it does not exist.
            WatchItem::Progress { revision } if *revision <= self.wire.unchanged_since => {}
            WatchItem::Progress { revision } => {
                self.wire.revision = self.wire.revision.max(*revision)
            }
        }
    }

    /// Until the first version, the time of the revision before the watch identifies the history.
    pub(super) fn record_start(&mut self, created: &v1::WatchCreated) {
        let wire = &mut self.wire;
        if wire.modified > 0 || wire.digest.is_some() || created.previous_at_ms == 0 {
            return;
        }
        (wire.modified, wire.at_ms) = (created.from.saturating_sub(1), created.previous_at_ms);
        if wire.revision == 0 {
            (wire.revision, wire.unchanged_since) = (wire.modified, wire.modified);
            self.record_age(Duration::ZERO);
        }
    }

    /// Records how long ago the cluster still had this history. Earlier acceptances were meant for other reverts.
    pub(crate) fn record_age(&mut self, age: Duration) {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.wire.accepted_after_ms = now.saturating_sub(age).as_millis() as u64;
    }

    /// Records a refusal. From now on any new acceptance counts, whatever this host's clock says.
    pub(super) fn record_refusal(&mut self, accepted_at_ms: u64) {
        self.wire.accepted_after_ms = accepted_at_ms;
    }

    fn record_version(&mut self, kind: EventKind, entry: &Entry) {
        let (modified, at_ms) = (entry.modified.get(), entry.at.as_millis());
        let wire = &mut self.wire;
        if modified > wire.modified {
            (wire.key, wire.modified, wire.at_ms) = (entry.key.to_bytes(), modified, at_ms);
        }
        wire.digest = wire
            .digest
            .zip(self.digests.as_mut())
            .map(|(sum, digests)| {
                let sum = sum.wrapping_sub(digests.remove(entry.key.as_bytes()).unwrap_or(0));
                if kind == EventKind::Delete {
                    return sum;
                }
                let digest = version_digest(entry.key.as_bytes(), modified, at_ms);
                digests.insert(entry.key.as_bytes().into(), digest);
                sum.wrapping_add(digest)
            });
    }
}

impl From<v1::WatchSeen> for Seen {
    fn from(wire: v1::WatchSeen) -> Self {
        Self {
            wire,
            digests: None,
        }
    }
}
