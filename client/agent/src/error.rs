//! Errors of commands: the message on standard error and the exit code, with the same meaning as in `kvctl`.

use std::{error::Error, process::ExitCode};

use holdfast_client::{ConnectError, ContextError, ReadError};

pub(crate) use holdfast_os::chain;

use crate::{settings::SettingsError, socket::SocketError};

/// Why a command failed. The message states what happened and what to do next.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct CommandError {
    exit: Exit,
    message: String,
}

/// Exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// The operation failed or was rejected.
    Failed = 1,
    /// Invalid command line or settings.
    Usage = 2,
    /// No server responded, or the cluster has no quorum.
    Unreachable = 4,
    /// The program exists but cannot be started.
    NotRunnable = 126,
    /// The program does not exist.
    NotFound = 127,
}

impl CommandError {
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { exit, message }
    }

    /// Uses the messages of an error and its sources.
    pub(crate) fn from_error(exit: Exit, error: &dyn Error) -> Self {
        Self::new(exit, chain(error))
    }

    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.number())
    }

    pub(crate) fn number(&self) -> u8 {
        self.exit as u8
    }

    /// Prints the error to standard error.
    pub(crate) fn print(&self) {
        let red = anstyle::AnsiColor::Red.on_default().bold();
        anstream::eprintln!("{red}error{red:#}: {}", self.message);
    }
}

impl From<SettingsError> for CommandError {
    fn from(error: SettingsError) -> Self {
        Self::from_error(Exit::Usage, &error)
    }
}

impl From<SocketError> for CommandError {
    fn from(error: SocketError) -> Self {
        Self::from_error(Exit::Failed, &error)
    }
}

impl From<ContextError> for CommandError {
    fn from(error: ContextError) -> Self {
        Self::from_error(Exit::Usage, &error)
    }
}

impl From<ConnectError> for CommandError {
    fn from(error: ConnectError) -> Self {
        let exit = match error {
            ConnectError::Unreachable { .. } | ConnectError::NoAgent { .. } => Exit::Unreachable,
            ConnectError::Unauthorized { .. } | ConnectError::AgentRefuses { .. } => Exit::Failed,
            _ => Exit::Usage,
        };
        Self::from_error(exit, &error)
    }
}

impl From<ReadError> for CommandError {
    fn from(error: ReadError) -> Self {
        let exit = match error {
            ReadError::Unreachable { .. } => Exit::Unreachable,
            ReadError::Invalid { .. } => Exit::Usage,
            _ => Exit::Failed,
        };
        Self::from_error(exit, &error)
    }
}
