//! Reads the key for a backup: from shares in a file or typed in, or from a node's folder.

use std::{
    io::Read as _,
    path::{Path, PathBuf},
};

use holdfast_kernel::dir::{DirError, NodeDir, NodeKeyFileError, node_key};
use holdfast_os::guarded_fs;
use holdfast_seal::{RecoveryError, RecoveryKey, SecretBytes, ShareTextError, share};

use super::Holder;

/// Why the key that opens a backup could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HolderError {
    /// The recovery shares cannot be read.
    #[error("the recovery shares cannot be read from {from}: {source}")]
    Read {
        /// The source of the shares: a file, or the terminal.
        from: String,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// A line is not a recovery share.
    #[error("share {number} is invalid: {source}")]
    Text {
        /// The number of the invalid share. The first has the number 1.
        number: usize,
        /// Why the share is invalid.
        source: ShareTextError,
    },
    /// The shares do not yield the recovery key.
    #[error("the recovery shares do not open the backup; nothing was restored")]
    Shares(#[from] RecoveryError),
    /// There is no key in the node's folder.
    #[error("there is no node key in {path}; use the recovery shares")]
    NoKey {
        /// The folder of the node.
        path: PathBuf,
    },
    /// The node's folder cannot be used.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The node key cannot be opened.
    #[error(transparent)]
    NodeKey(#[from] NodeKeyFileError),
}

impl Holder {
    /// Reads the key from a file with one recovery share per line, or with a recovery secret. The path `-` is standard
    /// input.
    pub fn of_shares_file(path: &Path) -> Result<Self, HolderError> {
        Self::of_good_shares(path, |warning| tracing::warn!("{warning}"))
    }

    /// Like [`Holder::of_shares_file`]. Calls `warn` for each wrong share.
    pub(crate) fn of_good_shares(path: &Path, warn: impl Fn(String)) -> Result<Self, HolderError> {
        let mut text = Vec::new();
        let read = if path == Path::new("-") {
            std::io::stdin().lock().read_to_end(&mut text)
        } else {
            guarded_fs::open(path).and_then(|mut file| file.read_to_end(&mut text))
        };
        // Zeroized on drop, also after an error.
        let text = SecretBytes::new(text);
        read.map_err(|source| HolderError::Read {
            from: path.display().to_string(),
            source,
        })?;
        Self::of_shares(text.expose(), warn)
    }

    /// From the content of a file of shares.
    pub(crate) fn of_shares(file: &[u8], warn: impl Fn(String)) -> Result<Self, HolderError> {
        let mut typo = None;
        let key = RecoveryKey::of_texts(&share::entries(file), |position, why| {
            let number = position + 1;
            warn(format!("entry {number} of the file was left out: {why}"));
            if let RecoveryError::Text(source) = why {
                typo.get_or_insert(HolderError::Text { number, source });
            }
        });
        key.map(Self::Recovery)
            .map_err(|error| typo.unwrap_or(error.into()))
    }

    /// Reads the key from recovery shares that the operator types, without showing them. Asks until enough shares are good,
    /// or a line is empty.
    #[cfg(feature = "programs")]
    pub(crate) fn of_typed_shares() -> Result<Self, HolderError> {
        let mut number = 0;
        let ask = |missing: Option<u8>| {
            number = missing.map_or(1, |_| number + 1);
            let typed = rpassword::prompt_password(format!("Recovery share {number}: "));
            typed.map(|text| text.into_bytes().into())
        };
        let key = RecoveryKey::of_entries(ask, |warning| anstream::eprintln!("{warning}"));
        let key = key.map_err(|source| HolderError::Read {
            from: "the terminal".to_owned(),
            source,
        })?;
        Ok(Self::Recovery(key?))
    }

    /// Reads the key from the folder of a former member.
    #[cfg_attr(
        not(feature = "programs"),
        expect(dead_code, reason = "only kvd calls it")
    )]
    pub(crate) fn of_node(dir: &NodeDir) -> Result<Self, HolderError> {
        let key = node_key::open(dir)?.ok_or_else(|| HolderError::NoKey {
            path: dir.path().to_owned(),
        })?;
        Ok(Self::Member(dir.configuration().id, key))
    }
}
