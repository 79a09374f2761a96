//! The folder of a node's backups.
//!
//! It can be shared with other nodes and contain backups of other clusters. Those are never deleted or
//! counted.

use std::{
    fs::{self, File, OpenOptions},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use holdfast_kernel::dir::files;
use holdfast_proto::NodeName;

use super::{BackupError, BackupReader};

const SUFFIX: &str = ".backup";

/// A backup folder, used by one node.
#[derive(Clone, Debug)]
pub(crate) struct Folder {
    path: PathBuf,
    node: NodeName,
    cluster: Arc<str>,
}

/// A file in the folder.
pub(crate) struct Listed {
    pub(crate) path: PathBuf,
    /// Its header, which is not verified.
    pub(crate) read: Result<BackupReader, BackupError>,
}

/// A backup that is being written, under a temporary name. Deleted on drop unless it is published.
pub(crate) struct Unpublished {
    pub(crate) path: PathBuf,
    name: PathBuf,
    published: bool,
}

impl Folder {
    pub(crate) fn new(path: PathBuf, node: NodeName, cluster: Arc<str>) -> Self {
        Self {
            path,
            node,
            cluster,
        }
    }

    /// Creates the folder if necessary, and deletes this node's incomplete files.
    pub(crate) fn prepare(&self) -> Result<(), BackupError> {
        files::create_private_folder(&self.path)?;
        for path in self.paths()? {
            if !self.is_incomplete(&path) {
                continue;
            }
            let removed = if path.is_dir() {
                fs::remove_dir_all(&path)
            } else {
                fs::remove_file(&path)
            };
            removed.map_err(|error| BackupError::io(&path, "removed", error))?;
        }
        Ok(())
    }

    /// Creates a file that only its owner can read.
    pub(crate) fn begin(&self, at_ms: u64, index: u64) -> Result<(Unpublished, File), BackupError> {
        let name = format!("{at_ms:014}-{}-{index}{SUFFIX}", self.node);
        let name = self.path.join(name);
        let path = name.with_extension(INCOMPLETE);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options
            .open(&path)
            .map_err(|error| BackupError::io(&path, "created", error))?;
        let unpublished = Unpublished {
            path,
            name,
            published: false,
        };
        Ok((unpublished, file))
    }

    /// Creates a temporary folder for a test restore. It is deleted on drop.
    pub(crate) fn scratch(&self, at_ms: u64) -> Result<tempfile::TempDir, BackupError> {
        let failed = |error| BackupError::io(&self.path, "restored for a trial", error);
        tempfile::Builder::new()
            .prefix(&format!("{at_ms:014}-{}-drill", self.node))
            .suffix(&format!(".{INCOMPLETE}"))
            .tempdir_in(&self.path)
            .map_err(failed)
    }

    /// Lists all backups, newest first. A missing folder is empty.
    pub(crate) fn list(&self) -> Result<Vec<Listed>, BackupError> {
        let mut paths = self.paths()?;
        paths.retain(|path| path.to_str().is_some_and(|path| path.ends_with(SUFFIX)));
        paths.sort_unstable_by(|a, b| b.cmp(a));
        Ok(paths
            .into_iter()
            .map(|path| Listed {
                read: BackupReader::open(&path),
                path,
            })
            .collect())
    }

    /// Finds a backup by name. Only files in this folder match, so a name cannot contain a path.
    pub(crate) fn find(&self, name: &str) -> Result<PathBuf, BackupError> {
        let listed = self.paths()?.into_iter().find(|path| {
            path.file_name()
                .is_some_and(|file| file == name && name.ends_with(SUFFIX))
        });
        listed.ok_or_else(|| BackupError::Missing {
            name: name.to_owned(),
        })
    }

    /// Lists the backups that this node made in this cluster, newest first.
    pub(crate) fn own(&self) -> Result<Vec<BackupReader>, BackupError> {
        let mut own: Vec<_> = self
            .list()?
            .into_iter()
            .filter_map(|listed| listed.read.ok())
            .collect();
        own.retain(|backup| {
            let header = backup.header();
            header.cluster_id == *self.cluster && header.member_name == self.node.as_str()
        });
        Ok(own)
    }

    /// Those of [`Folder::own`] that the schedule has made. If the clock was set back, later ones than `now_ms` do not count.
    pub(crate) fn scheduled(&self, now_ms: u64) -> Result<Vec<BackupReader>, BackupError> {
        let mut own = self.own()?;
        own.retain(|backup| backup.header().scheduled && backup.header().at_ms <= now_ms);
        Ok(own)
    }

    /// Deletes the oldest scheduled backups and keeps `keep` of them. Those after `settled_ms` may have a wrong time,
    /// and displace only each other.
    pub(crate) fn prune(
        &self,
        keep: usize,
        now_ms: u64,
        settled_ms: u64,
    ) -> Result<usize, BackupError> {
        let mut pruned = 0;
        let all = self.scheduled(now_ms)?;
        let is_settled = |backup: &BackupReader| backup.header().at_ms <= settled_ms;
        let groups = all.chunk_by(|one, next| is_settled(one) == is_settled(next));
        for old in groups.flat_map(|group| group.iter().skip(keep.max(1))) {
            fs::remove_file(old.path())
                .map_err(|error| BackupError::io(old.path(), "removed", error))?;
            pruned += 1;
        }
        Ok(pruned)
    }

    fn is_incomplete(&self, path: &Path) -> bool {
        let name = path
            .file_name()
            .and_then(|name| name.to_str())
            .unwrap_or_default();
        name.strip_suffix(INCOMPLETE)
            .and_then(|name| Some(name.split_once('-')?.1.rsplit_once('-')?.0))
            .is_some_and(|node| node == self.node.as_str())
    }

    fn paths(&self) -> Result<Vec<PathBuf>, BackupError> {
        let failed = |error| BackupError::io(&self.path, "listed", error);
        match fs::read_dir(&self.path) {
            Ok(entries) => entries
                .map(|entry| entry.map(|entry| entry.path()).map_err(failed))
                .collect(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(failed(error)),
        }
    }
}

impl Unpublished {
    /// Renames a synced file to its final name.
    pub(crate) fn publish(mut self) -> Result<PathBuf, BackupError> {
        let published = || {
            fs::rename(&self.path, &self.name)?;
            holdfast_os::sync_folder(self.name.parent().unwrap_or(Path::new(".")))
        };
        published().map_err(|error| BackupError::io(&self.name, "put in place", error))?;
        self.published = true;
        Ok(self.name.clone())
    }
}

impl Drop for Unpublished {
    fn drop(&mut self) {
        if !self.published {
            drop(fs::remove_file(&self.path));
        }
    }
}

/// The extension of incomplete files.
const INCOMPLETE: &str = "new";
