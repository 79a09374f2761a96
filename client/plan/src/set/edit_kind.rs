//! Whether the edits of an app may be captured, and whether they return after they were set aside.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// What the edits on a node are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub enum EditKind {
    /// They were made beside the service, and may be its saves.
    #[default]
    Own,
    /// They were made while another node ran the service. They are never captured, and never return by themselves.
    Drafts,
    /// A search may set these paths aside. They return if the service also fails without them.
    Returning(BTreeSet<String>),
}

/// The fields in the record of a set.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    are_made_on_spare: bool,
    returning: BTreeSet<String>,
}

impl EditKind {
    /// Whether the edit of this path returns if no files work.
    pub fn returns(&self, path: &str) -> bool {
        matches!(self, Self::Returning(paths) if paths.contains(path))
    }

    pub(super) fn is_returning(&self) -> bool {
        matches!(self, Self::Returning(_))
    }

    pub(super) fn expect_return(&mut self, paths: Vec<String>) {
        match self {
            Self::Own if !paths.is_empty() => *self = Self::Returning(BTreeSet::from_iter(paths)),
            Self::Returning(known) => known.extend(paths),
            Self::Own | Self::Drafts => {}
        }
    }

    pub(super) fn forget_return(&mut self) {
        if self.is_returning() {
            *self = Self::Own;
        }
    }

    pub(super) fn end_drafts(&mut self) {
        if *self == Self::Drafts {
            *self = Self::Own;
        }
    }
}

impl From<Stored> for EditKind {
    fn from(stored: Stored) -> Self {
        match (stored.are_made_on_spare, stored.returning.is_empty()) {
            (true, _) => Self::Drafts,
            (false, true) => Self::Own,
            (false, false) => Self::Returning(stored.returning),
        }
    }
}

impl From<EditKind> for Stored {
    fn from(kind: EditKind) -> Self {
        Self {
            are_made_on_spare: kind == EditKind::Drafts,
            returning: match kind {
                EditKind::Returning(paths) => paths,
                EditKind::Own | EditKind::Drafts => BTreeSet::new(),
            },
        }
    }
}
