//! The context to use without `--context`.

use std::path::{Path, PathBuf};

use holdfast_client::{Context, ContextError};

use crate::error::CommandError;

/// Where a context comes from.
#[derive(Clone)]
pub(crate) enum Source {
    File(PathBuf),
    /// The node that runs in this folder gives root an identity.
    Node(PathBuf),
}

impl Source {
    /// The SDK's default, or else the context that `kvd init` wrote for the node on this machine, or else that node.
    /// Only root and the service's user can see its folder. The SDK has no such fallback, so that no service becomes
    /// an administrator by accident.
    pub(crate) fn discover() -> Result<Self, ContextError> {
        let dir = node_dir();
        let file = dir.join("context/admin.toml");
        match Context::discover_path() {
            found if cfg!(windows) => found.map(Self::File),
            Err(ContextError::None { .. }) if file.is_file() => Ok(Self::File(file)),
            Err(ContextError::None { .. }) if has_node(&dir) => Ok(Self::Node(dir)),
            found => found.map(Self::File),
        }
    }

    /// The node on this machine, if the user has no context of their own and the node gives root an identity.
    pub(crate) fn of_root() -> Option<Self> {
        let has_none = matches!(Context::discover_path(), Err(ContextError::None { .. }));
        has_none
            .then(|| Self::Node(node_dir()))
            .filter(|node| node.load().is_ok())
    }

    pub(crate) fn load(&self) -> Result<Context, CommandError> {
        match self {
            Self::File(file) => Ok(Context::load(file)?),
            Self::Node(dir) => ask(dir)?.1.map_err(|why| {
                CommandError::failed(format!(
                    "there is no context, and the node on this machine provides none: {why}"
                ))
            }),
        }
    }

    /// The name of the node, if it provides the identity.
    pub(crate) fn node(&self) -> Result<Option<String>, CommandError> {
        match self {
            Self::File(_) => Ok(None),
            Self::Node(dir) => Ok(Some(ask(dir)?.0)),
        }
    }
}

/// Whether there is no context but one that a node on this machine may yet provide.
pub(crate) fn depends_on_node() -> bool {
    let has_none = matches!(Context::discover_path(), Err(ContextError::None { .. }));
    let dir = node_dir();
    has_none && !cfg!(windows) && (dir != Path::new(NODE_DIR) || dir.is_dir())
}

/// A node that waits for its cluster has an empty folder.
fn has_node(dir: &Path) -> bool {
    dir.join("node.toml").is_file() || (dir.read_dir().is_ok() && ask(dir).is_ok())
}

fn node_dir() -> PathBuf {
    let named = std::env::var_os(NODE_VARIABLE).filter(|dir| !dir.is_empty());
    named.map_or_else(|| NODE_DIR.into(), PathBuf::from)
}

/// The name of the node, and the context for root or why there is none.
fn ask(dir: &Path) -> Result<(String, Result<Context, String>), CommandError> {
    #[cfg(windows)]
    let answer = Err("no node runs on Windows");
    #[cfg(not(windows))]
    let answer = holdfast_client::internal::local_node::ask(dir)
        .map(|it| (it.node, it.root.map(Context::from)));
    answer.map_err(|error| {
        CommandError::unreachable(format!(
            "there is no context, and the node in {} does not answer: {error}; {}, \
             or name a context with --context",
            dir.display(),
            start_advice()
        ))
    })
}

fn start_advice() -> &'static str {
    #[cfg(target_os = "linux")]
    if holdfast_os::systemctl::manages("holdfast.service") {
        return "start it with `systemctl start holdfast`";
    }
    "start it"
}

const NODE_DIR: &str = "/var/lib/holdfast";
/// Names another folder than [`NODE_DIR`].
const NODE_VARIABLE: &str = "HOLDFAST_NODE_DIR";
