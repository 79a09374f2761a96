//! Runs a program so that it can be ended together with its children. For the hooks of the agent and the commands of a node.

use std::{io, process::ExitStatus, time::Duration};

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

/// A program and the processes that it starts. Dropping it kills them, unless the program has ended by itself.
#[derive(Debug)]
pub struct ProcessGroup {
    /// The program, for its pipes.
    pub leader: Child,
    id: Option<Pid>,
}

impl ProcessGroup {
    /// Starts the program in a new group.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let leader = command.process_group(0).kill_on_drop(true).spawn()?;
        let id = leader.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        Ok(Self { leader, id })
    }

    /// Waits for the program. Its background processes then keep running.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.leader.wait().await?;
        self.id = None;
        Ok(status)
    }

    /// Sends SIGTERM to all, and SIGKILL when the program has ended or a second has passed.
    pub async fn end(mut self) {
        self.signal(Signal::TERM);
        let _ = tokio::time::timeout(KILL_DELAY, self.leader.wait()).await;
    }

    fn signal(&self, signal: Signal) {
        if let Some(id) = self.id {
            // Fails if no process is left.
            let _ = kill_process_group(id, signal);
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

const KILL_DELAY: Duration = Duration::from_secs(1);
