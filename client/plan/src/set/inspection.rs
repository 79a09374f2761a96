//! What the executor finds on the disk of a set.

/// The result of [`Task::Inspect`](super::Task::Inspect).
#[derive(Clone, Debug, Default)]
pub struct Inspection {
    /// What only a new installation repairs.
    pub damage: Option<String>,
    /// The local changes of an app, in the order of their paths.
    pub edits: Vec<Edit>,
    /// What the package manager of this machine does.
    pub packages: Packages,
}

/// A path of an app that differs from the installed files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    /// The path, as the manifest spells it.
    pub path: String,
    /// Differs with the content, the mode and the owner.
    pub version: u64,
    /// Whether it was made before the last run of the package manager ended.
    pub precedes_packages: bool,
    /// Why it looks like an accident.
    pub doubt: Option<String>,
}

/// The state of the package manager.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Packages {
    /// The machine has none.
    #[default]
    None,
    /// It installs or removes something.
    Running,
    /// With a number that differs after each run.
    Idle(u64),
}
