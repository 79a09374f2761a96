//! Changes in folders and registry keys, from comparing their listings.
//!
//! A notification needs an open handle, which would keep a service from renaming its folders.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs,
    hash::{BuildHasher as _, RandomState},
    io,
    os::windows::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time::{Instant, sleep_until};
use windows_sys::Win32::Storage::FileSystem::{FILE_READ_DATA, FILE_SHARE_DELETE, FILE_SHARE_READ};

use super::registry::Key;
use crate::files;

/// Watches folders, without their subfolders. A path that begins with `HKLM:` is a registry key.
pub struct FolderWatcher {
    folders: BTreeMap<PathBuf, Listing>,
    hasher: RandomState,
    next_poll: Instant,
}

/// For each name, a hash of its time and size. The values of a key have the empty name, and one hash together.
type Listing = BTreeMap<OsString, u64>;

impl FolderWatcher {
    /// Never fails here.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            folders: BTreeMap::new(),
            hasher: RandomState::new(),
            next_poll: Instant::now(),
        })
    }

    /// Adds a folder. It may have been added before.
    pub fn watch(&mut self, folder: &Path) -> io::Result<()> {
        if !self.folders.contains_key(folder) {
            self.folders
                .insert(folder.to_owned(), list(folder, &self.hasher)?);
        }
        Ok(())
    }

    /// Waits for changes, and returns their paths. Can be cancelled.
    pub async fn changed(&mut self) -> io::Result<BTreeSet<PathBuf>> {
        loop {
            sleep_until(self.next_poll).await;
            let changes = self.take_changes();
            if !changes.is_empty() {
                return Ok(changes);
            }
        }
    }

    /// The paths that have changed since the last call.
    pub fn take_changes(&mut self) -> BTreeSet<PathBuf> {
        let (began, mut changes) = (Instant::now(), BTreeSet::new());
        self.folders.retain(|folder, known| {
            let Ok(now) = list(folder, &self.hasher) else {
                changes.insert(folder.clone());
                return false;
            };
            let names = known.keys().chain(now.keys());
            let changed = names.filter(|name| known.get(*name) != now.get(*name));
            changes.extend(changed.map(|name| folder.join(name)));
            *known = now;
            true
        });
        let pause = (began.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
        self.next_poll = Instant::now() + pause;
        changes
    }

    /// Whether a program has a file open for writing.
    pub fn is_being_written(&self, file: &Path) -> bool {
        let mut options = files::entry_options(FILE_READ_DATA);
        let opened = options
            .share_mode(FILE_SHARE_READ | FILE_SHARE_DELETE)
            .open(file);
        file.is_file() && opened.is_err_and(|error| files::is_sharing_violation(&error))
    }
}

fn list(folder: &Path, hasher: &RandomState) -> io::Result<Listing> {
    if let Some(path) = folder.to_string_lossy().strip_prefix(r"HKLM:\") {
        let key = Key::open(path)?;
        let subkeys = key.subkeys()?.into_iter().map(|name| (name, 0));
        return Ok(subkeys
            .chain([(OsString::new(), hasher.hash_one(key.values()?))])
            .collect());
    }
    let describe = |entry: io::Result<fs::DirEntry>| {
        let (name, metadata) = entry.and_then(|it| Ok((it.file_name(), it.metadata()?)))?;
        let state = metadata
            .is_file()
            .then(|| (metadata.modified().ok(), metadata.len()));
        Ok((name, hasher.hash_one(state)))
    };
    fs::read_dir(folder)?.map(describe).collect()
}

const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Up to the longest pause, listings take at most 2 % of a core.
const PAUSE_FACTOR: u32 = 50;
