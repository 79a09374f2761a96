//! The default name of an instance.

use std::{env, path::Path};

use crate::Client;

/// Returns the default name of this instance: `NODE/PROGRAM`, or `HOST/PROGRAM` without a node
/// name.
///
/// The name is stable across restarts. If several processes of a program run on one host, name them
/// explicitly.
pub fn default_instance(node: Option<&str>) -> String {
    let host = match node {
        Some(node) => node.to_owned(),
        None => holdfast_os::host_name(),
    };
    format!("{host}/{}", program())
}

impl Client {
    /// [`default_instance`], with the name of an embedded replica instead of the host's.
    pub(crate) fn default_instance(&self, node: Option<&str>) -> String {
        default_instance(node.or(self.replica_name()))
    }
}

/// The name of the current executable.
pub(super) fn program() -> String {
    let path = env::current_exe().ok();
    let path = path.or_else(|| env::args_os().next().map(Into::into));
    let name = path.as_deref().and_then(Path::file_stem);
    name.map_or_else(
        || "unknown".to_owned(),
        |name| name.to_string_lossy().into_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_instance_is_host_and_program() {
        let named = default_instance(Some("db7"));
        assert!(named.starts_with("db7/") && named.len() > 4, "{named}");
        let found = default_instance(None);
        assert_eq!(found, default_instance(None));
        assert!(
            !found.starts_with('/') && !found.starts_with("unknown/"),
            "{found}"
        );
    }
}
