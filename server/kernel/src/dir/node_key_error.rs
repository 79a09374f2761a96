//! Why a node key does not open. Each error names the secrets that would open it.

use std::{
    io,
    path::{Path, PathBuf},
};

use holdfast_seal::{NodeKeyError, Protector, SetId};

use super::DirError;

/// Why the node key cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeKeyFileError {
    /// The file of the node key cannot be read or written.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The node key cannot be opened.
    #[error("{path}: {source}", path = path.display())]
    Key {
        /// The file of the node key.
        path: PathBuf,
        /// The reason why the key cannot be opened.
        source: NodeKeyError,
    },
    /// The passphrase or credential is missing.
    #[error(
        "the node key has the protector {protector}, which needs a secret, and none was given for it; {how}",
        how = how_to_unlock(*protector)
    )]
    Locked {
        /// The protector of the node key.
        protector: Protector,
    },
    /// The passphrase does not open the node key, and neither does the previous one.
    #[error(
        "{} {path}; nothing was changed. Only the passphrase of its last complete start opens it. To change the passphrase, \
         give the present one in HOLDFAST_PREVIOUS_PASSPHRASE (a program calls `Embedded::previous_passphrase`). If it is \
         lost, move the folder away, and replace the node or restore a backup",
        if *has_previous { "neither the passphrase nor the previous passphrase opens" } else { "the passphrase does not open" },
        path = path.display()
    )]
    WrongPassphrase {
        /// The file of the node key.
        path: PathBuf,
        /// Whether a previous passphrase was given too.
        has_previous: bool,
    },
    /// Neither the cluster secret nor the recovery secret opens the node key.
    #[error(
        "{}; nothing was changed. It opens with the recovery secret that opened the cluster's new backups when this folder \
         last ran{}. Unless the folder is a copy, the cluster secret of its last complete start opens it too{}. If the cluster \
         has recovery shares instead, give it a recovery secret before you change its cluster secret",
        not_opened(path, *has_cluster_secret, keys),
        keys.needed(),
        keys.given()
    )]
    NoFittingSecret {
        /// The file of the node key.
        path: PathBuf,
        /// Whether a cluster secret was given.
        has_cluster_secret: bool,
        /// The recovery key that opens the file, and the given one.
        keys: RecoveryKeys,
    },
    /// The folder is a copy from another cluster, and the secrets of that cluster protect its node key.
    // With the original's cluster secret, the folder would count as the original, and its recovery would stop that cluster.
    #[error(
        "{path} is a copy from another cluster, and its keys are encrypted; no other node was contacted. Give it the \
         recovery secret of the original{}, and recover it{}",
        keys.needed(),
        keys.given(),
        path = path.display()
    )]
    LockedCopy {
        /// The folder of the node.
        path: PathBuf,
        /// The recovery key that opens the folder, and the given one.
        keys: RecoveryKeys,
    },
    /// A new node key is to be protected by the cluster secret and the recovery secret, and one of them is missing.
    #[error("the new node key needs both the cluster secret and the recovery secret; give both")]
    NeedsBothSecrets,
    /// The two entries of a new passphrase differ.
    #[error("the two passphrases differ; no node key was written, start the node again")]
    Mistyped,
    /// The source of the passphrase or credential cannot be read.
    #[error("{what} cannot be read: {source}")]
    Source {
        /// The source that cannot be read.
        what: String,
        /// The error of the read.
        source: io::Error,
    },
}

/// A start may have got another recovery secret for years, so "the one of the last start" could name the wrong one.
#[derive(Debug)]
pub struct RecoveryKeys {
    /// The key that opens the folder.
    pub(super) needed: Option<SetId>,
    /// The key of the recovery secret that was given.
    pub(super) given: Option<SetId>,
}

impl RecoveryKeys {
    fn needed(&self) -> String {
        (self.needed.map(|set| format!(" (set {set})"))).unwrap_or_default()
    }

    fn given(&self) -> String {
        let explain = |set| {
            format!(
                ". The given recovery secret has another key (set {set}); a start alone does not replace the recovery key, so \
                 look for an earlier secret"
            )
        };
        self.given.map(explain).unwrap_or_default()
    }
}

fn not_opened(path: &Path, has_cluster_secret: bool, keys: &RecoveryKeys) -> String {
    let given = match (has_cluster_secret, keys.given) {
        (true, Some(_)) => "neither the cluster secret nor the recovery secret opens",
        (true, None) => "the cluster secret does not open",
        (false, _) => "the recovery secret does not open",
    };
    format!("{given} {}", path.display())
}

fn how_to_unlock(protector: Protector) -> &'static str {
    match protector {
        Protector::Passphrase => {
            "only its passphrase opens it; run `kvd` at a terminal, or give --passphrase-fd N, or set HOLDFAST_PASSPHRASE \
             (a program calls `Embedded::passphrase`)"
        }
        Protector::SystemdCredential => {
            "let systemd start the node with LoadCredentialEncrypted=holdfast-node-key:FILE, and other commands with \
             `systemd-run --pty -p LoadCredentialEncrypted=holdfast-node-key kvd …`"
        }
        _ => {
            "give the cluster secret or the recovery secret, for `kvd` with --cluster-secret-file or \
             --recovery-secret-file; `kvd run` then also needs --members"
        }
    }
}
