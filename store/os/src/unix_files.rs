//! Creating and renaming files on Unix systems.

use std::{
    fs::{DirBuilder, File, OpenOptions},
    io,
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::Path,
};

/// Options that write, and give a new file this mode less the umask.
pub fn write_options(mode: u32) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(mode);
    options
}

/// Creates a file with this mode less the umask. Fails if it exists.
pub fn create_file(path: impl AsRef<Path>, mode: u32) -> io::Result<File> {
    write_options(mode).create_new(true).open(path)
}

pub(crate) fn create_folder(path: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().mode(mode).create(path)
}

pub(crate) fn open_to_sync(folder: &Path) -> io::Result<File> {
    File::open(folder)
}

pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::rename(from, to)
}
