//! A command for which this process stands in. It shares the console, and gets Ctrl-Break when it has to stop.

use std::{io, process::ExitStatus};

use tokio::{
    process::{Child, Command},
    time::{Duration, Instant, sleep},
};

use super::{Group, Signal};

/// A running command. Killed when dropped.
pub struct WrappedCommand {
    child: Child,
    group: Group,
}

impl WrappedCommand {
    /// Starts the command.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        Group::spawn(command).map(|(child, group)| Self { child, group })
    }

    /// Waits for the command to exit.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.child.wait().await?;
        self.group.release();
        Ok(status)
    }

    /// Every signal asks it to stop.
    pub fn forward(&self, _: Signal) {
        self.group.terminate();
    }

    /// Asks the command and its child processes to stop.
    pub fn terminate_all(&self) {
        self.group.terminate();
    }

    /// Kills the command and its child processes.
    pub fn kill_all(&self) {
        self.group.kill(Signal::KILL);
    }

    /// After the command has exited: waits for its child processes, and kills those left at `deadline`.
    pub async fn wait_for_children(&self, deadline: Instant) {
        while self.group.has_processes() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        self.kill_all();
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(5);
