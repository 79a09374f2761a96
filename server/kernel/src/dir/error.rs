//! Why a folder cannot be used. Each error names the folder or file and says what to do.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::{Maker, NodeKeyFileError};
use crate::{
    dir::configuration::ConfigurationError,
    identity::{AuthorityError, tls::TlsError},
};

/// Why a folder cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DirError {
    /// The operating system refused an operation on a file.
    #[error("{what} {path}{}", if_denied(source))]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The file on which the operation failed.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// Another process or embedded replica uses the folder.
    #[error("{path} is in use by another kvd or embedded replica{}; stop that one first", process(*.pid))]
    InUse {
        /// The folder that is in use.
        path: PathBuf,
        /// The id of the process that uses the folder, if known.
        pid: Option<u32>,
    },
    /// The folder has other content than a node.
    #[error(
        "{path} is not a node's folder: it contains {}; nothing was changed; give an empty or new folder",
        names.join(", ")
    )]
    Foreign {
        /// The folder with the other content.
        path: PathBuf,
        /// The names of a few files in the folder.
        names: Vec<String>,
    },
    /// There is no node in the folder.
    #[error(
        "there is no node in {path}; create one with `kvd init --dir` or `kvd join --dir` (a program calls `Embedded::start` or `Embedded::restore`)"
    )]
    Missing {
        /// The folder without a node.
        path: PathBuf,
    },
    /// The folder already has a node.
    #[error(
        "{path} already contains node {name} of cluster {cluster}; start it with `kvd run --dir` \
         (a program calls `Embedded::start`), or give another folder"
    )]
    Occupied {
        /// The folder that has a node.
        path: PathBuf,
        /// The name of the node in the folder.
        name: String,
        /// The name of that node's cluster.
        cluster: String,
    },
    /// The command that creates the folder was interrupted.
    #[error(
        "`kvd {maker}` was interrupted in {path}; run that command again to finish \
         (a program calls `Embedded::{}`), or delete the folder and start over",
        if *maker == Maker::Restore { "restore" } else { "start" }
    )]
    Unfinished {
        /// The incomplete folder.
        path: PathBuf,
        /// The command that did not finish.
        maker: Maker,
    },
    /// `node.toml` is damaged or was written by another version.
    #[error("{path} cannot be used")]
    Configuration {
        /// The path of `node.toml`.
        path: PathBuf,
        /// The problem with the file.
        #[source]
        source: ConfigurationError,
    },
    /// The data belongs to another node.
    #[error(
        "the data in {path} belongs to node {found}, not to node {expected}; \
restore the folder of this node"
    )]
    ForeignData {
        /// The data folder.
        path: PathBuf,
        /// The node to which the data belongs.
        found: String,
        /// The node whose folder was opened.
        expected: String,
    },
    /// The node is fenced and must not start again.
    #[error(
        "the node in {path} is fenced and cannot start again: {why} (a program calls `Embedded::replace`)"
    )]
    Fenced {
        /// The data folder.
        path: PathBuf,
        /// Why the node is fenced, and what to do.
        why: String,
    },
    /// The node's data is missing.
    #[error(
        "the data of node {name} is missing in {path}; the node must not start again with id {id}, because it \
         could vote twice in one term. Mount its disk, or else {REPAIR}"
    )]
    LostData {
        /// The data folder.
        path: PathBuf,
        /// The node's name.
        name: String,
        /// The node's id.
        id: u64,
    },
    /// A file is damaged or missing, and cannot be rebuilt.
    #[error("{path} is damaged ({why}); {REPAIR}")]
    Damaged {
        /// The file or folder.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The folder proves that the node has lost acknowledged writes, and no other member can send them.
    #[error(
        "{path} has lost acknowledged writes, and no other member has them; keep the folder. To go on with what is left, run \
         `kvd recover` (a program calls `Embedded::recover`). If a backup is newer, restore it with `kvd restore` (a program \
         calls `Embedded::restore`)"
    )]
    LostWrites {
        /// The data folder.
        path: PathBuf,
    },
    /// A key or certificate cannot be used.
    #[error("the keys and certificates in {path} cannot be used")]
    Authority {
        /// The folder of keys.
        path: PathBuf,
        /// The problem with the key or certificate.
        #[source]
        source: AuthorityError,
    },
    /// The node key, which opens the other keys, cannot be opened.
    #[error(transparent)]
    NodeKey(Box<NodeKeyFileError>),
    /// A certificate cannot be used for TLS.
    #[error("the keys and certificates in {path} cannot be used")]
    Tls {
        /// The folder of keys.
        path: PathBuf,
        /// The error from the TLS setup.
        #[source]
        source: TlsError,
    },
    /// The folder has no node, and lies inside the folder of another node.
    #[error(
        "{path} is inside {outer}, which is the folder of a node; no node was created; to start that node, \
         give its folder, and for a new node give a folder outside it"
    )]
    Nested {
        /// The inner folder, which has no node.
        path: PathBuf,
        /// The folder of the other node.
        outer: PathBuf,
    },
    /// The folder has no node, but a folder in it has one.
    #[error(
        "{path} is not a node's folder, but {inner} is; nothing was changed; to start that node, give its folder, \
         and for a new node give an empty or new folder"
    )]
    Above {
        /// The outer folder, which has no node.
        path: PathBuf,
        /// The folder of the node.
        inner: PathBuf,
    },
}

impl DirError {
    pub(super) fn damaged(path: &Path, why: impl ToString) -> Self {
        Self::Damaged {
            path: path.to_owned(),
            why: why.to_string(),
        }
    }

    /// Whether the error proves that the folder is damaged. A wrong secret, a wrong clock or a full disk does not.
    #[doc(hidden)]
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Damaged { .. } | Self::LostData { .. } | Self::LostWrites { .. }
        )
    }
}

impl From<NodeKeyFileError> for DirError {
    fn from(error: NodeKeyFileError) -> Self {
        match error {
            NodeKeyFileError::Dir(error) => error,
            other => Self::NodeKey(Box::new(other)),
        }
    }
}

fn if_denied(error: &io::Error) -> &'static str {
    match error.raw_os_error().map(|_| error.kind()) {
        Some(io::ErrorKind::PermissionDenied) => {
            "; run kvd as root or as the owner of the node's folder, and give that owner the node's files with `chown`"
        }
        _ => "",
    }
}

fn process(pid: Option<u32>) -> String {
    pid.map(|pid| format!(" (process {pid})"))
        .unwrap_or_default()
}

const REPAIR: &str = "keep the folder. If another member is intact, run `kvctl member remove`, and `kvd join` with a new \
    folder (a program calls `Embedded::replace`). If no member is intact, restore a backup on one of them, such as a file in the \
    subfolder `backups`, with `kvd restore` (a program calls `Embedded::restore`)";
