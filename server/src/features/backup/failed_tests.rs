//! The backups of this node whose last verification or test restore has failed. A file in the node's folder keeps them.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use holdfast_kernel::dir::files;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

pub(super) struct FailedTests {
    file: PathBuf,
    /// By the name of the backup.
    failures: Mutex<BTreeMap<String, Failure>>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Failure {
    at_ms: u64,
    why: String,
}

impl FailedTests {
    /// A damaged file counts as empty.
    pub(super) fn load(node_folder: &Path) -> Self {
        let file = node_folder.join(FILE);
        let json = files::read(&file).unwrap_or_default();
        Self {
            failures: Mutex::new(serde_json::from_str(&json).unwrap_or_default()),
            file,
        }
    }

    /// Why the test of a backup has failed.
    pub(super) fn of(&self, backup: &Path) -> Option<String> {
        Some(self.failures.lock().get(&name(backup))?.why.clone())
    }

    /// Why the newest test has failed, if that was after this time.
    pub(super) fn newest_after(&self, at_ms: u64) -> Option<String> {
        let failures = self.failures.lock();
        let newest = failures.values().max_by_key(|failure| failure.at_ms)?;
        (newest.at_ms > at_ms).then(|| newest.why.clone())
    }

    /// Blocks on the disk.
    pub(super) fn add(&self, backup: &Path, at_ms: u64, why: String) {
        self.change(|failures| drop(failures.insert(name(backup), Failure { at_ms, why })));
    }

    /// Blocks on the disk.
    pub(super) fn remove(&self, backup: &Path) {
        self.change(|failures| drop(failures.remove(&name(backup))));
    }

    /// Forgets the backups that were deleted. Blocks on the disk.
    pub(super) fn keep_those_in(&self, folder: &Path) {
        self.change(|failures| failures.retain(|name, _| folder.join(name).exists()));
    }

    fn change(&self, change: impl FnOnce(&mut BTreeMap<String, Failure>)) {
        let mut failures = self.failures.lock();
        let before = failures.clone();
        change(&mut failures);
        if *failures == before {
            return;
        }
        let json = serde_json::to_vec(&*failures).expect("failures consist of text and numbers");
        if let Err(error) = files::write_atomically(&self.file, &json, files::Mode::Public) {
            tracing::warn!(%error, "could not record the result of a backup's test");
        }
    }
}

fn name(backup: &Path) -> String {
    let name = backup.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

const FILE: &str = "backup-failed-tests";
