//! Reports the revision of the command's variables to the cluster, where `kvctl fleet` shows it.

use std::time::Duration;

use holdfast_client::{Client, Place, Report, Subject};
use tokio::{sync::watch, task::JoinHandle};

use super::{OnChange, runner::RunningEnvironment, watcher::EnvironmentState};
use crate::monitor::rollout_item;

/// The identity of the reports.
pub(crate) struct FleetReporter {
    pub(crate) instance: String,
    pub(crate) prefixes: Vec<String>,
    pub(crate) place: Place,
    pub(crate) on_change: OnChange,
}

impl FleetReporter {
    /// Reports every change, until the task is aborted. Commands that end within a few seconds are not reported:
    /// they are not services, and would be listed as stale.
    pub(crate) fn start(
        self,
        client: &Client,
        mut state: watch::Receiver<EnvironmentState>,
        mut running: watch::Receiver<RunningEnvironment>,
    ) -> JoinHandle<()> {
        let client = client.clone();
        tokio::spawn(async move {
            tokio::time::sleep(FIRST_REPORT_DELAY).await;
            let reporter = client.reporter(&self.instance);
            loop {
                let (current_state, current_run) = (
                    state.borrow_and_update().clone(),
                    running.borrow_and_update().clone(),
                );
                for prefix in &self.prefixes {
                    reporter.tell(self.report(prefix, &current_state, &current_run));
                }
                let changed = tokio::select! {
                    changed = state.changed() => changed,
                    changed = running.changed() => changed,
                };
                if changed.is_err() {
                    return;
                }
            }
        })
    }

    fn report(
        &self,
        prefix: &str,
        state: &EnvironmentState,
        running: &RunningEnvironment,
    ) -> Report {
        let subject = Subject::config(prefix);
        let latest = &state.environment;
        let mut report = if let Some(why) = &state.problem {
            Report::rejected(subject, running.revision, state.offered, why)
        } else if latest.has_same_variables(&running.environment) {
            Report::applied(subject, running.revision)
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
        report.items = vec![rollout_item()];
        report
    }
}

const FIRST_REPORT_DELAY: Duration = Duration::from_secs(3);
