//! Keeps a new node's folder out of the folder of another node.
//!
//! Whoever names such a folder most likely means the node above it. An empty cluster in its place would hide that mistake.

use std::path::Path;

use super::{CONFIGURATION, DirError, TLS, create::UNFINISHED};

/// Fails if `path` has no node yet, and a folder above it has one. `path` need not exist.
pub fn refuse_nested(path: &Path) -> Result<(), DirError> {
    if path.join(CONFIGURATION).is_file() {
        return Ok(());
    }
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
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

/// Also an unfinished one. Other programs may have a `node.toml` too.
fn has_node(folder: &Path) -> bool {
    let has_file = |name: &str| folder.join(name).is_file();
    (has_file(CONFIGURATION) || has_file(UNFINISHED)) && folder.join(TLS).is_dir()
}
