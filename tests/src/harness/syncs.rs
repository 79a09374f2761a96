//! Slow and hanging disks: delays `fsync` and `fdatasync` of any program, also of a statically linked one.

use std::{
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use super::cluster::succeed;

/// The sync delays of the nodes of a cluster. A change applies at once, also to syncs that wait.
pub struct Syncs {
    folder: PathBuf,
}

impl Syncs {
    /// Compiles the launcher into a new folder below `parent`.
    pub fn create(parent: &Path) -> anyhow::Result<Self> {
        let folder = parent.join("syncs");
        fs::create_dir(&folder)?;
        fs::write(folder.join("launcher.c"), include_str!("syncs/launcher.c"))?;
        let arguments = ["-pthread", "-o", "launcher", "launcher.c"];
        succeed(Command::new("cc").current_dir(&folder).args(arguments))?;
        Ok(Self { folder })
    }

    /// A command that runs `program` with the delay of `node`. The program keeps the id of the started process.
    pub fn command(&self, node: usize, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(self.folder.join("launcher"));
        command.arg(self.delay_file(node)).arg(program);
        command
    }

    /// Adds `delay` to each sync of a node.
    pub fn delay(&self, node: usize, delay: Duration) -> anyhow::Result<()> {
        // An empty file would release the syncs that wait.
        let next = self.delay_file(node).with_extension("next");
        fs::write(&next, delay.as_millis().to_string())?;
        Ok(fs::rename(next, self.delay_file(node))?)
    }

    /// No sync of the node returns.
    pub fn hang(&self, node: usize) -> anyhow::Result<()> {
        self.delay(node, Duration::from_secs(u32::MAX.into()))
    }

    /// Ends the delay of a node.
    pub fn heal(&self, node: usize) -> anyhow::Result<()> {
        self.delay(node, Duration::ZERO)
    }

    fn delay_file(&self, node: usize) -> PathBuf {
        self.folder.join(node.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::{Folder, Process};

    #[test]
    fn only_the_syncs_of_one_node_hang_until_it_is_healed() {
        let folder = Folder::new().unwrap();
        let (syncs, log) = (Syncs::create(folder.path()).unwrap(), folder.join("log"));
        let sync = |node| Process::spawn(syncs.command(node, "sync").arg(&log), &log).unwrap();
        syncs.hang(0).unwrap();
        let mut hanging = sync(0);
        assert!(sync(1).wait(Duration::from_secs(30)).unwrap().success());
        hanging.wait(Duration::from_millis(300)).unwrap_err();
        syncs.heal(0).unwrap();
        assert!(hanging.wait(Duration::from_secs(30)).unwrap().success());
    }
}
