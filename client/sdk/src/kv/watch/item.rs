//! What a watch delivers.

use holdfast_proto::v1;

use crate::{Entry, kv::entry::InvalidResponse};

/// An item of a watch.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum WatchItem {
    /// Changes in order. A revision is never split over two items.
    Events {
        /// All changes up to and including this revision were delivered.
        revision: u64,
        /// One event for each changed key and revision.
        events: Vec<WatchEvent>,
    },
    /// All changes up to and including this revision were delivered.
    Progress {
        /// The revision.
        revision: u64,
    },
    /// Replaces all earlier state of the range. Sent first if a snapshot was requested, and after a
    /// compaction removed the next revision or an operator accepted a revert.
    Reset {
        /// The revision of the entries.
        revision: u64,
        /// Ordered by key.
        entries: Vec<Entry>,
    },
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq)]
pub struct WatchEvent {
    /// The kind of change.
    pub kind: EventKind,
    /// The new version. For a deletion: key, revision, author, time and comment.
    pub entry: Entry,
    /// The previous version, if requested and still retained.
    pub previous: Option<Entry>,
}

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A new version was written.
    Put,
    /// The key was deleted.
    Delete,
}

impl WatchEvent {
    pub(super) fn from_wire(wire: v1::Event) -> Result<Self, InvalidResponse> {
        Ok(Self {
            kind: match wire.r#type() {
                v1::event::Type::Put => EventKind::Put,
                v1::event::Type::Delete => EventKind::Delete,
            },
            entry: Entry::from_wire(wire.entry.ok_or(InvalidResponse("entry"))?)?,
            previous: wire.previous.map(Entry::from_wire).transpose()?,
        })
    }
}
