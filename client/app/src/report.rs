//! The results of the item [`Loaded`](holdfast_model::report::ItemKind::Loaded) in an agent's report.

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
