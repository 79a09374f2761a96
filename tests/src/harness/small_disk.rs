//! A small file system, to fill it up.

use std::{
    fs::{self, File},
    io::{ErrorKind, Write as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// A file system in memory. It is unmounted when dropped.
pub struct SmallDisk {
    path: PathBuf,
}

impl SmallDisk {
    /// Needs root.
    pub fn mount(mebibytes: u32) -> Self {
        let folder = tempfile::tempdir().expect("a folder to mount it at");
        Self::mount_at(folder.keep(), mebibytes)
    }

    /// Like [`Self::mount`], at a folder that exists only as long as the disk.
    pub fn mount_at(path: PathBuf, mebibytes: u32) -> Self {
        fs::create_dir_all(&path).expect("a folder to mount it at");
        let disk = Self { path };
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o"])
            .arg(format!("size={mebibytes}m,mode=700"))
            .arg("holdfast-test")
            .arg(disk.path())
            .stderr(Stdio::null())
            .status();
        assert!(
            mounted.expect("mount runs").success(),
            "mounting a disk needs root"
        );
        disk
    }

    /// Where it is mounted.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Fills it until only `free` bytes are left. Delete the returned file to have the space again.
    pub fn fill(&self, free: u64) -> anyhow::Result<PathBuf> {
        let path = self.path().join("filler");
        let mut file = File::create(&path)?;
        while self.free()? > free {
            match file.write_all(&[1; 64 * 1024]) {
                Err(error) if error.kind() == ErrorKind::StorageFull => break,
                written => written?,
            }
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
        drop(fs::remove_dir(self.path()));
    }
}
