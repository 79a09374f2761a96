//! A program as the child of the guard. Orphans become the guard's children, so no descendant gets away.

use std::{
    cell::Cell,
    ffi::OsString,
    io::{self, IsTerminal as _},
    os::unix::process::CommandExt as _,
    process::Command,
    rc::Rc,
    time::Duration,
};

use holdfast_os::{Start as _, Stat, mark_descendants};
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, kill_process_group, set_child_subreaper, wait,
};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

use crate::{Ending, Family, Workload};

/// How to start a program. It inherits the rest from the guard.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProgramPlan {
    /// The program and its arguments.
    pub command: Vec<OsString>,
    /// Additional environment variables.
    pub variables: Vec<(String, String)>,
    /// The process group that it joins; 0: one of its own.
    pub group: i32,
    /// Whether its other processes stay if it exits by itself, without a signal or an interruption.
    pub leaves_background: bool,
    /// Whether settings name it, and not the caller. Root then refuses a program that another user can change.
    pub is_from_settings: bool,
}

/// A [`Workload`] that is a program.
pub struct Program {
    plan: ProgramPlan,
    state: Rc<State>,
}

#[derive(Default)]
struct State {
    /// Until it has ended.
    pid: Cell<Option<Pid>>,
    is_interrupted: Cell<bool>,
    /// Whether its other processes stay.
    is_released: Cell<bool>,
}

impl ProgramPlan {
    /// The group for a command of this process. At a terminal, only the foreground group can read the keyboard.
    pub fn group_at_terminal() -> i32 {
        let own = Stat::of(getpid().as_raw_pid()).filter(|_| io::stdin().is_terminal());
        own.map_or(0, |own| own.group)
    }
}

impl Program {
    /// Does not start it yet.
    pub fn new(plan: ProgramPlan) -> Self {
        let state = Rc::default();
        Self { plan, state }
    }

    async fn start_and_wait(&self, tell: impl Fn(Option<Ending>)) -> io::Result<Ending> {
        let [program, arguments @ ..] = &self.plan.command[..] else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        set_child_subreaper(Some(getpid()))?;
        mark_descendants();
        let mut ended = signal(SignalKind::child())?;
        let mut command = if self.plan.is_from_settings {
            holdfast_os::command(program, arguments)?.into_std()
        } else {
            let mut command = Command::new(program);
            command.args(arguments);
            command
        };
        command.envs(self.plan.variables.clone());
        // These are meant for the guard.
        if std::env::var("WATCHDOG_PID") == Ok(getpid().as_raw_pid().to_string()) {
            for name in ["NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC"] {
                command.env_remove(name);
            }
        }
        let child = command.process_group(self.plan.group).start()?;
        self.state.pid.set(Some(Pid::from_child(&child)));
        tell(None);
        loop {
            if let Some(ending) = self.reap() {
                return Ok(ending);
            }
            ended.recv().await;
        }
    }

    /// Waits for the children that have ended. Returns how the program did, if it is among them.
    fn reap(&self) -> Option<Ending> {
        let mut ending = None;
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if self.state.pid.get() == Some(pid) {
                self.state.pid.set(None);
                let signalled = status.terminating_signal().map(Ending::Signalled);
                ending = status.exit_status().map(Ending::Exited).or(signalled);
            }
        }
        ending
    }

    /// The kernel knows of children that a list of processes could miss.
    fn is_gone(&self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some(_)) => {}
                Ok(None) => return self.state.is_released.get(),
                Err(_) => return true,
            }
        }
    }
}

impl Workload for Program {
    async fn run(&mut self, tell: impl Fn(Option<Ending>)) {
        let ending = self.start_and_wait(&tell).await.unwrap_or_else(|error| {
            let program = self.plan.command.first().cloned().unwrap_or_default();
            Ending::NotStarted(format!("could not start {}: {error}", program.display()))
        });
        let has_exited = matches!(ending, Ending::Exited(_)) && !self.state.is_interrupted.get();
        let is_released = self.plan.leaves_background && has_exited;
        self.state.is_released.set(is_released);
        tell(Some(match ending {
            Ending::Exited(0) if !self.plan.leaves_background && !self.is_gone() => Ending::Other(
                "it went to the background; start it so that it stays in the foreground".to_owned(),
            ),
            ending => ending,
        }));
    }

    async fn stop(&mut self) {
        if !self.is_gone() {
            family().signal(Signal::TERM);
        }
        while !self.is_gone() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn kill(&mut self) {
        while !self.is_gone() {
            family().kill();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn interrupter(&self) -> impl Fn() + use<> {
        let (state, has_group) = (Rc::clone(&self.state), self.plan.group == 0);
        move || {
            let Some(pid) = state.pid.get() else { return };
            state.is_interrupted.set(true);
            // Fails only if it has just ended.
            let _ = if has_group {
                kill_process_group(pid, Signal::TERM)
            } else {
                kill_process(pid, Signal::TERM)
            };
        }
    }
}

fn family() -> Family {
    Family::below(getpid().as_raw_pid())
}

const POLL_INTERVAL: Duration = Duration::from_millis(5);
