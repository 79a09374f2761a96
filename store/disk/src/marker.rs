//! The file `FORMAT` in each folder: one line, `holdfast KIND VERSION`.
//!
//! A folder without it is accepted only if it is empty.

use std::{fs, path::Path};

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
    match fs::read_to_string(&path) {
        Ok(line) => check(dir, &path, kind, &line),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let foreign = fs::read_dir(dir)
                .map_err(|error| OpenError::io(dir, "read", error))?
                .flatten()
                .any(|entry| entry.file_name() != TEMPORARY);
            if foreign {
                return Err(OpenError::Foreign {
                    path: dir.to_owned(),
                    expected: kind.title(),
                });
            }
            let line = format!("holdfast {} {VERSION}", kind.name());
            write_line(dir, FILE, &line).map_err(|error| OpenError::io(&path, "written", error))
        }
        Err(error) => Err(OpenError::io(&path, "read", error)),
    }
}

const TEMPORARY: &str = "FORMAT.new";

/// Replaces a file of one line, atomically and durably.
pub(crate) fn write_line(dir: &Path, name: &str, line: &str) -> std::io::Result<()> {
    holdfast_os::replace_file(dir.join(name), format!("{line}\n").as_bytes(), 0o666)
}

fn check(dir: &Path, path: &Path, kind: Kind, line: &str) -> Result<(), OpenError> {
    let mut words = line.split_whitespace();
    let ours = words.next() == Some("holdfast") && words.next() == Some(kind.name());
    let version = words.next().and_then(|word| word.parse::<u32>().ok());
    match version {
        Some(found) if ours && found > VERSION => Err(OpenError::Newer {
            path: path.to_owned(),
            found,
            supported: VERSION,
        }),
        Some(_) if ours => Ok(()),
        _ => Err(OpenError::Foreign {
            path: dir.to_owned(),
            expected: kind.title(),
        }),
    }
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
