//! Runs a program and waits for it. After the time limit, it is killed with all its child processes.

use std::{
    io::Read as _,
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
    let (program, mut command) = command(exec, context)?;
    wait(program, spawn(program, &mut command)?, &[], limit)
        .await
        .map(drop)
}

/// Returns the output with an error. The messages of the system are in English.
pub(super) async fn run_quietly(
    exec: &[String],
    context: &HookContext,
    limit: Duration,
) -> Result<(), (HookError, String)> {
    let (program, mut command) = command(exec, context).map_err(|error| (error, String::new()))?;
    let failed = |source| {
        let program = program.to_owned();
        (HookError::Start { program, source }, String::new())
    };
    let (mut reader, writer) = std::io::pipe().map_err(failed)?;
    command
        .env("LC_MESSAGES", "C")
        .stdout(writer.try_clone().map_err(failed)?)
        .stderr(writer);
    let group = spawn(program, &mut command);
    // It has the other ends of the pipe.
    drop(command);
    let (sender, output) = tokio::sync::oneshot::channel();
    // A child of the program may keep the pipe open, so nothing waits for this thread.
    std::thread::spawn(move || {
        let mut output = Vec::new();
        let _ = (&mut reader)
            .take(MAX_OUTPUT_BYTES)
            .read_to_end(&mut output);
        let _ = sender.send(String::from_utf8_lossy(&output).into_owned());
        std::io::copy(&mut reader, &mut std::io::sink())
    });
    let Err(error) = async { wait(program, group?, &[], limit).await }.await else {
        return Ok(());
    };
    let output = tokio::time::timeout(OUTPUT_DELAY, output).await;
    Err((error, output.ok().and_then(Result::ok).unwrap_or_default()))
}

/// Also returns its name for messages.
fn command<'a>(exec: &'a [String], context: &HookContext) -> Result<(&'a str, Command), HookError> {
    let (program, arguments) = exec.split_first().expect("the settings were checked");
    let mut command = prepare(program, arguments)?;
    command.envs(context.variables.clone()).stdin(Stdio::null());
    if let Some(folder) = &context.folder {
        command.env("HOLDFAST_FOLDER", folder);
    }
    // Nobody has chosen the shell, and its line may contain a password.
    let is_shell_line = arguments
        .last()
        .is_some_and(|line| holdfast_os::shell(line) == exec);
    let name = if is_shell_line {
        "the command"
    } else {
        program
    };
    Ok((name, command))
}

pub(crate) fn prepare(program: &str, arguments: &[String]) -> Result<Command, HookError> {
    holdfast_os::command(program, arguments).map_err(|source| HookError::Start {
        program: program.to_owned(),
        source,
    })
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

const MAX_OUTPUT_BYTES: u64 = 64 * 1024;
const OUTPUT_DELAY: Duration = Duration::from_secs(1);
