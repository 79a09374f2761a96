//! Errors of commands: the message on standard error and the exit code.

use std::{error::Error, fmt, io, path::Path, process::ExitCode};

use holdfast_client::{
    ConnectError, ContextError, LockError, OverrideError, ReadError, WatchError, WriteError,
    formats::{FormatError, ImportError, PlanError, RenderError},
    identity::EnrolmentError,
    internal::services::ServiceError,
    transit::TransitError,
};
use holdfast_model::advice::without_options;
use holdfast_os::chain;

use crate::convert::text::escape_lines;

/// Why a command failed. The message states what happened and what to do next.
#[derive(Clone, Debug)]
pub(crate) struct CommandError {
    exit: Exit,
    message: String,
}

/// Exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// The reader of standard output has closed it. Not an error.
    OutputClosed = 0,
    /// The operation failed or was rejected.
    Failed = 1,
    /// Invalid command line, or invalid input that it names.
    Usage = 2,
    /// A write whose outcome is unknown.
    Unknown = 3,
    /// No server responded, or the cluster has no quorum.
    Unreachable = 4,
}

impl CommandError {
    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self::new(Exit::Failed, message)
    }

    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    pub(crate) fn unknown(message: impl Into<String>) -> Self {
        Self::new(Exit::Unknown, message)
    }

    pub(crate) fn unreachable(message: impl Into<String>) -> Self {
        Self::new(Exit::Unreachable, message)
    }

    /// For `create`. `verb` is the command that changes the existing one.
    pub(crate) fn exists(noun: &str, name: impl fmt::Display, verb: &str) -> Self {
        Self::failed(format!(
            "the {noun} {name} exists; nothing was changed, use `kvctl {noun} {verb}`"
        ))
    }

    /// For input that the user has named.
    pub(crate) fn unreadable(name: impl fmt::Display, error: &io::Error) -> Self {
        Self::usage(format!("could not read {name}: {error}"))
    }

    pub(crate) fn unwritable(path: &Path, error: &io::Error) -> Self {
        Self::failed(format!("could not write {}: {error}", path.display()))
    }

    fn new(exit: Exit, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { exit, message }
    }

    fn from_error(exit: Exit, error: &dyn Error) -> Self {
        Self::new(exit, chain(error))
    }

    /// The SDK's errors also serve embedded clients, so they lack the advice that only fits a context.
    pub(crate) fn advising(mut self, advice: &str) -> Self {
        self.message += advice;
        self
    }

    /// For a person in the console, who may have no context and cannot add an option.
    pub(crate) fn for_console(&self) -> String {
        let mut message = self.message.clone();
        for advice in [CHECK_ENDPOINTS, USE_OWN_CONTEXT] {
            message = message.replace(advice, "");
        }
        without_options(&message)
    }

    /// Prefixes the message with the context in which the error occurred.
    pub(crate) fn context(mut self, what: impl fmt::Display) -> Self {
        self.message = format!("{what}: {}", self.message);
        self
    }

    /// A node that denies a request unread leaves a gap for the key in the rule that it suggests.
    pub(crate) fn about(mut self, key: Option<&str>) -> Self {
        if let Some(key) = key {
            self.message = self
                .message
                .replace(":PREFIX/'`", &format!(":{}'`", key.replace('\'', r"'\''")));
        }
        self
    }

    pub(crate) fn exit(&self) -> Exit {
        self.exit
    }

    /// Whether the command was refused, so that the same command would be refused again.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self.exit, Exit::Failed | Exit::Usage)
    }

    pub(crate) fn exit_code(&self) -> ExitCode {
        self.exit.into()
    }

    /// Prints the error to standard error.
    pub(crate) fn print(&self) {
        if self.exit == Exit::OutputClosed {
            return;
        }
        let red = anstyle::AnsiColor::Red.on_default().bold();
        // Servers and files put text of others into messages.
        anstream::eprintln!("{red}error{red:#}: {}", escape_lines(&self.message));
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

impl From<EnrolmentError> for CommandError {
    fn from(error: EnrolmentError) -> Self {
        match error {
            EnrolmentError::Malformed(_) => Self::usage(chain(&error)),
            EnrolmentError::Unavailable(_) => Self::unreachable(chain(&error)),
            _ => Self::failed(chain(&error)),
        }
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
        let failed = Self::from_error(exit_of_read(&error), &error);
        match error {
            ReadError::Unreachable { .. } => failed.advising(CHECK_ENDPOINTS),
            ReadError::Unauthorized { .. } => failed.advising(USE_OWN_CONTEXT),
            _ => failed,
        }
    }
}

impl From<WriteError> for CommandError {
    fn from(error: WriteError) -> Self {
        let failed = Self::from_error(exit_of_write(&error), &error);
        match error {
            WriteError::Unreachable { .. } => failed.advising(CHECK_ENDPOINTS),
            WriteError::Unauthorized { .. } => failed.advising(USE_OWN_CONTEXT),
            _ => failed,
        }
    }
}

impl From<WatchError> for CommandError {
    fn from(error: WatchError) -> Self {
        let exit = match error {
            WatchError::Unreachable { .. } => Exit::Unreachable,
            _ => Exit::Failed,
        };
        Self::from_error(exit, &error)
    }
}

impl From<LockError> for CommandError {
    fn from(error: LockError) -> Self {
        let exit = match &error {
            LockError::Write(error) => exit_of_write(error),
            _ => Exit::Failed,
        };
        Self::from_error(exit, &error)
    }
}

impl From<ServiceError> for CommandError {
    fn from(error: ServiceError) -> Self {
        match error {
            ServiceError::Read(error) => error.into(),
            ServiceError::Write(error) => error.into(),
            ServiceError::Refused(why) => Self::failed(why.0),
        }
    }
}

impl From<TransitError> for CommandError {
    fn from(error: TransitError) -> Self {
        match error {
            TransitError::Read(error) => error.into(),
            TransitError::Write(error) => error.into(),
            TransitError::NoContext(_) => Self::usage(format!("{error} with --key-context")),
            TransitError::Missing(ref name) => Self::failed(format!(
                "{error} (`kvctl transit create {name}`, `kvctl fleet return-keys` or `kvctl backup restore`)"
            )),
            TransitError::Exists(ref name) => {
                Self::failed(format!("{error} (`kvctl transit rotate {name}`)"))
            }
            error => Self::failed(error.to_string()),
        }
    }
}

impl From<OverrideError> for CommandError {
    fn from(error: OverrideError) -> Self {
        Self::from_error(Exit::Failed, &error)
    }
}

impl From<ImportError> for CommandError {
    fn from(error: ImportError) -> Self {
        let exit = match &error {
            ImportError::Read(error) => exit_of_read(error),
            ImportError::Write { source, .. } => exit_of_write(source),
            _ => Exit::Failed,
        };
        Self::from_error(exit, &error)
    }
}

impl From<holdfast_app::AppError> for CommandError {
    fn from(error: holdfast_app::AppError) -> Self {
        match error {
            holdfast_app::AppError::Read(error) => error.into(),
            holdfast_app::AppError::Write(error) => error.into(),
            holdfast_app::AppError::Unreadable(revision, cause) => Self::from(*cause)
                .context(format_args!("cannot read the files of revision {revision}")),
            error @ holdfast_app::AppError::CannotRestart(_) => Self::usage(error.to_string()),
            error => Self::failed(error.to_string()),
        }
    }
}

impl From<PlanError> for CommandError {
    fn from(error: PlanError) -> Self {
        ImportError::Plan(error).into()
    }
}

impl From<FormatError> for CommandError {
    fn from(error: FormatError) -> Self {
        Self::from_error(Exit::Failed, &error)
    }
}

impl From<RenderError> for CommandError {
    fn from(error: RenderError) -> Self {
        Self::from_error(Exit::Failed, &error)
    }
}

/// I/O errors while writing results to standard output. Other I/O errors are converted where they occur.
impl From<io::Error> for CommandError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self::new(Exit::OutputClosed, "");
        }
        Self::new(Exit::Failed, format!("could not write the result: {error}"))
    }
}

const CHECK_ENDPOINTS: &str = ", and that the context's endpoints are correct";
const USE_OWN_CONTEXT: &str = ", and use a context that the cluster issued for this client";

fn exit_of_read(error: &ReadError) -> Exit {
    match error {
        ReadError::Unreachable { .. } => Exit::Unreachable,
        ReadError::Invalid { .. } => Exit::Usage,
        _ => Exit::Failed,
    }
}

fn exit_of_write(error: &WriteError) -> Exit {
    match error {
        WriteError::Unknown { .. } => Exit::Unknown,
        WriteError::Unreachable { .. } => Exit::Unreachable,
        WriteError::Invalid { .. } => Exit::Usage,
        _ => Exit::Failed,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn exit_codes_distinguish_failed_unknown_and_unreachable() {
        let waited = Duration::from_secs(1);
        let last = String::new;
        let unknown = WriteError::Unknown {
            waited,
            last: last(),
        };
        let unreachable = WriteError::Unreachable {
            waited,
            last: last(),
        };
        let invalid = WriteError::Invalid { message: last() };
        assert_eq!(CommandError::from(unknown).exit as u8, 3);
        assert_eq!(CommandError::from(unreachable).exit as u8, 4);
        assert_eq!(CommandError::from(invalid).exit as u8, 2);
        let unknown = WriteError::Unknown {
            waited,
            last: last(),
        };
        assert_eq!(CommandError::from(LockError::Write(unknown)).exit as u8, 3);
        let refused = ReadError::Unauthorized { message: last() };
        assert_eq!(CommandError::from(refused).exit as u8, 1);
    }

    #[test]
    fn closed_output_exits_with_success() {
        let failure = CommandError::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert_eq!(failure.exit as u8, 0);
    }

    #[test]
    fn error_message_includes_its_source() {
        let source = WriteError::Invalid {
            message: "too many".to_owned(),
        };
        let failure = CommandError::from(ImportError::Write {
            done: 512,
            of: 700,
            source,
        });
        assert_eq!(
            failure.message,
            "512 of 700 keys were imported before this; import again for the rest: too many (not applied)"
        );
    }
}
