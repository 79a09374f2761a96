//! Finds out whether this node is ready for a service, and tells the cluster.

use std::{convert::Infallible, time::Duration};

use holdfast_client::{Condition, Operation, Transaction, Value};
use holdfast_model::service::{Readiness, Service};
use tokio::time::{Instant, sleep, timeout};

use super::{
    candidate::{Candidate, Complaint, POLL_INTERVAL, RETRY_DELAY, Session},
    readiness,
};
use crate::{error::chain, settings::WithoutQuorum};

impl Session<'_> {
    /// Which older files this node may start the service with.
    pub(super) fn allowance(&self, service: Option<&Service>) -> readiness::Allowance {
        let node = &self.candidate.node;
        let allowance = service.map(|service| readiness::Allowance {
            worked: service.state.worked.clone(),
            is_last_resort: service.holder.is_none()
                && service.state.node.as_ref() == Some(node)
                && service.successors().iter().all(|other| other == node),
        });
        allowance.unwrap_or_default()
    }

    /// Keeps [`Self::problem`] up to date.
    pub(super) async fn inspect(&self) -> Infallible {
        let Candidate {
            settings,
            launcher,
            statuses,
            ..
        } = self.candidate;
        let (mut setup, mut next_setup) = (None, Instant::now());
        let mut sets = statuses.subscribe();
        loop {
            if Instant::now() >= next_setup {
                setup = readiness::setup_problems(settings, launcher)
                    .await
                    .into_iter()
                    .next();
                if self.candidate.is_shutting_down().await {
                    setup = Some("the machine shuts down".to_owned());
                }
                next_setup = Instant::now()
                    + if setup.is_some() {
                        RETRY_DELAY
                    } else {
                        SETUP_INTERVAL
                    };
            }
            let problem = setup
                .clone()
                .or_else(|| readiness::address_problem(settings, *self.is_active.borrow()));
            let allowance = self.allowance(self.last_known().as_ref());
            let problem =
                problem.or_else(|| readiness::set_problem(settings, statuses, &allowance));
            if self.problem.send_replace(problem.clone()) != problem {
                tracing::info!(
                    problem,
                    is_ready = problem.is_none(),
                    "the readiness of this node has changed"
                );
                self.refresh.notify_one();
            }
            let _ = timeout(POLL_INTERVAL, sets.changed()).await;
        }
    }

    /// Writes the readiness whenever the cluster has another.
    pub(super) async fn publish(&self) -> Infallible {
        let Candidate {
            client,
            settings,
            node,
            activity,
            ..
        } = self.candidate;
        let (agent_key, node_key) = settings
            .name
            .node_keys(node)
            .expect("the settings were checked");
        let (mut has_written, mut complaint) = (false, Complaint::default());
        loop {
            let readiness = self.until(Instant::now(), |view| {
                let activity = activity.borrow().clone();
                let readiness = Readiness {
                    problem: self.problem.borrow().clone(),
                    preference: settings.prefer.iter().position(|other| other == node),
                    hook_failure: activity.hook_failure,
                    refused_set: self.candidate.refused_set(),
                    can_stop: true,
                    can_disarm: !activity.has_old_guard,
                    continues_without_quorum: settings.without_quorum == WithoutQuorum::Continue,
                };
                match view.service.nodes.get(node).and_then(Option::as_ref) {
                    Some(agent) if agent.lease == self.lease => {
                        (agent.readiness != readiness).then_some(readiness)
                    }
                    // The first write replaces what this agent has left before a restart.
                    Some(_) if has_written => {
                        complaint.log(
                            "another agent has the name of this node; change node in the settings",
                            String::new(),
                        );
                        None
                    }
                    _ => Some(readiness),
                }
            });
            let value = Value::Json(readiness.await.to_json());
            let listing = Transaction::new()
                .when(Condition::absent(&node_key))
                .then(Operation::put(&node_key, ""));
            let transaction = Transaction::new()
                .then(Operation::put_under(&agent_key, value, Some(self.lease)))
                .then(Operation::transaction(listing));
            match client.transact(transaction, "").await {
                Ok(_) => has_written = true,
                Err(error) => {
                    complaint.log(
                        "could not publish the readiness of this node",
                        chain(&error),
                    );
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}

const SETUP_INTERVAL: Duration = Duration::from_secs(10);
