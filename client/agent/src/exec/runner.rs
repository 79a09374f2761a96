//! Runs the command and reacts to changes of its variables.
//!
//! Invariants:
//! 1. The command never runs twice at the same time: the next run starts after the previous one and all its child
//!    processes have ended.
//! 2. A running command is stopped for new variables only if they are valid and differ.
//! 3. A request to stop kvagent stops the command with its child processes, and no other run starts. Commands may
//!    handle INT and QUIT differently: one that keeps running for the grace period was not asked to stop.
//! 4. Only a command that may be restarted runs again after a failure, and only with the last good variables.

use std::{ffi::OsString, pin::pin, process::ExitStatus, sync::Arc, time::Duration};

use holdfast_client::internal::Trial;
use holdfast_os::{ForwardedSignals, Signal, WrappedCommand, is_stop_request};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Instant, sleep_until},
};

use super::{
    OnChange,
    child::{self, exit_code},
    environment::Environment,
    watcher::{EnvironmentState, Verdict},
};
use crate::error::{CommandError, Exit};

/// The command and its options.
pub(crate) struct CommandRunner {
    /// Program and arguments.
    pub(crate) command: Vec<OsString>,
    pub(crate) on_change: OnChange,
    /// Time between SIGTERM and SIGKILL.
    pub(crate) grace: Duration,
    pub(crate) verdicts: mpsc::UnboundedSender<Verdict>,
}

/// The variables of the running command.
#[derive(Clone)]
pub(crate) struct RunningEnvironment {
    pub(crate) environment: Arc<Environment>,
    /// The latest revision at which the variables had the same values.
    pub(crate) revision: u64,
    /// Whether the variables do not count as working yet.
    pub(crate) is_on_trial: bool,
}

/// Why the command was asked to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StopReason {
    /// kvagent is stopping.
    Shutdown,
    /// The variables have changed.
    Restart,
}

impl CommandRunner {
    /// Returns the exit code after the command has exited by itself or after a shutdown. `running_environment`
    /// receives the variables of each run.
    pub(crate) async fn run(
        self,
        mut state: watch::Receiver<EnvironmentState>,
        mut signals: ForwardedSignals,
        running_environment: watch::Sender<RunningEnvironment>,
    ) -> Result<u8, CommandError> {
        loop {
            let environment = Arc::clone(&state.borrow_and_update().environment);
            let running = child::start(&self.command, &environment)?;
            running_environment.send_replace(RunningEnvironment::new(Arc::clone(&environment)));
            let run = CommandRun {
                runner: &self,
                running,
                latest: Arc::clone(&environment),
                environment,
                stop_reason: None,
                kill_at: None,
                resume_at: None,
                on_trial_since: Some(Instant::now()),
            };
            match run
                .wait(&mut state, &mut signals, &running_environment)
                .await?
            {
                Some(code) => return Ok(code),
                None => tracing::info!("restarting the command"),
            }
        }
    }
}

impl RunningEnvironment {
    pub(crate) fn new(environment: Arc<Environment>) -> Self {
        Self {
            revision: environment.revision(),
            is_on_trial: true,
            environment,
        }
    }
}

/// One run of the command.
struct CommandRun<'a> {
    runner: &'a CommandRunner,
    running: WrappedCommand,
    environment: Arc<Environment>,
    /// The latest variables, for which `on_change` has been handled.
    latest: Arc<Environment>,
    stop_reason: Option<StopReason>,
    kill_at: Option<Instant>,
    /// When the command counts as having handled INT or QUIT itself.
    resume_at: Option<Instant>,
    /// When it was started, until its variables count as working.
    on_trial_since: Option<Instant>,
}

impl CommandRun<'_> {
    /// Returns the exit code, or `None` if the command should be started again.
    async fn wait(
        mut self,
        state: &mut watch::Receiver<EnvironmentState>,
        signals: &mut ForwardedSignals,
        running_environment: &watch::Sender<RunningEnvironment>,
    ) -> Result<Option<u8>, CommandError> {
        let status = loop {
            tokio::select! {
                // Ctrl-C may have ended the command, which is then no failure.
                biased;
                (signal, is_from_terminal) = signals.next() => self.forward(signal, is_from_terminal),
                status = self.running.wait() => break status,
                () = until(self.kill_at) => {
                    tracing::warn!("the command did not exit in time; killing it");
                    self.running.kill_all();
                    self.kill_at = None;
                }
                () = until(self.resume_at) => self.resume(),
                () = until(self.on_trial_since.map(|since| since + Trial::PASS_TIME)) => {
                    self.pass();
                    running_environment.send_modify(|running| running.is_on_trial = false);
                }
                Ok(()) = state.changed() => {
                    let latest = Arc::clone(&state.borrow_and_update().environment);
                    self.handle_change(latest, running_environment);
                }
            }
        };
        let status = status.map_err(|error| {
            let why = format!("could not wait for the command: {error}");
            CommandError::new(Exit::Failed, why)
        })?;
        let has_worked = match self.stop_reason {
            None => status.success(),
            // It has run until it was asked to stop.
            Some(_) => self
                .on_trial_since
                .is_some_and(|since| since.elapsed() >= Trial::TICK),
        };
        if has_worked {
            self.pass();
        }
        match self.stop_reason {
            Some(StopReason::Restart) => Ok(self.wait_for_children(status, signals).await),
            Some(StopReason::Shutdown) => {
                self.running.terminate_all();
                self.running.wait_for_children(self.deadline()).await;
                Ok(Some(exit_code(status)))
            }
            None if self.falls_back(status).await => {
                self.kill_at = Some(Instant::now() + self.runner.grace);
                self.running.terminate_all();
                Ok(self.wait_for_children(status, signals).await)
            }
            // Background processes keep running if the command exits by itself.
            None => Ok(Some(exit_code(status))),
        }
    }

    fn pass(&mut self) {
        if self.on_trial_since.take().is_some() {
            // Fails only if the mirrors have stopped.
            let _ = self
                .runner
                .verdicts
                .send(Verdict::Worked(Arc::clone(&self.environment)));
        }
    }

    /// Whether the command, which has just failed, starts again with the last good variables.
    async fn falls_back(&self, status: ExitStatus) -> bool {
        let (answer, answered) = oneshot::channel();
        let verdict = Verdict::Failed(Arc::clone(&self.environment), exit_code(status), answer);
        self.on_trial_since.is_some()
            && self.runner.on_change == OnChange::Restart
            && self.runner.verdicts.send(verdict).is_ok()
            && answered.await == Ok(true)
    }

    fn forward(&mut self, signal: Signal, is_from_terminal: bool) {
        if !is_from_terminal {
            self.running.forward(signal);
        }
        if !is_stop_request(signal) {
            return;
        }
        // INT or QUIT does not revoke an earlier request to stop.
        let is_stopping = self.stop_reason.is_some() && self.resume_at.is_none();
        self.stop_reason = Some(StopReason::Shutdown);
        let grace_ends = Instant::now() + self.runner.grace;
        if signal == Signal::TERM {
            self.kill_at.get_or_insert(grace_ends);
            self.resume_at = None;
        } else if !is_stopping {
            self.resume_at = Some(grace_ends);
        }
    }

    /// The command has handled INT or QUIT and keeps running. Changes since then are applied now.
    fn resume(&mut self) {
        tracing::info!("the command keeps running after INT or QUIT");
        self.resume_at = None;
        self.stop_reason = None;
        if matches!(self.runner.on_change, OnChange::Restart) {
            self.stop_for_restart();
        }
    }

    fn handle_change(
        &mut self,
        latest: Arc<Environment>,
        running_environment: &watch::Sender<RunningEnvironment>,
    ) {
        let revision = latest.revision();
        if latest.has_same_variables(&self.environment) {
            running_environment.send_modify(|running| running.revision = revision);
        }
        if latest.has_same_variables(&self.latest) {
            return;
        }
        self.latest = latest;
        match self.runner.on_change {
            OnChange::Nothing => {
                tracing::info!(
                    revision,
                    "the variables changed; the command keeps the old values"
                );
            }
            OnChange::Signal(signal) => {
                tracing::info!(revision, %signal, "the variables changed; sending a signal");
                self.running.forward(signal.get());
            }
            OnChange::Restart => self.stop_for_restart(),
        }
    }

    /// Asks the command to stop, unless it already was or its variables are equal to the latest ones.
    fn stop_for_restart(&mut self) {
        if self.stop_reason.is_some() || self.latest.has_same_variables(&self.environment) {
            return;
        }
        let revision = self.latest.revision();
        tracing::info!(revision, "the variables changed; stopping the command");
        self.stop_reason = Some(StopReason::Restart);
        self.kill_at = Some(Instant::now() + self.runner.grace);
        self.running.terminate_all();
    }

    /// When remaining child processes are killed.
    fn deadline(&self) -> Instant {
        match (self.stop_reason, self.kill_at) {
            (_, Some(kill_at)) => kill_at,
            (Some(StopReason::Shutdown), None) => Instant::now() + self.runner.grace,
            _ => Instant::now(),
        }
    }

    /// Returns `None` if the command can be started again, or its exit code if kvagent should stop meanwhile.
    async fn wait_for_children(
        self,
        status: ExitStatus,
        signals: &mut ForwardedSignals,
    ) -> Option<u8> {
        let mut children = pin!(self.running.wait_for_children(self.deadline()));
        tokio::select! {
            biased;
            _ = signals.next_stop() => {
                // The child processes still have their grace period.
                children.await;
                Some(exit_code(status))
            }
            () = &mut children => None,
        }
    }
}

async fn until(due: Option<Instant>) {
    match due {
        Some(due) => sleep_until(due).await,
        None => std::future::pending().await,
    }
}
