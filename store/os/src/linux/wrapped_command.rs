//! A command for which this process stands in: it gets the terminal and the signals.
//!
//! Without a terminal it leads its own process group, so that its child processes can be stopped with it. At a terminal it stays
//! in the group of this process, without which it could not read the keyboard. This process then adopts its orphans, and so finds
//! the same child processes among its own descendants.

use std::{io, process::ExitStatus};

use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, kill_process_group, set_child_subreaper,
    test_kill_process_group, waitpid,
};
use tokio::{
    process::{Child, Command},
    signal::unix::{SignalKind, signal},
    time::{Duration, Instant, sleep},
};

use super::{Stat, family::children};
use crate::Start as _;

/// A running command. Killed when dropped.
pub struct WrappedCommand {
    child: Child,
    pid: Pid,
    shared_group: Option<SharedGroup>,
}

/// The process group at a terminal.
struct SharedGroup {
    id: i32,
    /// The children that this process had before, such as those of a script that has ended with `exec`.
    earlier_children: Vec<i32>,
}

impl WrappedCommand {
    /// Starts the command. This process must wait for no other child.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let at_terminal = Stat::own().filter(|own| own.has_terminal);
        let shared_group = at_terminal.map(|own| SharedGroup {
            id: own.group,
            earlier_children: own_children(),
        });
        if shared_group.is_some() {
            set_child_subreaper(Some(getpid()))?;
        } else {
            command.process_group(0);
        }
        let child = command.kill_on_drop(true).start()?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        Ok(Self {
            child,
            pid: pid.expect("nothing has waited for it"),
            shared_group,
        })
    }

    /// Waits for the command to exit, and reaps the adopted orphans.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        if self.shared_group.is_none() {
            return self.child.wait().await;
        }
        let mut ended = signal(SignalKind::child())?;
        loop {
            self.reap_orphans();
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            ended.recv().await;
        }
    }

    /// Sends a signal to the command alone.
    pub fn forward(&self, signal: Signal) {
        // After its end, the id may be reused.
        if self.child.id().is_some() {
            let _ = kill_process(self.pid, signal);
        }
    }

    /// Sends SIGTERM to the command and its child processes.
    pub fn terminate_all(&self) {
        self.signal_all(Signal::TERM);
    }

    /// Sends SIGKILL to the command and its child processes.
    pub fn kill_all(&self) {
        self.signal_all(Signal::KILL);
        self.forward(Signal::KILL);
    }

    /// After the command has exited: waits for its child processes, and kills those left at `deadline`.
    pub async fn wait_for_children(&self, deadline: Instant) {
        while test_kill_process_group(self.pid).is_ok() || !self.in_shared_group().is_empty() {
            if Instant::now() >= deadline {
                return self.signal_all(Signal::KILL);
            }
            sleep(POLL_INTERVAL).await;
            self.reap_orphans();
        }
    }

    fn reap_orphans(&self) {
        let all = own_children().into_iter().filter_map(Pid::from_raw);
        for orphan in all.filter(|pid| *pid != self.pid) {
            // Returns at once if the process is still running.
            let _ = waitpid(Some(orphan), WaitOptions::NOHANG);
        }
    }

    /// A command may start a group of its own also at a terminal. The calls fail for what has ended.
    fn signal_all(&self, signal: Signal) {
        for pid in self.in_shared_group() {
            let _ = kill_process(pid, signal);
        }
        let _ = kill_process_group(self.pid, signal);
    }

    /// The command and its descendants, as far as they run in the group of this process.
    fn in_shared_group(&self) -> Vec<Pid> {
        let Some(group) = &self.shared_group else {
            return Vec::new();
        };
        let mut unseen = own_children();
        unseen.retain(|pid| !group.earlier_children.contains(pid));
        let mut found = Vec::new();
        while let Some(pid) = unseen.pop() {
            unseen.extend(children(pid));
            if Stat::of(pid).is_some_and(|it| it.is_alive() && it.group == group.id) {
                found.extend(Pid::from_raw(pid));
            }
        }
        found
    }
}

fn own_children() -> Vec<i32> {
    children(getpid().as_raw_pid())
}

const POLL_INTERVAL: Duration = Duration::from_millis(5);
