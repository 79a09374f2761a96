//! Why a folder could not be opened.

use std::path::{Path, PathBuf};

/// Why data on disk could not be opened. Nothing was changed. Each message names the file. The caller knows how
/// [damage](Self::Damaged) is repaired.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// An input/output error.
    #[error("{path} cannot be {action}: {source}")]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// What was tried: "read", "created", …
        action: &'static str,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The folder holds other files.
    #[error("{path} does not hold {expected} of Holdfast; move the other files out of it")]
    Foreign {
        /// The folder.
        path: PathBuf,
        /// The expected contents.
        expected: &'static str,
    },
    /// Written by a newer version of Holdfast.
    #[error(
        "{path} has format {found}, and this program reads up to {supported}; \
         run the version that wrote it or a later one"
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest format that can be read.
        supported: u32,
    },
    /// A checksum does not match, or a part is missing.
    #[error("{path} is damaged ({why})")]
    Damaged {
        /// The file or folder.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// Another process uses the folder.
    #[error("{path} is in use by another process; stop it, or use another folder")]
    InUse {
        /// The folder.
        path: PathBuf,
    },
}

impl OpenError {
    pub(crate) fn io(path: &Path, action: &'static str, source: std::io::Error) -> Self {
        Self::Io {
            path: path.to_owned(),
            action,
            source,
        }
    }

    pub(crate) fn damaged(path: &Path, why: impl Into<String>) -> Self {
        Self::Damaged {
            path: path.to_owned(),
            why: why.into(),
        }
    }
}
