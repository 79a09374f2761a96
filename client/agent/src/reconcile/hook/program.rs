//! Runs a program and waits for it. After the time limit, it is killed with all its child processes.

use std::{
    os::unix::{fs::PermissionsExt as _, process::ExitStatusExt as _},
    path::Path,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use holdfast_client::process_group::ProcessGroup;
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
    let mut command = Command::new(program);
    command
        .args(arguments)
        .envs(context.variables.clone())
        .stdin(Stdio::null());
    if let Some(folder) = &context.folder {
        command.env("HOLDFAST_FOLDER", folder);
    }
    wait(program, spawn(program, &mut command)?, limit).await
}

pub(crate) fn spawn(program: &str, command: &mut Command) -> Result<ProcessGroup, HookError> {
    ProcessGroup::spawn(command).map_err(|source| HookError::Start {
        program: program.to_owned(),
        source,
    })
}

pub(crate) async fn wait(
    program: &str,
    mut group: ProcessGroup,
    limit: Duration,
) -> Result<(), HookError> {
    match tokio::time::timeout(limit, group.wait()).await {
        Ok(Ok(status)) => check_status(program, status),
        Ok(Err(source)) => Err(HookError::Start {
            program: program.to_owned(),
            source,
        }),
        Err(_) => {
            group.end().await;
            Err(HookError::TimedOut {
                program: program.to_owned(),
                limit,
            })
        }
    }
}

/// Whether a name or path leads to a file that can be run.
pub(crate) fn exists(name: &str) -> bool {
    let is_executable = |path: &Path| {
        path.metadata()
            .is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
    };
    let folders = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    match name.contains('/') {
        true => is_executable(Path::new(name)),
        false => std::env::split_paths(&folders).any(|folder| is_executable(&folder.join(name))),
    }
}

fn check_status(program: &str, status: ExitStatus) -> Result<(), HookError> {
    let status = match (status.code(), status.signal()) {
        (Some(0), _) => return Ok(()),
        (Some(code), _) => format!("exit status {code}"),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => "no status".to_owned(),
    };
    Err(HookError::Failed {
        program: program.to_owned(),
        status,
    })
}
