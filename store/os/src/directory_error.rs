//! The errors of a [`Directory`](crate::Directory).

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::UnknownOwner;

/// Why a directory or one of its entries cannot be used. Each variant names the path.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages show what the fields are")]
pub enum DirectoryError {
    /// A system call failed.
    #[error("could not {action} {}: {cause}", path.display())]
    Io {
        path: PathBuf,
        action: &'static str,
        cause: io::Error,
    },
    /// The path cannot be used in its current state.
    #[error("{} {why}", path.display())]
    Unusable { path: PathBuf, why: &'static str },
    /// The intended owner does not exist.
    #[error("{} {why}", path.display())]
    UnknownOwner { path: PathBuf, why: UnknownOwner },
    /// Only root may give a new file this owner.
    #[error("{} needs an owner or group that this process may not give it", path.display())]
    OwnerRefused { path: PathBuf },
}

impl DirectoryError {
    /// Whether the path does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Io { cause, .. } if cause.kind() == io::ErrorKind::NotFound)
    }
}

pub(crate) fn failed<E: Into<io::Error>>(
    path: &Path,
    action: &'static str,
) -> impl FnOnce(E) -> DirectoryError {
    move |error| DirectoryError::Io {
        path: path.to_owned(),
        action,
        cause: error.into(),
    }
}
