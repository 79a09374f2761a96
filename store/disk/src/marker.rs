//! The file `FORMAT` in each folder: one line, `holdfast KIND VERSION`.
//!
//! If it is missing or damaged, it is written again, unless the folder has files of another kind.

use std::{fs, io, path::Path};

use crate::error::OpenError;

/// The kind of a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Log,
    Snapshots,
    History,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Snapshots => "archive",
            Self::History => "past",
        }
    }

    /// Whether a folder of this kind can have an entry of this name.
    fn has(self, name: &str) -> bool {
        let is_own = match self {
            Self::Log => name.ends_with(".wal") || name == "LOCK",
            Self::Snapshots => name.ends_with(".archive") || name.ends_with(".damaged"),
            Self::History => name.starts_with("rows-") || name == "CONDITION",
        };
        is_own || name == FILE || name.ends_with(".new")
    }

    fn title(self) -> &'static str {
        match self {
            Self::Log => "a raft log",
            Self::Snapshots => "snapshots",
            Self::History => "a version history",
        }
    }
}

/// The newest format, of every kind.
pub(crate) const VERSION: u32 = 1;
const FILE: &str = "FORMAT";

/// Creates `dir` with its marker, or checks the marker of an existing folder.
pub(crate) fn ensure(dir: &Path, kind: Kind) -> Result<(), OpenError> {
    fs::create_dir_all(dir).map_err(|error| OpenError::io(dir, "created", error))?;
    let path = dir.join(FILE);
    let line = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(|error| OpenError::io(&path, "read", error))?,
    };
    let foreign = || OpenError::Foreign {
        path: dir.to_owned(),
        expected: kind.title(),
    };
    match parse(&String::from_utf8_lossy(&line)) {
        Some((name, _)) if name != kind.name() => Err(foreign()),
        Some((_, found)) if found > VERSION => Err(OpenError::Newer {
            path,
            found,
            supported: VERSION,
        }),
        Some(_) => Ok(()),
        None => {
            let entries = fs::read_dir(dir).map_err(|error| OpenError::io(dir, "read", error))?;
            let mut names = entries.flatten().map(|entry| entry.file_name());
            if !names.all(|name| kind.has(&name.to_string_lossy())) {
                return Err(foreign());
            }
            let line = format!("holdfast {} {VERSION}", kind.name());
            let reserve = crate::reserve(dir.parent().unwrap_or(dir));
            let written = reserve.spend(|| write_line(dir, FILE, &line));
            written.map_err(|error| OpenError::io(&path, "written", error))
        }
    }
}

/// Replaces a file of one line, atomically and durably.
pub(crate) fn write_line(dir: &Path, name: &str, line: &str) -> io::Result<()> {
    holdfast_os::replace_file(dir.join(name), format!("{line}\n").as_bytes(), 0o666)
}

/// The kind and the format in a marker.
fn parse(line: &str) -> Option<(&str, u32)> {
    let mut words = line.strip_prefix("holdfast ")?.split_whitespace();
    Some((words.next()?, words.next()?.parse().ok()?))
}

/// Locks `dir` against other processes until the lock is dropped.
pub(crate) fn lock(dir: &Path) -> Result<Lock, OpenError> {
    let path = dir.join(FILE);
    let file = fs::File::open(&path).map_err(|error| OpenError::io(&path, "opened", error))?;
    match file.try_lock() {
        Ok(()) => Ok(Lock(file)),
        Err(fs::TryLockError::WouldBlock) => Err(OpenError::InUse {
            path: dir.to_owned(),
        }),
        Err(fs::TryLockError::Error(error)) => Err(OpenError::io(&path, "locked", error)),
    }
}

/// A locked folder.
pub(crate) struct Lock(fs::File);

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing the file is not enough: a child process that is being started may still share it.
        drop(self.0.unlock());
    }
}
