//! The context to use without `--context`.

use std::path::{Path, PathBuf};

use holdfast_client::{Context, ContextError};

/// The SDK's default, or else the context that `kvd init` wrote for the service on this machine. Only root and the
/// service's user can see that one. The SDK has no such fallback, so that no service becomes an administrator by accident.
pub(crate) fn path() -> Result<PathBuf, ContextError> {
    match Context::discover_path() {
        Err(ContextError::None { .. }) if Path::new(LOCAL_NODE).is_file() => Ok(LOCAL_NODE.into()),
        found => found,
    }
}

const LOCAL_NODE: &str = "/var/lib/holdfast/context/admin.toml";
