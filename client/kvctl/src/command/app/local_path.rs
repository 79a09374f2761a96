//! A path of this machine as the path of an app.

use std::path::Path;

use crate::error::CommandError;

/// Without links, which the agent would not follow, and in the spelling that the disk has.
#[cfg(windows)]
pub(super) fn real_path(_root: &Path, path: &Path) -> Result<String, CommandError> {
    use holdfast_app::{Scope, windows_path};
    let refused =
        |why: String| CommandError::usage(format!("{} {why}; nothing was stored", path.display()));
    if let Some(key) = windows_path::of_registry_key(&path.to_string_lossy()).transpose()? {
        let on_machine = Scope::of_path(Path::new("/"), &key)
            .on_disk(&key)
            .display()
            .to_string();
        let opened = holdfast_os::registry::Key::open(on_machine.trim_start_matches(r"HKLM:\"));
        return opened
            .map(|_| key)
            .map_err(|error| refused(format!("is no registry key that can be read: {error}")));
    }
    let real = holdfast_os::real_path(path)
        .map_err(|error| refused(format!("cannot be read: {error}")))?;
    if real.to_str().is_some_and(|it| !it.starts_with('\\')) {
        Ok(windows_path::stored(&real))
    } else {
        Err(refused("is not on a drive of this machine".to_owned()))
    }
}

/// Without links, which the agent would not follow.
#[cfg(not(windows))]
pub(super) fn real_path(root: &Path, path: &Path) -> Result<String, CommandError> {
    let refused =
        |why: String| CommandError::usage(format!("{} {why}; nothing was stored", path.display()));
    let absolute = std::path::absolute(path)?;
    let on_disk = root.join(absolute.trim_prefix("/"));
    let real = on_disk
        .canonicalize()
        .map_err(|error| refused(format!("cannot be read: {error}")))?;
    let below = real
        .strip_prefix(root)
        .map_err(|_| refused("is a link that leaves --root".to_owned()))?;
    let text = below
        .to_str()
        .ok_or_else(|| refused("is not UTF-8".to_owned()))?;
    Ok(format!("/{text}"))
}
