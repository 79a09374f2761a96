//! Starts the command, and passes on its exit code.

use std::{
    ffi::{OsStr, OsString},
    io::ErrorKind,
    process::ExitStatus,
};

use holdfast_os::{WrappedCommand, fatal_signal};
use tokio::process::Command;

use super::environment::Environment;
use crate::error::{CommandError, Exit};

/// Starts the command without a shell.
pub(crate) fn start(
    command: &[OsString],
    environment: &Environment,
) -> Result<WrappedCommand, CommandError> {
    let [program, arguments @ ..] = command else {
        return Err(CommandError::new(Exit::Usage, "give the command after --"));
    };
    let mut command = if has_sockets() {
        with_sockets(program)
    } else {
        Command::new(program)
    };
    command.args(arguments);
    // With the id of kvagent, the command would not send the notifications that systemd waits for.
    command.env_remove("WATCHDOG_PID");
    environment.apply_to(&mut command);
    WrappedCommand::spawn(&mut command).map_err(|error| {
        // The exit codes of shells.
        let exit = match error.kind() {
            ErrorKind::NotFound => Exit::NotFound,
            _ => Exit::NotRunnable,
        };
        CommandError::new(
            exit,
            format!("could not start {}: {error}", program.display()),
        )
    })
}

/// Whether systemd passed sockets to this process, which are those of the command.
fn has_sockets() -> bool {
    let own = std::process::id().to_string();
    std::env::var("LISTEN_PID").is_ok_and(|pid| pid == own)
}

/// The command accepts sockets only if `LISTEN_PID` is its own id, which a shell knows before it becomes the command.
fn with_sockets(program: &OsStr) -> Command {
    let mut command = Command::new("/bin/sh");
    let script = "LISTEN_PID=$$; export LISTEN_PID; exec \"$0\" \"$@\"";
    command.args([OsStr::new("-c"), OsStr::new(script), program]);
    command
}

/// The exit code as in a shell: the command's own, or 128 plus the signal number.
pub(crate) fn exit_code(status: ExitStatus) -> u8 {
    let code = status
        .code()
        .or_else(|| fatal_signal(status).map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}
