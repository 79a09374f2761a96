//! Folders that other users must reach, or must not. Below `ProgramData`, they would otherwise let every user create files.

use std::{io, path::Path};

use crate::guarded_fs;

/// Creates the missing folders above a path, which all users can read.
pub fn create_public_parents(path: &Path) -> io::Result<()> {
    guarded_fs::create_dir_all(path.parent().unwrap_or(Path::new("")), 0o755)
}

/// Creates a private folder. Those above it are public, because they may also contain files for other users.
pub fn create_private_folder(folder: &Path) -> io::Result<()> {
    create_public_parents(folder)?;
    guarded_fs::create_dir_all(folder, 0o700)
}
