//! The disk of a machine: a small file system in memory.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    process::Command,
};

/// Dropping it unmounts it.
pub(super) struct Disk(PathBuf);

impl Disk {
    pub(super) fn mount(path: PathBuf) -> Self {
        fs::create_dir(&path).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=128m", "holdfast-test"]);
        let mounted = mount.arg(&path).status().unwrap();
        assert!(mounted.success(), "mounting a disk needs root");
        Self(path)
    }

    /// Takes all space that is free now, as another program would.
    pub(super) fn fill(&self) {
        let mut options = File::options();
        let filler = options.create(true).append(true).open(self.0.join(FILLER));
        let error = io::copy(&mut io::repeat(0), &mut filler.unwrap()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
    }

    pub(super) fn is_filled(&self) -> bool {
        self.0.join(FILLER).exists()
    }

    pub(super) fn free(&self) {
        fs::remove_file(self.0.join(FILLER)).unwrap();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Lazy, because a child process of another test may still have a file open.
        drop(Command::new("umount").arg("-l").arg(&self.0).status());
    }
}

/// The files at any depth, in order and relative to the folder. None if the folder is missing.
pub(super) fn files_in(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            files.extend(files_in(&entry.path()).iter().map(|it| name.join(it)));
        } else if entry.path().is_file() {
            files.push(name);
        }
    }
    files.sort();
    files
}

/// Replaces `to`.
pub(super) fn copy_folder(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).unwrap();
    }
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.unwrap().success());
}

const FILLER: &str = "filler";
