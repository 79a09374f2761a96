//! The items in an agent's report that `kvctl app` reads.

use crate::AppName;

/// Each says what needs attention on the node.
pub const NOTE_ITEM: &str = "note";
/// Its result is a [`Loaded`]. Agents of earlier releases lack it.
pub const LOADED_ITEM: &str = "loaded";
/// No files are proven on the node, and only a restart can change that.
pub const UNPROVEN_ITEM: &str = "unproven";
/// The service has saved a change that is not published yet.
pub const SAVING_ITEM: &str = "saving";
/// Its result is when the newest unresolved conflict arose, in milliseconds since the Unix epoch.
pub const CONFLICT_ITEM: &str = "conflict";

/// The note of a node that has attached another definition than the stored one. Earlier releases have the same text.
pub fn other_definition_note(name: &AppName) -> String {
    format!("the definition of {name} has changed; run `kvctl app attach {name}` on this node")
}

/// What a node knows about its service and the installed files, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loaded {
    /// Nothing has told the service of them.
    Not,
    /// The reload has succeeded, but may only have sent a signal.
    Signalled,
    /// A check has passed, and the reload has succeeded.
    Checked,
    /// The service has started with them.
    Started,
}

impl Loaded {
    /// As reports and JSON have it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Not => "not loaded",
            Self::Signalled => "signalled",
            Self::Checked => "checked and reloaded",
            Self::Started => "started",
        }
    }

    /// The inverse of [`Self::as_str`].
    pub fn of(text: &str) -> Option<Self> {
        let all = [Self::Not, Self::Signalled, Self::Checked, Self::Started];
        all.into_iter().find(|it| it.as_str() == text)
    }
}
