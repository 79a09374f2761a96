//! What a watch delivers.

use holdfast_proto::v1;

use crate::{Entry, kv::entry::InvalidResponse};

/// An item that [`Watch::next`](crate::Watch::next) returns.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum WatchItem {
    /// Changes of the watched range, in order. A revision is never split over two items.
    Events {
        /// All changes up to and including this revision were delivered.
        revision: u64,
        /// One event for each changed key and revision.
        events: Vec<WatchEvent>,
    },
    /// A notification that the watch has delivered all changes up to and including a revision.
    Progress {
        /// The revision up to which all changes were delivered.
        revision: u64,
    },
    /// The whole content of the range, which replaces all earlier state.
    ///
    /// It is the first item if a snapshot was requested. It also follows when a compaction has
    /// removed the next revision, or an operator has accepted a revert.
    Reset {
        /// The revision at which the range had these entries.
        revision: u64,
        /// All entries of the range, ordered by key.
        entries: Vec<Entry>,
    },
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq)]
pub struct WatchEvent {
    /// Whether the key was written or deleted.
    pub kind: EventKind,
    /// The new version of the key. For a deletion, it has only the key, revision, author, time and
    /// comment.
    pub entry: Entry,
    /// The previous version of the key, if
    /// [`WatchOptions::previous`](crate::WatchOptions::previous) was set and the version is still
    /// retained.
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
