//! Whether dpkg or rpm runs, and when it last did. Its database and its lock tell; the files that its scripts write do not.

use std::{
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use holdfast_plan::set::Packages;

/// The package manager of a machine at one moment.
pub(crate) struct PackageManager {
    pub(crate) is_running: bool,
    /// When it last wrote its database, which it does at the end of each run.
    ended_at: Option<SystemTime>,
}

impl PackageManager {
    /// `root` is the folder that stands for `/`.
    pub(crate) fn below(root: &Path) -> Self {
        let is_running = LOCKS.iter().any(|lock| is_held(&root.join(lock)));
        let modified = |database| root.join(database).metadata().ok()?.modified().ok();
        Self {
            is_running,
            ended_at: DATABASES.iter().filter_map(modified).max(),
        }
    }

    pub(super) fn state(&self) -> Packages {
        let ended_at = self
            .ended_at
            .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        match ended_at {
            _ if self.is_running => Packages::Running,
            Some(time) => Packages::Idle(time.as_nanos() as u64),
            None => Packages::None,
        }
    }

    /// Whether its last run has ended after a file was changed. Of a deleted file, that is not known.
    pub(super) fn has_ended_after(&self, file: &Path) -> bool {
        self.ended_at
            .is_some_and(|end| changed_at(file).is_none_or(|change| change <= end))
    }
}

/// When the content, the owner or the mode was last changed. Unlike the time of modification, no program can set it.
#[cfg(unix)]
pub(super) fn changed_at(file: &Path) -> Option<SystemTime> {
    use std::os::unix::fs::MetadataExt as _;
    let metadata = file.symlink_metadata().ok()?;
    let time = std::time::Duration::new(
        metadata.ctime().try_into().ok()?,
        metadata.ctime_nsec().try_into().ok()?,
    );
    Some(UNIX_EPOCH + time)
}

#[cfg(windows)]
pub(super) fn changed_at(file: &Path) -> Option<SystemTime> {
    file.symlink_metadata().ok()?.modified().ok()
}

/// apt holds the lock of dpkg, too, while it asks and downloads. It changes no files then.
#[cfg(unix)]
fn is_held(lock: &Path) -> bool {
    use rustix::process::{Flock, FlockType, fcntl_getlk};
    let asked = Flock::from(FlockType::WriteLock);
    let held = std::fs::File::open(lock)
        .ok()
        .and_then(|file| fcntl_getlk(file, &asked).ok()?);
    let name = |held: Flock| {
        std::fs::read_to_string(format!("/proc/{}/comm", held.pid?.as_raw_nonzero())).ok()
    };
    let only_waits = |name: String| name.starts_with("apt") || name.starts_with("unattended");
    held.is_some_and(|held| !name(held).is_some_and(only_waits))
}

#[cfg(windows)]
fn is_held(_: &Path) -> bool {
    false
}

const LOCKS: [&str; 3] = [
    "var/lib/dpkg/lock",
    "var/lib/rpm/.rpm.lock",
    "usr/lib/sysimage/rpm/.rpm.lock",
];
const DATABASES: [&str; 5] = [
    "var/lib/dpkg/status",
    "var/lib/rpm/rpmdb.sqlite",
    "var/lib/rpm/Packages",
    "usr/lib/sysimage/rpm/rpmdb.sqlite",
    "usr/lib/sysimage/rpm/Packages.db",
];
