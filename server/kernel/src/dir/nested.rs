//! Keeps a new node's folder out of the folder of another node.
//!
//! Whoever names such a folder most likely means the node above it. An empty cluster in its place would hide that mistake.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::{CONFIGURATION, DirError, TLS, create::UNFINISHED, files};

/// Fails if `path` has no node yet, and a folder above it has one. `path` need not exist.
pub fn refuse_nested(path: &Path) -> Result<(), DirError> {
    if path.join(CONFIGURATION).is_file() {
        return Ok(());
    }
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut missing = absolute.ancestors().take_while(|it| !it.exists());
    // Once its missing folders are created, such a path leads to a place that no check has seen, even to a node.
    if missing.any(|it| it.ends_with("..")) {
        let why = "it has `..` after a folder that is not there; give the path without `..`";
        return Err(files::failed("could not use", path)(io::Error::other(why)));
    }
    let existing = absolute.ancestors().find_map(|it| it.canonicalize().ok());
    let own = absolute.canonicalize().ok();
    let folders = existing.iter().flat_map(|it| it.ancestors());
    let mut above = folders.filter(|folder| own.as_deref() != Some(*folder));
    match above.find(|folder| has_node(folder)) {
        Some(outer) => Err(DirError::Nested {
            path: path.to_owned(),
            outer: outer.to_owned(),
        }),
        None => Ok(()),
    }
}

/// The first folder directly in `path` that has a node.
pub(super) fn node_inside(path: &Path) -> Option<PathBuf> {
    let entries = fs::read_dir(path).ok()?.flatten();
    entries.map(|it| it.path()).filter(|it| has_node(it)).min()
}

/// Also an unfinished one. Other programs may have a `node.toml` too.
fn has_node(folder: &Path) -> bool {
    let has_file = |name: &str| folder.join(name).is_file();
    (has_file(CONFIGURATION) || has_file(UNFINISHED)) && folder.join(TLS).is_dir()
}
