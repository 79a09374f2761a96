//! What the planner asks the executor of a set to do, and what it learns in return.

use super::{
    Digest, Files, Inspection, Memory, Observation, Offer, Publication, SLOTS, Shared, Slot, Stored,
};

/// An effect for a set.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Writes this to the disk, for [`Opened::memory`].
    Save(Memory),
    /// Ends with [`Event::Done`].
    Run(Task),
    /// Ends the running task early, with [`Outcome::Aborted`].
    Abort,
    /// Asks for the state of the unit and the health of the service, beside any task. Ends with [`Event::Observed`].
    Observe,
    /// Tells the operator why the agent acts.
    Log(&'static str),
}

/// Something that takes time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Builds the newest files from the store. Ends with [`Outcome::Built`].
    Build,
    /// Compares the disk with the installed files. Ends with [`Outcome::Inspected`].
    Inspect,
    /// Runs the check on files that are not installed yet.
    Vet(Source),
    /// Writes the files that differ from the installed ones. Ends with [`Outcome::Installed`].
    Install(Source, Purpose),
    /// Deletes the installed files.
    Remove,
    /// Runs the check of an app on the files as they are.
    Check {
        /// Whether the service runs elsewhere, so that this node lacks its addresses.
        is_spare: bool,
    },
    /// Runs the hook. It may end with [`Outcome::CannotReload`].
    Reload,
    /// Stops the unit.
    Stop,
    /// Writes the files of the last changes again, and keeps a copy of what it replaces.
    Reinstall,
    /// Starts the unit.
    Start,
    /// Waits until the service uses the installed certificate.
    Probe,
    /// Fills a slot of the shelf. [`Event::Shelved`] comes before its end.
    Keep(Slot, Origin),
    /// Empties a slot. [`Event::Shelved`] comes before its end.
    Discard(Slot),
    /// Finds out which files a revision gives, with the templates that have this digest. Ends with [`Outcome::Identified`].
    Identify(u64, Option<u64>),
    /// Publishes edits that the last inspection has found.
    Publish(Publication),
    /// Undoes the edits of these paths, and keeps copies of them.
    SetAside(Vec<String>),
    /// Puts back the edits that were set aside, or replaced by a search.
    BringBack,
}

/// Files that can be installed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Those of the last [`Task::Build`].
    Newest,
    /// Those on the shelf.
    Kept(Slot),
}

/// Why files are installed. That decides what happens to the local changes of an app that are in their way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The files are new. The edits that they replace return if the set goes back.
    Change,
    /// A search tries the files. The edits that they replace are set aside.
    Search,
    /// The files replace those that a search has tried. Unlike a change, they also replace what the service has saved since.
    Advance,
    /// No files have worked, so the newest return. The edits that they replace stay copies.
    Retry,
    /// Newer files are rejected. What the service has saved in those becomes a copy.
    Return,
    /// A spare follows the holder back to them, or a node follows the store back from a trial or a failure.
    Follow,
}

/// Files that can be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The files that are installed now.
    Installed,
    /// Those of a revision in the store's history, with the templates that have this digest.
    History(u64, Option<u64>),
}

/// An event of a set.
#[derive(Debug)]
pub enum Event {
    /// The executor has read what the last agent has left. All else starts afresh.
    Opened(Opened),
    /// The executor cannot work on the set, for this reason.
    Closed(String),
    /// The values in the store have changed.
    Changed,
    /// A program has touched the files of an app.
    Touched,
    /// The shelf has this now.
    Shelved(Box<[Stored; SLOTS]>),
    /// What the nodes of a [clustered](super::UnitKind::Clustered) unit report.
    Shared(Shared),
    /// The end of [`Effect::Observe`].
    Observed(Observation),
    /// The end of [`Effect::Run`].
    Done(Outcome),
}

/// The state of a set when the agent starts.
#[derive(Debug, Default)]
pub struct Opened {
    /// What was saved last. After an installation, its [load](Memory::load) is not `Done` until a later save says so.
    pub memory: Memory,
    /// The installed files. After an interrupted installation, they have the default digest.
    pub installed: Option<Files>,
    /// See [`Written::asks_restart`].
    pub asks_restart: bool,
}

/// How a task has ended.
#[derive(Debug)]
pub enum Outcome {
    /// The task has done what it should.
    Succeeded,
    /// It may succeed later.
    Failed(String),
    /// The files are at fault: a check, a hook or a probe has refused them, or they cannot be published.
    Refused(String),
    /// The files are refused here, and another node has rejected them.
    RefusedElsewhere(String),
    /// [`Effect::Abort`] has ended the task.
    Aborted,
    /// The unit is stopped or has no reload.
    CannotReload,
    /// An installation has failed halfway.
    Interrupted(String),
    /// The result of [`Task::Build`].
    Built(Offer),
    /// The result of [`Task::Inspect`].
    Inspected(Inspection),
    /// The result of [`Task::Identify`].
    Identified(Digest),
    /// The result of [`Task::Install`].
    Installed(Written),
}

/// What an installation has done.
#[derive(Clone, Copy, Debug, Default)]
pub struct Written {
    /// Whether all files were on the disk already, and no person has pushed one of them.
    pub was_in_place: bool,
    /// Whether unpublished edits of other files remain.
    pub leaves_edits: bool,
    /// Whether the files ask for a restart that the service has not had.
    pub asks_restart: bool,
    /// How many reloads in a row have led to the written files.
    pub echoes: u8,
}
