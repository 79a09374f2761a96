//! What happens to virtual machines: pauses, snapshots of their disks, and busy neighbours.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use rustix::process::Signal;

use super::{Folder, Process, cluster::succeed, process::is_stopped, wait};

/// A node's folder at one instant.
pub struct VmSnapshot {
    original: PathBuf,
    folder: Folder,
}

impl VmSnapshot {
    /// Copies `dir` while `process` is paused.
    pub async fn take(process: &mut Process, dir: &Path) -> anyhow::Result<Self> {
        let folder = Folder::new()?;
        process.signal(Signal::STOP);
        wait::until_true("the pause", TIMEOUT, || is_stopped(process.pid())).await?;
        copy(dir, &folder.join("copy"))?;
        process.signal(Signal::CONT);
        Ok(Self {
            original: dir.to_owned(),
            folder,
        })
    }

    /// Puts the copy back. The process must have ended.
    pub fn revert(&self) -> anyhow::Result<()> {
        fs::remove_dir_all(&self.original)?;
        copy(&self.folder.join("copy"), &self.original)
    }
}

/// Stops a process for `length`.
pub async fn pause(process: &mut Process, length: Duration) {
    process.signal(Signal::STOP);
    tokio::time::sleep(length).await;
    process.signal(Signal::CONT);
}

/// Eight processes for each core, which compute until they are dropped.
pub fn busy_processes() -> anyhow::Result<Vec<Process>> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "while :; do :; done"]);
    (0..8 * std::thread::available_parallelism()?.get())
        .map(|_| Process::spawn(&mut command, Path::new("/dev/null")))
        .collect()
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    succeed(Command::new("cp").arg("-a").arg(from).arg(to)).map(drop)
}

const TIMEOUT: Duration = Duration::from_secs(30);
