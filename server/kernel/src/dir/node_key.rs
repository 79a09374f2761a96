//! The node key on disk: `keyring/node.key` in the node's folder, mode 0600, under its protector.
//!
//! The file names its protector, which must be the one in `node.toml` (`key_protector`). Otherwise the key is not
//! opened, so that a key cannot lose its protection unnoticed.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use holdfast_seal::{
    NodeKey, NodeKeyError, OsRandom, PassphraseCost, Protect, Protector, SecretBytes, Unlock,
};

use crate::dir::{
    DirError, NodeDir,
    files::{self, Mode},
};

/// The secret that opens a protected node key.
#[derive(Debug, Default)]
pub enum KeyUnlock {
    /// No secret, for a key that only its file mode protects.
    #[default]
    Nothing,
    /// The passphrase that protects the key.
    Passphrase(SecretBytes),
    /// The systemd credential that protects the key.
    Credential(SecretBytes),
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
    /// The node key is missing, although it has encrypted the TLS keys.
    #[error(
        "{path} is missing, and the keys in tls/ are encrypted with it; restore the file, or replace the node",
        path = path.display()
    )]
    Lost {
        /// The path at which the node key should be.
        path: PathBuf,
    },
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

/// Opens the node key of a folder, or creates it if there is none.
pub(crate) fn open_or_make(dir: &NodeDir, unlock: &KeyUnlock) -> Result<NodeKey, NodeKeyFileError> {
    if let Some(key) = open(dir, unlock)? {
        return Ok(key);
    }
    if dir.has_sealed_keys() {
        let path = dir.keyring().join(NODE_KEY);
        return Err(NodeKeyFileError::Lost { path });
    }
    let key = NodeKey::generate(&mut OsRandom);
    let protector = dir.configuration().key_protector;
    keep(&dir.keyring(), &key, protector, unlock)?;
    Ok(key)
}

pub fn exists(dir: &NodeDir) -> bool {
    dir.keyring().join(NODE_KEY).exists()
}

/// Opens the node key of a folder, if there is one.
pub fn open(dir: &NodeDir, unlock: &KeyUnlock) -> Result<Option<NodeKey>, NodeKeyFileError> {
    let protector = dir.configuration().key_protector;
    let path = dir.keyring().join(NODE_KEY);
    let failed = |source| NodeKeyFileError::Key {
        path: path.clone(),
        source,
    };
    let file = match fs::read(&path) {
        Ok(file) => SecretBytes::new(file),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(files::failed("could not read", &path)(source).into()),
    };
    let found = NodeKey::protector_of(file.expose()).map_err(failed)?;
    if found != protector {
        return Err(failed(NodeKeyError::OtherProtector {
            found,
            expected: protector,
        }));
    }
    let key = match (protector, unlock) {
        (Protector::File, _) => NodeKey::open(file.expose(), &Unlock::File),
        (Protector::Passphrase, KeyUnlock::Passphrase(passphrase)) => {
            NodeKey::open(file.expose(), &Unlock::Passphrase(passphrase))
        }
        (Protector::SystemdCredential, KeyUnlock::Credential(credential)) => {
            NodeKey::open(file.expose(), &Unlock::SystemdCredential(credential))
        }
        _ => return Err(NodeKeyFileError::Locked { protector }),
    };
    key.map(Some).map_err(failed)
}

/// Stores a new node key in a folder, under its protector.
pub(crate) fn keep(
    folder: &Path,
    key: &NodeKey,
    protector: Protector,
    unlock: &KeyUnlock,
) -> Result<(), NodeKeyFileError> {
    let path = folder.join(NODE_KEY);
    let protect = match (protector, unlock) {
        (Protector::File, _) => Protect::File,
        (Protector::Passphrase, KeyUnlock::Passphrase(passphrase)) => {
            Protect::Passphrase(passphrase, PassphraseCost::DEFAULT)
        }
        (Protector::SystemdCredential, KeyUnlock::Credential(credential)) => {
            Protect::SystemdCredential(credential)
        }
        _ => return Err(NodeKeyFileError::Locked { protector }),
    };
    let file = key.protect(&mut OsRandom, &protect);
    let file = file.map_err(|source| NodeKeyFileError::Key {
        path: path.clone(),
        source,
    })?;
    files::create_private_folder(folder)?;
    files::write_atomically(&path, file.expose(), Mode::Private)?;
    Ok(())
}

/// Reads the passphrase or credential for the node key of a folder. A passphrase comes from `passphrase_fd`, from
/// `$HOLDFAST_PASSPHRASE`, or from a prompt (twice for a new key), in this order; a credential from systemd's credentials
/// folder.
pub fn unlock(dir: &NodeDir, passphrase_fd: Option<u32>) -> Result<KeyUnlock, NodeKeyFileError> {
    let is_new = !dir.keyring().join(NODE_KEY).exists();
    unlock_as(dir.configuration().key_protector, is_new, passphrase_fd)
}

/// As [`unlock`], for a folder that may not exist yet.
pub fn unlock_as(
    protector: Protector,
    is_new: bool,
    passphrase_fd: Option<u32>,
) -> Result<KeyUnlock, NodeKeyFileError> {
    match protector {
        Protector::File => Ok(KeyUnlock::Nothing),
        Protector::Passphrase => match passphrase(passphrase_fd, is_new)? {
            Some(passphrase) => Ok(KeyUnlock::Passphrase(passphrase)),
            None => Err(NodeKeyFileError::Locked { protector }),
        },
        Protector::SystemdCredential => {
            let Some(folder) = std::env::var_os("CREDENTIALS_DIRECTORY") else {
                return Err(NodeKeyFileError::Locked { protector });
            };
            let path = PathBuf::from(folder).join(CREDENTIAL);
            let credential = read(path.display().to_string(), || fs::read(&path))?;
            Ok(KeyUnlock::Credential(credential))
        }
        _ => Err(NodeKeyFileError::Locked { protector }),
    }
}

fn passphrase(fd: Option<u32>, is_new: bool) -> Result<Option<SecretBytes>, NodeKeyFileError> {
    if let Some(fd) = fd {
        let text = read(format!("file descriptor {fd}"), || {
            fs::read(format!("/dev/fd/{fd}"))
        })?;
        return Ok(Some(without_newline(text)));
    }
    if let Ok(text) = std::env::var(PASSPHRASE) {
        return Ok(Some(SecretBytes::new(text.into_bytes())));
    }
    if !io::IsTerminal::is_terminal(&io::stdin()) {
        return Ok(None);
    }
    let typed = prompt("Passphrase of the node key: ")?;
    // A typing error would make the new key unusable.
    if is_new && prompt("Repeat the passphrase: ")?.expose() != typed.expose() {
        return Err(NodeKeyFileError::Mistyped);
    }
    Ok(Some(typed))
}

/// Only programs have a terminal to themselves.
#[cfg(not(feature = "programs"))]
fn prompt(_: &str) -> Result<SecretBytes, NodeKeyFileError> {
    Err(NodeKeyFileError::Locked {
        protector: Protector::Passphrase,
    })
}

#[cfg(feature = "programs")]
fn prompt(text: &str) -> Result<SecretBytes, NodeKeyFileError> {
    match rpassword::prompt_password(text) {
        Ok(typed) => Ok(SecretBytes::new(typed.into_bytes())),
        Err(source) => Err(NodeKeyFileError::Source {
            what: "the terminal".to_owned(),
            source,
        }),
    }
}

fn read(
    what: String,
    read: impl FnOnce() -> io::Result<Vec<u8>>,
) -> Result<SecretBytes, NodeKeyFileError> {
    match read() {
        Ok(bytes) => Ok(SecretBytes::new(bytes)),
        Err(source) => Err(NodeKeyFileError::Source { what, source }),
    }
}

/// Allows a passphrase that was written with `echo`.
fn without_newline(text: SecretBytes) -> SecretBytes {
    let trimmed = text.expose();
    let trimmed = trimmed.strip_suffix(b"\n").unwrap_or(trimmed);
    SecretBytes::new(trimmed.strip_suffix(b"\r").unwrap_or(trimmed).to_vec())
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
        _ => "nothing is needed",
    }
}

const NODE_KEY: &str = "node.key";
pub const PASSPHRASE: &str = "HOLDFAST_PASSPHRASE";
const CREDENTIAL: &str = "holdfast-node-key";
