//! The lines of JSON between the test and an instance. They stand for the admin page.

use std::{collections::BTreeSet, ops::Range, path::PathBuf, time::SystemTime};

use holdfast_server::client::Form;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::settings::Version;
use crate::process;

pub(super) type Input = process::Input<Request>;
pub(super) type Output = process::Output<Reply, Event>;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Arguments {
    pub(super) dir: PathBuf,
    pub(super) address: String,
    pub(super) replicas: Vec<String>,
    pub(super) https: String,
    pub(super) cluster_secret: String,
    pub(super) recovery_secret: String,
    pub(super) has_passphrase: bool,
    pub(super) runs_job: bool,
    pub(super) version: Version,
    pub(super) repair: Option<Repair>,
}

/// What the program calls before its start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Repair {
    Replace,
    Recover,
    /// With the backup.
    Restore(PathBuf),
}

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// The first request. Replies with [`Reply::Running`], [`Reply::Invalid`] or [`Reply::NoStart`].
    Start(Arguments),
    /// Replies with [`Reply::Running`] at once.
    Status,
    Form,
    Save {
        form: Form,
        note: String,
        /// Through the editor that needs no open configuration.
        in_set_up: bool,
    },
    Undo {
        form: Form,
        to: u64,
        note: String,
    },
    Put {
        key: String,
        value: Json,
        note: String,
    },
    Upload {
        certificate: String,
        key: String,
    },
    /// Replies with [`Reply::Running`] when the instance has the newest settings, or the cluster knows that it rejects them.
    CatchUp,
    History,
    /// Replies with the name of the file.
    Backup,
    Key(KeyRequest),
    /// Replies with [`Reply::Running`].
    ReplaceRecoveryKey,
    Stop,
}

#[derive(Serialize, Deserialize)]
pub(super) enum KeyRequest {
    Encrypt(String),
    Decrypt(String),
    Rewrap(String),
    Rotate,
    /// Retires all versions before this one.
    RetireBefore(u32),
}

#[derive(Serialize, Deserialize)]
pub(super) enum Event {
    /// The program has begun to use these settings.
    Uses(Json),
    Works(Work),
}

/// A moment at which the job had its lock. Ordered by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Work {
    pub(super) at: SystemTime,
    pub(super) token: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    Running(Running),
    Form(Form),
    History(Revisions),
    /// With the revision.
    Written(u64),
    /// A ciphertext, a plaintext or a name.
    Text(String),
    /// With the new version of the key.
    Rotated(u32),
    /// With the versions that still existed.
    Retired(Vec<u32>),
    /// The state of the key does not allow it yet.
    Refused(String),
    Conflict,
    /// The type rejects the settings.
    Invalid(String),
    /// The replica does not start. With the message for the customer.
    NoStart(String),
    /// A write was refused for lack of space or descriptors.
    Shortage(String),
    /// No majority was reached, and nothing was written.
    Unavailable(String),
    /// The process has ended or the time has run out, so a write may have been applied.
    Unknown,
    /// An error that no history may cause.
    Fault(String),
}

/// The revisions that have changed a key below the prefix.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Revisions {
    /// With their notes.
    pub(super) of_settings: Vec<(u64, String)>,
    pub(super) of_lock: BTreeSet<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Running {
    pub(super) settings: Json,
    pub(super) rejects_newest: bool,
    /// When the TLS certificate is valid.
    pub(super) validity: Range<SystemTime>,
    pub(super) problems: Vec<String>,
}
