//! Runs a program and waits for it. After the time limit, it is killed with all its child processes.

use std::{
    os::unix::process::ExitStatusExt as _,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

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

pub(crate) fn spawn(program: &str, command: &mut Command) -> Result<Child, HookError> {
    // A group of its own allows killing all child processes.
    let child = command.process_group(0).kill_on_drop(true).spawn();
    child.map_err(|source| HookError::Start {
        program: program.to_owned(),
        source,
    })
}

pub(crate) async fn wait(
    program: &str,
    mut child: Child,
    limit: Duration,
) -> Result<(), HookError> {
    let mut group = ProcessGroup::of(child.id());
    match tokio::time::timeout(limit, child.wait()).await {
        Ok(Ok(status)) => {
            group.release();
            check_status(program, status)
        }
        Ok(Err(source)) => Err(HookError::Start {
            program: program.to_owned(),
            source,
        }),
        Err(_) => {
            group.signal(Signal::TERM);
            // The group is killed when `group` is dropped.
            let _ = tokio::time::timeout(KILL_DELAY, child.wait()).await;
            Err(HookError::TimedOut {
                program: program.to_owned(),
                limit,
            })
        }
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

/// The processes that the program has started. Killed when dropped, unless released.
struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    fn of(leader: Option<u32>) -> Self {
        Self(leader.and_then(|pid| Pid::from_raw(pid.cast_signed())))
    }

    fn signal(&self, signal: Signal) {
        if let Some(group) = self.0 {
            // Fails if no process is left.
            let _ = kill_process_group(group, signal);
        }
    }

    /// Keeps background processes running after the program has exited by itself.
    fn release(&mut self) {
        self.0 = None;
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

/// Between SIGTERM and SIGKILL.
const KILL_DELAY: Duration = Duration::from_secs(1);
