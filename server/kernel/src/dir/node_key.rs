//! The node key on disk: `keyring/node.key` in the node's folder, mode 0600, under its protector.
//!
//! The file names its protector, which must not be weaker than the one in `node.toml` (`key_protector`). Otherwise the key is
//! not opened, so that a key cannot lose its protection unnoticed.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use holdfast_seal::{
    NodeKey, NodeKeyError, OsRandom, PassphraseCost, Protect, Protector, PublicKey, RecoveryKey,
    SecretBytes, Unlock,
};

use super::{DirError, KeyUnlock, NodeDir, files};

/// What opens the file of a node key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Protection {
    pub(super) protector: Protector,
    /// Only with [`Protector::Secrets`].
    pub(super) recovery_key: Option<PublicKey>,
    /// Whether the file has another cluster secret than this process.
    pub(super) has_other_secret: bool,
}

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
        "the node key has the protector {protector}, which needs a secret, and none was given; {how}",
        how = how_to_unlock(*protector)
    )]
    Locked {
        /// The protector of the node key.
        protector: Protector,
    },
    /// Neither the cluster secret nor the recovery secret opens the node key.
    #[error(
        "neither the cluster secret nor the recovery secret opens {path}; nothing was changed. Pass the recovery \
         secret with which this folder has last run. Unless the folder is a copy, its last cluster secret works too. If the \
         cluster has recovery shares instead, give it a recovery secret before you change its cluster secret",
        path = path.display()
    )]
    NoFittingSecret {
        /// The file of the node key.
        path: PathBuf,
    },
    /// The folder is a copy from another cluster, and the secrets of that cluster protect its node key.
    // With the original's cluster secret, the folder would count as the original, and its recovery would stop that cluster.
    #[error(
        "{path} is a copy from another cluster, and its keys are encrypted; no other node was contacted. Give it the \
         recovery secret of the original, and recover it",
        path = path.display()
    )]
    LockedCopy {
        /// The folder of the node.
        path: PathBuf,
    },
    /// A new node key is to be protected by the cluster secret and the recovery secret, and one of them is missing.
    #[error("the new node key needs both the cluster secret and the recovery secret; give both")]
    NeedsBothSecrets,
    /// The two entries of a new passphrase differ.
    #[error("the two passphrases differ; no node key was created, start the node again")]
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

impl Protection {
    /// Of a file that this process writes.
    pub(super) fn new(protector: Protector, recovery_key: Option<&PublicKey>) -> Self {
        let recovery_key = recovery_key.filter(|_| protector == Protector::Secrets);
        Self {
            protector,
            recovery_key: recovery_key.cloned(),
            has_other_secret: false,
        }
    }

    /// The cluster's verified recovery key is not known yet, so the given one takes its place until the first start.
    pub(super) fn of_new_key(protector: Protector, unlock: &KeyUnlock) -> Self {
        let given = unlock.recovery_key.as_ref();
        Self::new(protector, given.map(RecoveryKey::public))
    }
}

/// Opens the node key of a folder, or creates it if there is none.
pub(super) fn open_or_make(dir: &NodeDir) -> Result<(NodeKey, Protection), NodeKeyFileError> {
    if let Some(opened) = open_file(dir)? {
        return Ok(opened);
    }
    if dir.has_sealed_keys() {
        let why = "it is missing, and the keys in tls/ are encrypted with it";
        return Err(DirError::damaged(&path(dir), why).into());
    }
    let key = NodeKey::generate(&mut OsRandom);
    let protection = Protection::of_new_key(dir.configuration.key_protector, &dir.unlock);
    keep(&dir.keyring(), &key, &protection, &dir.unlock)?;
    Ok((key, protection))
}

pub fn exists(dir: &NodeDir) -> bool {
    path(dir).exists()
}

/// Opens the node key of a folder, if there is one.
pub fn open(dir: &NodeDir) -> Result<Option<NodeKey>, NodeKeyFileError> {
    Ok(open_file(dir)?.map(|(key, _)| key))
}

/// The protector that the file names, if it can be read.
pub(super) fn stored_protector(dir: &NodeDir) -> Option<Protector> {
    let file = SecretBytes::new(fs::read(path(dir)).ok()?);
    NodeKey::protector_of(file.expose()).ok()
}

fn open_file(dir: &NodeDir) -> Result<Option<(NodeKey, Protection)>, NodeKeyFileError> {
    let path = path(dir);
    let failed = |source| match source {
        NodeKeyError::Damaged | NodeKeyError::NotANodeKey => {
            DirError::damaged(&path, "it is no complete node key").into()
        }
        source => NodeKeyFileError::Key {
            path: path.clone(),
            source,
        },
    };
    let file = match fs::read(&path) {
        Ok(file) => SecretBytes::new(file),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(files::failed("could not read", &path)(source).into()),
    };
    let found = NodeKey::protector_of(file.expose()).map_err(failed)?;
    let expected = dir.configuration.key_protector;
    if expected.raised_to(found) != found {
        return Err(failed(NodeKeyError::OtherProtector { found, expected }));
    }
    let mut error = NodeKeyFileError::Locked { protector: found };
    for way in ways_to_open(found, &dir.unlock) {
        error = match NodeKey::open(file.expose(), &way) {
            Ok(key) => {
                let protection = Protection {
                    protector: found,
                    recovery_key: NodeKey::recovery_key_of(file.expose()),
                    has_other_secret: matches!(way, Unlock::RecoveryKey(_)),
                };
                return Ok(Some((key, protection)));
            }
            Err(NodeKeyError::NotOpened {
                protector: Protector::Secrets,
            }) => NodeKeyFileError::NoFittingSecret { path: path.clone() },
            Err(other) => return Err(failed(other)),
        };
    }
    if found == Protector::Secrets && dir.starts()?.copy.is_some() {
        let path = dir.path.clone();
        return Err(NodeKeyFileError::LockedCopy { path });
    }
    Err(error)
}

/// In the order in which they are tried.
fn ways_to_open(protector: Protector, unlock: &KeyUnlock) -> impl Iterator<Item = Unlock<'_>> {
    let all = [
        Some(Unlock::File),
        unlock.passphrase.as_ref().map(Unlock::Passphrase),
        unlock.credential.as_ref().map(Unlock::SystemdCredential),
        unlock.cluster_secret.as_ref().map(Unlock::ClusterSecret),
        unlock.recovery_key.as_ref().map(Unlock::RecoveryKey),
    ];
    let given = all.into_iter().flatten();
    given.filter(move |way| way.protector() == protector)
}

/// Stores a node key in a folder, in place of an earlier file.
pub(super) fn keep(
    folder: &Path,
    key: &NodeKey,
    protection: &Protection,
    unlock: &KeyUnlock,
) -> Result<(), NodeKeyFileError> {
    let path = folder.join(NODE_KEY);
    let file = key.protect(&mut OsRandom, &way_to_protect(protection, unlock)?);
    let file = file.map_err(|source| NodeKeyFileError::Key {
        path: path.clone(),
        source,
    })?;
    files::create_private_folder(folder)?;
    Ok(files::replace_key(&path, file.expose())?)
}

fn way_to_protect<'a>(
    protection: &'a Protection,
    unlock: &'a KeyUnlock,
) -> Result<Protect<'a>, NodeKeyFileError> {
    let protector = protection.protector;
    let locked = NodeKeyFileError::Locked { protector };
    Ok(match protector {
        Protector::File => Protect::File,
        Protector::Secrets => {
            let missing = || NodeKeyFileError::NeedsBothSecrets;
            Protect::Secrets {
                cluster_secret: unlock.cluster_secret.as_ref().ok_or_else(missing)?,
                recovery_key: protection.recovery_key.as_ref().ok_or_else(missing)?,
            }
        }
        Protector::Passphrase => {
            let passphrase = unlock.passphrase.as_ref().ok_or(locked)?;
            Protect::Passphrase(passphrase, PassphraseCost::DEFAULT)
        }
        Protector::SystemdCredential => {
            Protect::SystemdCredential(unlock.credential.as_ref().ok_or(locked)?)
        }
        _ => return Err(locked),
    })
}

fn path(dir: &NodeDir) -> PathBuf {
    dir.keyring().join(NODE_KEY)
}

fn how_to_unlock(protector: Protector) -> &'static str {
    match protector {
        Protector::Passphrase => {
            "run `kvd` at a terminal, or give --passphrase-fd N, or set HOLDFAST_PASSPHRASE"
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

const NODE_KEY: &str = "node.key";
