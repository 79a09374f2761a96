//! The secrets that a start or a command has for the node key, and where `kvd` gets a passphrase or a credential.

use std::{fs, io, os::unix::ffi::OsStringExt as _, path::PathBuf};

use holdfast_seal::{Protector, RecoveryKey, SecretBytes, spelling};

use super::{NodeDir, NodeKeyFileError, node_key};

/// The secrets that open a node key, or protect a new one, as they were given. The default has none.
#[derive(Debug, Default)]
pub struct KeyUnlock {
    pub passphrase: Option<SecretBytes>,
    /// Opens a node key that is to get `passphrase`.
    pub previous_passphrase: Option<SecretBytes>,
    /// The credential of systemd.
    pub credential: Option<SecretBytes>,
    pub cluster_secret: Option<SecretBytes>,
    pub recovery_key: Option<RecoveryKey>,
}

impl KeyUnlock {
    /// The secrets of a node with a list of members.
    pub fn of_secrets(cluster_secret: Option<&str>, recovery_key: Option<RecoveryKey>) -> Self {
        let bytes = |secret: &str| SecretBytes::new(secret.into());
        Self {
            cluster_secret: cluster_secret.map(bytes),
            recovery_key,
            ..Self::default()
        }
    }

    /// The best protection that these secrets can give.
    pub fn protector(&self) -> Protector {
        if self.passphrase.is_some() {
            Protector::Passphrase
        } else if self.credential.is_some() {
            Protector::SystemdCredential
        } else if self.cluster_secret.is_some() && self.recovery_key.is_some() {
            Protector::Secrets
        } else {
            Protector::File
        }
    }

    /// The secrets of a start that may change the passphrase. The previous one comes from `fd`, or from
    /// `$HOLDFAST_PREVIOUS_PASSPHRASE`. An empty one counts as none.
    pub fn of_previous_passphrase(fd: Option<u32>) -> Result<Self, NodeKeyFileError> {
        Ok(Self {
            previous_passphrase: given(fd, PREVIOUS_PASSPHRASE)?.filter(|it| !it.is_empty()),
            ..Self::default()
        })
    }

    /// What may open a node key with a passphrase, the passphrase itself first. Each attempt is slow, so the likely ones lead.
    pub(super) fn passphrases(&self) -> Vec<SecretBytes> {
        let mut all = spellings(self.passphrase.as_ref());
        if !all.is_empty() {
            let mut previous = spellings(self.previous_passphrase.as_ref());
            previous.retain(|it| !it.is_empty());
            all.splice(1..1, previous);
        }
        all
    }

    /// The spellings of the cluster secret, the secret itself first.
    pub(super) fn cluster_secrets(&self) -> Vec<SecretBytes> {
        spellings(self.cluster_secret.as_ref())
    }

    /// Adds the passphrase or the credential, if the node key of this folder needs one.
    pub fn ask_for(
        self,
        dir: &NodeDir,
        passphrase_fd: Option<u32>,
    ) -> Result<Self, NodeKeyFileError> {
        self.ask(dir.protector(), !node_key::exists(dir), passphrase_fd)
    }

    /// Adds the passphrase or the credential, if this protector needs one. A passphrase comes from `passphrase_fd`, from
    /// `$HOLDFAST_PASSPHRASE`, or from a prompt (twice for a new passphrase), in this order. A credential comes from systemd's
    /// credentials folder.
    pub fn ask(
        mut self,
        protector: Protector,
        is_new: bool,
        passphrase_fd: Option<u32>,
    ) -> Result<Self, NodeKeyFileError> {
        let locked = NodeKeyFileError::Locked { protector };
        if protector == Protector::Passphrase {
            let is_new = is_new || self.previous_passphrase.is_some();
            self.passphrase = Some(passphrase(passphrase_fd, is_new)?.ok_or(locked)?);
        } else if protector == Protector::SystemdCredential {
            let path = credential_path().ok_or(locked)?;
            self.credential = Some(read(path.display().to_string(), || fs::read(&path))?);
        }
        Ok(self)
    }

    /// The protector whose secret this process has been given without asking for it.
    pub fn offered_to_process(passphrase_fd: Option<u32>) -> Protector {
        if passphrase_fd.is_some() || std::env::var_os(PASSPHRASE).is_some() {
            Protector::Passphrase
        } else if credential_path().is_some_and(|path| path.exists()) {
            Protector::SystemdCredential
        } else {
            Protector::File
        }
    }
}

fn credential_path() -> Option<PathBuf> {
    let folder = std::env::var_os("CREDENTIALS_DIRECTORY")?;
    Some(PathBuf::from(folder).join(CREDENTIAL))
}

fn spellings(secret: Option<&SecretBytes>) -> Vec<SecretBytes> {
    secret.map_or_else(Vec::new, |it| spelling::all(it.expose()))
}

fn given(fd: Option<u32>, variable: &str) -> Result<Option<SecretBytes>, NodeKeyFileError> {
    let Some(fd) = fd else {
        return Ok(std::env::var_os(variable).map(|text| SecretBytes::new(text.into_vec())));
    };
    let what = format!("file descriptor {fd}");
    read(what, || fs::read(format!("/dev/fd/{fd}"))).map(Some)
}

fn passphrase(fd: Option<u32>, is_new: bool) -> Result<Option<SecretBytes>, NodeKeyFileError> {
    if let Some(text) = given(fd, PASSPHRASE)? {
        return Ok(Some(text));
    }
    if !io::IsTerminal::is_terminal(&io::stdin()) {
        return Ok(None);
    }
    let typed = prompt(if is_new {
        "New passphrase of the node key: "
    } else {
        "Passphrase of the node key: "
    })?;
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

const PASSPHRASE: &str = "HOLDFAST_PASSPHRASE";
const PREVIOUS_PASSPHRASE: &str = "HOLDFAST_PREVIOUS_PASSPHRASE";
const CREDENTIAL: &str = "holdfast-node-key";
