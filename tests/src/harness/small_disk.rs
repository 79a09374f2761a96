//! A small file system, to fill it up.

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// A file system in memory. It is unmounted when dropped.
pub struct SmallDisk {
    folder: tempfile::TempDir,
}

impl SmallDisk {
    /// Needs root.
    pub fn mount(mebibytes: u32) -> Self {
        let folder = tempfile::tempdir().expect("a folder to mount it at");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o"])
            .arg(format!("size={mebibytes}m"))
            .arg("holdfast-test")
            .arg(folder.path())
            .stderr(Stdio::null())
            .status();
        assert!(
            mounted.expect("mount runs").success(),
            "mounting a disk needs root"
        );
        Self { folder }
    }

    /// Where it is mounted.
    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Fills it until only `free` bytes are left. Delete the returned file to have the space again.
    pub fn fill(&self, free: u64) -> anyhow::Result<PathBuf> {
        let path = self.path().join("filler");
        let mut file = File::create(&path)?;
        while self.free()? > free {
            file.write_all(&[1; 64 * 1024])?;
        }
        Ok(path)
    }

    fn free(&self) -> anyhow::Result<u64> {
        let disk = rustix::fs::statvfs(self.path())?;
        Ok(disk.f_bavail * disk.f_frsize)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(fs::remove_file(self.path().join("filler")));
        // Lazily: a child that another test is just starting may still share a file of it.
        drop(Command::new("umount").arg("-l").arg(self.path()).status());
    }
}
