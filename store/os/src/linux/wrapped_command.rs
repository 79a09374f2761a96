//! A command for which this process stands in: it gets the terminal and the signals.
//!
//! Without a terminal it leads its own process group, so that its child processes can be stopped with it. At a
//! terminal it stays in the group of this process, without which it could not read the keyboard.

use std::{io, process::ExitStatus};

use rustix::process::{
    Pid, Signal, WaitOptions, kill_process, kill_process_group, test_kill_process_group, waitpgid,
};
use tokio::{
    process::{Child, Command},
    time::{Duration, Instant, sleep},
};

use super::Stat;

/// A running command. Killed when dropped.
pub struct WrappedCommand {
    child: Child,
    pid: Option<Pid>,
    has_group: bool,
}

impl WrappedCommand {
    /// Starts the command.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let has_group = !Stat::own().is_some_and(|own| own.has_terminal);
        if has_group {
            command.process_group(0);
        }
        let child = command.kill_on_drop(true).spawn()?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        Ok(Self {
            child,
            pid,
            has_group,
        })
    }

    /// The process id; `None` after the command has ended, when the id may be reused.
    pub fn pid(&self) -> Option<Pid> {
        self.child.id().and(self.pid)
    }

    /// Waits for the command to exit.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await
    }

    /// Forwards a signal, unless the terminal has already sent it to the command.
    pub fn forward(&self, signal: Signal) {
        let is_delivered = SENT_BY_TERMINAL.contains(&signal)
            && Stat::own().is_some_and(|own| own.is_in_foreground());
        if let (Some(pid), false) = (self.pid(), is_delivered) {
            // Fails only if the process has ended.
            let _ = kill_process(pid, signal);
        }
    }

    /// Sends SIGTERM to the command and its child processes.
    pub fn terminate_all(&self) {
        if self.has_group {
            self.signal_group(Signal::TERM)
        } else {
            self.forward(Signal::TERM)
        }
    }

    /// Sends SIGKILL to the command and its child processes.
    pub fn kill_all(&self) {
        self.signal_group(Signal::KILL);
        self.forward(Signal::KILL);
    }

    /// After the command has exited: waits for its child processes, and kills those left at `deadline`.
    pub async fn wait_for_children(&self, deadline: Instant) {
        while self.has_children() {
            if Instant::now() >= deadline {
                return self.signal_group(Signal::KILL);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn has_children(&self) -> bool {
        let Some(group) = self.pid.filter(|_| self.has_group) else {
            return false;
        };
        // If this is process 1, it must reap orphaned processes of the group.
        while let Ok(Some(_)) = waitpgid(group, WaitOptions::NOHANG) {}
        test_kill_process_group(group).is_ok()
    }

    fn signal_group(&self, signal: Signal) {
        if let (Some(group), true) = (self.pid, self.has_group) {
            // Fails if no process is left.
            let _ = kill_process_group(group, signal);
        }
    }
}

/// A terminal sends these to its whole foreground group.
const SENT_BY_TERMINAL: [Signal; 3] = [Signal::INT, Signal::QUIT, Signal::WINCH];
const POLL_INTERVAL: Duration = Duration::from_millis(5);
