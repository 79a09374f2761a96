//! What a replica remembers about its earlier starts, to tell a move from a copy and a repair from its repetition.

use std::{collections::BTreeSet, fs, io, path::Path};

use holdfast_proto::log::v1::BackupHeader;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{DirError, NodeDir, files};

/// `starts.json`. Folders of earlier releases have none.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Starts {
    /// The settings with which the replica has joined, or has last reached a majority.
    pub site: Option<Site>,
    /// Where a start has found the folder to be a copy.
    pub copy: Option<Place>,
    /// The ids of the members that are known to have joined with the shared secret.
    pub by_secret: BTreeSet<u64>,
    /// Whether this member has joined with an administrator's token.
    pub by_token: bool,
    /// Whether it has joined at a new address to replace a member, and has not removed that one yet.
    pub replaces: bool,
    /// For the first start: see [`crate::listed::greeting::Cluster::founders`].
    pub founders: Vec<u64>,
    pub recover: RecoverCalls,
    /// The backup from which the folder was restored.
    pub backup: Option<BackupId>,
    /// The last process, if it has called `Embedded::restore`.
    pub restore_caller: Option<u64>,
}

impl Starts {
    /// Reads the file in a node's folder. A damaged one counts as none, and is written again with the next change.
    pub fn read(folder: &Path) -> Result<Self, DirError> {
        let path = folder.join(STARTS);
        match fs::read(&path) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).unwrap_or_default()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(files::failed("could not read", &path)(error)),
        }
    }

    /// Writes only if something changes, so an ordinary start needs no space.
    pub fn update<R>(folder: &Path, change: impl FnOnce(&mut Self) -> R) -> Result<R, DirError> {
        static UPDATING: Mutex<()> = Mutex::new(());
        let _only_one = UPDATING.lock();
        let before = Self::read(folder)?;
        let mut now = before.clone();
        let result = change(&mut now);
        if now != before {
            now.write(folder)?;
        }
        Ok(result)
    }

    pub(super) fn write(&self, folder: &Path) -> Result<(), DirError> {
        let text = serde_json::to_vec_pretty(self).expect("numbers and texts are JSON");
        files::write_in_reserve(folder, &folder.join(STARTS), &text)
    }
}

/// Tells a backup from others, whatever its file is called.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupId {
    cluster_id: String,
    at_ms: u64,
    /// Hexadecimal.
    state_hash: String,
}

impl BackupId {
    pub fn of(header: &BackupHeader) -> Self {
        Self {
            cluster_id: header.cluster_id.clone(),
            at_ms: header.at_ms,
            state_hash: hex::encode(&header.state_hash),
        }
    }
}

/// The settings that replicas share.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Site {
    /// Recognises the secret, and opens nothing.
    pub secret_digest: String,
    pub addresses: Vec<String>,
}

/// The addresses of one replica.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub listen: String,
    pub advertise: String,
}

/// Tells whether the previous start has called `Embedded::recover`. Processes have random numbers, and `generation` is the
/// revision of the folder's generation if that names this node.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecoverCalls {
    /// A call that no start has followed yet.
    is_pending: bool,
    /// Whether a call has preceded the last start.
    has_preceded_start: bool,
    /// The last process, if it has called. It may have been refused, or have restarted its replica without another call.
    caller: Option<u64>,
    /// As of the last start. Another one proves a recovery, also by an earlier release or just before a loss of power.
    generation: Option<u64>,
}

impl RecoverCalls {
    /// After the recovery of a copy, which leaves no generation.
    pub const DONE: Self = Self {
        is_pending: true,
        has_preceded_start: true,
        caller: None,
        generation: None,
    };

    /// Notes a call. Returns whether it repeats one.
    pub fn call(&mut self, process: u64, generation: Option<u64>) -> bool {
        self.is_pending = true;
        let has_other_caller = self.caller.is_some_and(|caller| caller != process);
        let has_recovered = generation.is_some() && generation != self.generation;
        self.has_preceded_start || has_other_caller || has_recovered
    }

    /// Other members have refused the call. A service manager would repeat it until they are down.
    pub fn refuse(&mut self, process: u64) {
        self.is_pending = false;
        self.caller = Some(process);
    }

    pub fn start(&mut self, process: u64, generation: Option<u64>) {
        let has_called = self.is_pending || self.caller == Some(process);
        *self = Self {
            is_pending: false,
            has_preceded_start: self.is_pending,
            caller: has_called.then_some(process),
            generation,
        };
    }
}

impl NodeDir {
    pub fn starts(&self) -> Result<Starts, DirError> {
        Starts::read(&self.path)
    }

    /// See [`Starts::update`].
    pub fn update_starts<R>(&self, change: impl FnOnce(&mut Starts) -> R) -> Result<R, DirError> {
        Starts::update(&self.path, change)
    }
}

const STARTS: &str = "starts.json";

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// What a process does.
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Run {
        Plain,
        Recovers,
        RecoversAndRestarts,
        IsRefused,
        DiesBeforeCommit,
        DiesAfterCommit,
    }

    proptest! {
        #[test]
        fn a_recovery_acts_once_until_a_start_without_it(
            was_recovered_by_release: bool,
            runs in prop::collection::vec(prop::sample::select(vec![
                Run::Plain, Run::Recovers, Run::RecoversAndRestarts, Run::IsRefused, Run::DiesBeforeCommit, Run::DiesAfterCommit,
            ]), 0..20),
        ) {
            let mut calls = RecoverCalls::default();
            let mut generation = was_recovered_by_release.then_some(0);
            let mut is_used_up = was_recovered_by_release;
            let mut awaits_start = false;
            for (process, run) in (1..).zip(runs) {
                if run == Run::Plain {
                    // One process may call, and the next one start.
                    calls.start(process, generation);
                    is_used_up = std::mem::take(&mut awaits_start);
                    continue;
                }
                prop_assert_eq!(calls.call(process, generation), is_used_up);
                awaits_start = matches!(run, Run::DiesBeforeCommit | Run::DiesAfterCommit);
                if run == Run::DiesBeforeCommit {
                    continue;
                }
                let acts = !std::mem::replace(&mut is_used_up, true);
                if acts && run == Run::IsRefused {
                    calls.refuse(process);
                    prop_assert!(!calls.clone().call(process, generation), "the same process may retry");
                    continue;
                }
                if acts {
                    generation = Some(process);
                }
                if !awaits_start {
                    calls.start(process, generation);
                }
                if run == Run::RecoversAndRestarts {
                    calls.start(process, generation);
                }
            }
        }
    }
}
