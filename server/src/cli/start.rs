//! The steps that `--start` adds to `kvd init` and `kvd join`.
//!
//! Each step first looks at what exists, so a repeated command completes an interrupted one.

pub(super) mod defaults;
pub(super) mod kit;
pub(super) mod unit;

use std::path::{Path, PathBuf};

/// An absolute path without links, as far as it exists.
pub(super) fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let found = path.ancestors().find_map(|existing| {
        let mut real = existing.canonicalize().ok()?;
        real.extend(path.strip_prefix(existing).ok()?);
        Some(real)
    });
    found.unwrap_or(path)
}
