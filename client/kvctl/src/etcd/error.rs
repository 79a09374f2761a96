//! Errors of a migration, by how it recovers from them.

use std::error::Error;

use holdfast_client::ReadError;
use tonic::{Code, Status};

use crate::error::CommandError;

#[derive(Debug)]
pub(super) enum MigrationError {
    /// Another connection to etcd may succeed.
    Unavailable(String),
    /// etcd no longer has the revision.
    Compacted,
    /// A response or revision of etcd is too large to process at once.
    TooLarge,
    Fatal(CommandError),
}

impl MigrationError {
    pub(super) fn fatal(message: impl Into<String>) -> Self {
        Self::Fatal(CommandError::failed(message))
    }
}

/// etcd uses one code for several errors. Their texts are part of its API.
impl From<Status> for MigrationError {
    fn from(status: Status) -> Self {
        let message = status.message();
        match status.code() {
            Code::OutOfRange if message.contains("has been compacted") => Self::Compacted,
            Code::OutOfRange if message.contains("too large") => Self::TooLarge,
            // Users or roles changed after the login.
            Code::InvalidArgument if message.contains("revision of auth store is old") => {
                Self::Unavailable(message.to_owned())
            }
            Code::InvalidArgument | Code::PermissionDenied | Code::FailedPrecondition => {
                Self::fatal(format!(
                    "etcd refused the request: {message}; check --etcd-user and --etcd-password-file, and that the \
                     user may read all keys or those of --prefix"
                ))
            }
            _ => Self::Unavailable(status.source().map_or(message.to_owned(), root_cause)),
        }
    }
}

impl From<CommandError> for MigrationError {
    fn from(error: CommandError) -> Self {
        Self::Fatal(error)
    }
}

impl From<ReadError> for MigrationError {
    fn from(error: ReadError) -> Self {
        Self::Fatal(CommandError::from(error).context("could not read from Holdfast"))
    }
}

impl From<MigrationError> for CommandError {
    fn from(error: MigrationError) -> Self {
        match error {
            MigrationError::Unavailable(cause) => Self::unreachable(format!(
                "etcd is unavailable ({cause}); check the endpoints, --etcd-cacert and --etcd-cert, and run the \
                 import again"
            )),
            MigrationError::Compacted => Self::failed(
                "etcd compacted its history while the keys were read; let it keep more history and run the import \
                 again",
            ),
            MigrationError::TooLarge => Self::failed(
                "a value in etcd is too large to read; delete it, or select other keys with --prefix",
            ),
            MigrationError::Fatal(error) => error,
        }
    }
}

/// The innermost message. The outer ones of tonic say only "transport error".
pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
