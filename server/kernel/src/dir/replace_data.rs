//! Replaces the data of a stopped node, and keeps what it had.
//!
//! Everything happens inside `data/`, which may be a disk of its own:
//!
//! ```text
//! recovery/          work in progress, without meaning after an interruption
//! recovered-N/       the complete new data; the old moves to before-N/
//! installing/        the same after that; it moves into place
//! ```
//!
//! Invariant: before the rename to `recovered-N` nothing has changed; after it, opening the folder completes the rest.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::{
    DATA_MARK, DirError, NodeDir, STARTED, data_mark,
    files::{self, Mode},
};

/// The folder for work in progress. Deleted on drop.
#[doc(hidden)]
pub struct Workspace {
    data: PathBuf,
}

impl Workspace {
    /// Copies the log and the snapshots, because opening them changes them.
    #[doc(hidden)]
    pub fn create(data: &Path) -> Result<Self, DirError> {
        let this = Self {
            data: data.to_owned(),
        };
        files::create_private_folder(&this.new_data())?;
        for name in ["log", "archive"] {
            let (from, to) = (data.join(name), this.copy().join(name));
            files::create_private_folder(&to)?;
            let copy = || {
                let mut all = names(&from)?.into_iter();
                all.try_for_each(|name| fs::copy(from.join(&name), to.join(&name)).map(drop))
            };
            copy().map_err(files::failed("could not copy", &from))?;
        }
        Ok(this)
    }

    #[doc(hidden)]
    pub fn path(&self) -> PathBuf {
        self.data.join(WORKSPACE)
    }

    /// The copy of the old data.
    #[doc(hidden)]
    pub fn copy(&self) -> PathBuf {
        self.path().join("old")
    }

    #[doc(hidden)]
    pub fn new_data(&self) -> PathBuf {
        self.path().join("new")
    }

    /// Puts the new data in place. Returns the folder with the old.
    #[doc(hidden)]
    pub fn commit(&self, dir: &NodeDir, revision: u64) -> Result<PathBuf, DirError> {
        let (new, mark) = (self.new_data(), data_mark(&dir.configuration));
        files::write_atomically(&new.join(DATA_MARK), mark.as_bytes(), Mode::Private)?;
        files::write_atomically(&new.join(STARTED), b"", Mode::Private)?;
        let decided = self.data.join(format!("{RECOVERED}{revision}"));
        rename(&new, &decided).map_err(files::failed("could not rename", &new))?;
        complete(&self.data)?;
        Ok(self.data.join(format!("{BEFORE}{revision}")))
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(self.path()));
    }
}

/// After an interruption.
pub(super) fn clean_up(data: &Path) -> Result<(), DirError> {
    drop(fs::remove_dir_all(data.join(WORKSPACE)));
    complete(data)
}

/// Completes a replacement that has begun.
fn complete(data: &Path) -> Result<(), DirError> {
    let installing = data.join(INSTALLING);
    let steps = || {
        let all = names(data)?;
        if let Some(number) = all.iter().find_map(|name| name.strip_prefix(RECOVERED)) {
            let before = data.join(format!("{BEFORE}{number}"));
            fs::create_dir_all(&before)?;
            let stays = [WORKSPACE, RECOVERED, BEFORE, "lost+found"];
            for name in &all {
                if !stays.iter().any(|start| name.starts_with(start)) {
                    rename(&data.join(name), &before.join(name))?;
                }
            }
            rename(&data.join(format!("{RECOVERED}{number}")), &installing)?;
        }
        if installing.is_dir() {
            for name in names(&installing)? {
                rename(&installing.join(&name), &data.join(&name))?;
            }
            fs::remove_dir(&installing)?;
        }
        Ok(())
    };
    steps().map_err(files::failed("could not complete the recovery in", data))
}

/// A missing folder has none.
fn names(folder: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect(),
    }
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    let mut folders = [to, from].into_iter().filter_map(Path::parent);
    folders.try_for_each(holdfast_os::sync_folder)
}

const WORKSPACE: &str = "recovery";
const RECOVERED: &str = "recovered-";
const INSTALLING: &str = "installing";
const BEFORE: &str = "before-";
