//! Runs a program and waits for it. After the time limit, it is killed with all its child processes.

use std::{
    process::{ExitStatus, Stdio},
    time::Duration,
};

use holdfast_os::{ProcessGroup, RunError, fatal_signal};
use tokio::process::Command;

use super::{HookContext, HookError};

pub(super) async fn run(
    exec: &[String],
    context: &HookContext,
    limit: Duration,
) -> Result<(), HookError> {
    let [program, arguments @ ..] = exec else {
        // The settings were validated when they were loaded.
        return Ok(());
    };
    let mut command = holdfast_os::command(program, arguments);
    command.envs(context.variables.clone()).stdin(Stdio::null());
    if let Some(folder) = &context.folder {
        command.env("HOLDFAST_FOLDER", folder);
    }
    wait(program, spawn(program, &mut command)?, &[], limit)
        .await
        .map(drop)
}

pub(crate) fn spawn(program: &str, command: &mut Command) -> Result<ProcessGroup, HookError> {
    ProcessGroup::spawn(command).map_err(|source| HookError::Start {
        program: program.to_owned(),
        source,
    })
}

/// The program gets `input` if it reads from a pipe. Returns what it has written to one.
pub(crate) async fn wait(
    program: &str,
    group: ProcessGroup,
    input: &[u8],
    limit: Duration,
) -> Result<Vec<u8>, HookError> {
    let program = program.to_owned();
    Err(match group.finish(input, limit).await {
        Ok(output) => return Ok(output),
        Err(RunError::Io(source)) => HookError::Start { program, source },
        Err(RunError::TimedOut) => HookError::TimedOut { program, limit },
        Err(RunError::Failed(status)) => HookError::Failed {
            program,
            status: describe(status),
            code: status.code(),
        },
    })
}

fn describe(status: ExitStatus) -> String {
    match (status.code(), fatal_signal(status)) {
        (Some(code), _) => format!("exit status {code}"),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => "no status".to_owned(),
    }
}
