//! What `kvd run` tells root on its machine: whether the node serves, and a short-lived context.
//!
//! The node sends one [`Answer`] as JSON to each connection, and reads nothing. Its socket has an abstract name, so it
//! leaves no file in the node's folder. Any user can take such a name, so both sides check who is at the other end.

use std::{fs::Metadata, io, os::unix::fs::MetadataExt as _, path::Path, time::Duration};

use holdfast_os::local_socket;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::Context;

/// What a node sends.
#[derive(Deserialize, Serialize)]
pub struct Answer {
    /// The node's name.
    pub node: String,
    /// Why it does not serve in its role yet, if so.
    pub waiting: Option<String>,
    /// The identity of root, or why there is none.
    pub root: Result<RootIdentity, String>,
}

/// The fields of a [`Context`].
#[derive(Deserialize, Serialize)]
#[allow(missing_docs, reason = "see `Context`")]
pub struct RootIdentity {
    pub cluster: String,
    pub endpoints: Vec<String>,
    pub ca: String,
    pub cert: String,
    pub key: String,
}

impl From<RootIdentity> for Context {
    fn from(root: RootIdentity) -> Self {
        Self {
            cluster: root.cluster,
            endpoints: root.endpoints,
            ca: root.ca.into(),
            cert: root.cert.into(),
            key: root.key.into(),
            ..Self::default()
        }
    }
}

/// Asks the node that runs in this folder. Blocks.
pub fn ask(dir: &Path) -> io::Result<Answer> {
    let (folder, mut text) = (dir.metadata()?, Zeroizing::new(Vec::new()));
    local_socket::read_from(&socket_name(&folder), folder.uid(), TIMEOUT, &mut text)?;
    // The parser's message could quote the key.
    serde_json::from_slice(&text).map_err(|_| io::Error::other("its answer cannot be read"))
}

/// The abstract name of the socket of the node in this folder, by whichever path it is reached.
pub fn socket_name(folder: &Metadata) -> String {
    format!("holdfast-node-{}-{}", folder.dev(), folder.ino())
}

const TIMEOUT: Duration = Duration::from_secs(15);
