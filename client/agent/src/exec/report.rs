//! Reports the revision of the command's variables to the cluster, where `kvctl fleet` shows it.

use std::{sync::Arc, time::Duration};

use holdfast_client::{Client, Place, Report, Reporter, Subject};
use holdfast_model::report::ItemKind;
use holdfast_os::Signal;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{OnChange, instance::Instance, runner::RunningEnvironment, watcher::EnvironmentState};
use crate::{
    monitor::{ServiceHealth, health_item},
    values::MirrorPool,
};

/// The identity of the reports.
pub(crate) struct FleetReporter {
    pub(crate) instance: Instance,
    pub(crate) prefixes: Vec<String>,
    pub(crate) place: Place,
    pub(crate) on_change: OnChange,
    pub(crate) reveals: bool,
    pub(crate) mirrors: Arc<MirrorPool>,
}

/// The reports about a running command.
pub(crate) struct Reporting {
    task: JoinHandle<()>,
    source: Arc<FleetReporter>,
    reporter: Reporter,
    state: watch::Receiver<EnvironmentState>,
    running: watch::Receiver<RunningEnvironment>,
    first_at: Instant,
}

impl FleetReporter {
    /// Reports every change. With secrets, this waits for the first report if a server answers, so that no rotation overlooks
    /// the command. Other jobs are not reported if they end within a few seconds.
    pub(crate) async fn start(
        self,
        client: &Client,
        state: watch::Receiver<EnvironmentState>,
        running: watch::Receiver<RunningEnvironment>,
    ) -> Reporting {
        let reporter = client.reporter(&self.instance.name);
        let mut first_at = Instant::now();
        if self.reveals {
            let first = state.borrow().clone();
            self.tell(&reporter, &first, &running.borrow());
            if !first.is_offline {
                reporter.sent(FIRST_REPORT_TIMEOUT).await;
            }
        } else {
            first_at += FIRST_REPORT_DELAY;
        }
        let source = Arc::new(self);
        let following =
            Arc::clone(&source).follow(reporter.clone(), state.clone(), running.clone());
        let task = tokio::spawn(async move {
            sleep_until(first_at).await;
            following.await;
        });
        Reporting {
            task,
            source,
            reporter,
            state,
            running,
            first_at,
        }
    }

    async fn follow(
        self: Arc<Self>,
        reporter: Reporter,
        mut state: watch::Receiver<EnvironmentState>,
        mut running: watch::Receiver<RunningEnvironment>,
    ) {
        loop {
            let (current_state, current_run) = (
                state.borrow_and_update().clone(),
                running.borrow_and_update().clone(),
            );
            self.tell(&reporter, &current_state, &current_run);
            let changed = tokio::select! {
                changed = state.changed() => changed,
                changed = running.changed() => changed,
                () = sleep(CACHE_INTERVAL) => Ok(()),
            };
            if changed.is_err() {
                return;
            }
        }
    }

    fn tell(&self, reporter: &Reporter, state: &EnvironmentState, running: &RunningEnvironment) {
        for prefix in &self.prefixes {
            reporter.tell(self.report(prefix, state, running));
        }
    }

    fn report(
        &self,
        prefix: &str,
        state: &EnvironmentState,
        running: &RunningEnvironment,
    ) -> Report {
        let subject = Subject::config(prefix);
        let latest = &state.environment;
        let troubles = self.mirrors.problems(&[]).join("; ");
        let mut report = if let Some(why) = &state.problem {
            Report::rejected(subject, running.revision, state.offered, why)
        } else if latest.has_same_variables(&running.environment) || !troubles.is_empty() {
            let mut report = Report::applied(subject, running.revision);
            report.detail = troubles;
            report
        } else {
            let why = match self.on_change {
                OnChange::Restart => "the command is being restarted",
                OnChange::Nothing => "the command keeps the variables with which it was started",
                OnChange::Signal(_) => {
                    "the command received a signal; its variables are those with which it was started"
                }
            };
            Report::pending(subject, running.revision, latest.revision(), why)
        };
        report.age = state.confirmed.map(|confirmed| confirmed.elapsed());
        report.offline = state.is_offline;
        report.node = self.place.node_name().map(str::to_owned);
        report.roles = self.place.roles().to_vec();
        // Any other command would never use the new values, and so revert a good change.
        if self.on_change == OnChange::Restart {
            report.items = vec![ItemKind::Rollouts.into()];
            if running.is_on_trial {
                report.items.push(ItemKind::HealthUnchecked.into());
            }
        }
        report
    }
}

impl Reporting {
    /// Leaves the fleet. A command that follows changes is a service: if it has failed, it stays and becomes a finding.
    pub(crate) async fn end(self, code: Option<u8>) {
        self.task.abort();
        let orderly = [0, 128 + Signal::TERM.as_raw(), 128 + Signal::INT.as_raw()];
        let is_orderly = code.is_some_and(|code| orderly.contains(&code.into()));
        let is_service = self.source.on_change != OnChange::Nothing;
        // A job that has run from its cache does not wait for a server.
        let has_reported = if self.source.reveals {
            !self.state.borrow().is_offline || self.reporter.status().taken.is_some()
        } else {
            Instant::now() >= self.first_at
        };
        // Without a server, the reports become stale.
        if is_service && !is_orderly {
            self.report_failure(code);
            self.reporter.sent(LEAVE_TIMEOUT).await;
        } else if is_service || has_reported {
            let subjects = Vec::from_iter(self.source.prefixes.iter().map(Subject::config));
            let leaving = subjects.iter().map(|it| self.reporter.withdraw(it));
            let _ = timeout(LEAVE_TIMEOUT, futures::future::join_all(leaving)).await;
        }
    }

    fn report_failure(&self, code: Option<u8>) {
        let health = ServiceHealth::Unhealthy(code.map_or_else(
            || "the command could not be started".to_owned(),
            |code| format!("the command has ended with exit code {code}"),
        ));
        let (state, running) = (self.state.borrow(), self.running.borrow());
        for prefix in &self.source.prefixes {
            let mut report = self.source.report(prefix, &state, &running);
            report.items.retain(|item| !ItemKind::Health.matches(item));
            report.items.push(health_item(&health));
            self.reporter.tell(report);
        }
    }
}

const FIRST_REPORT_DELAY: Duration = Duration::from_secs(3);
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const CACHE_INTERVAL: Duration = Duration::from_secs(5);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);
