//! The newest health report, and the request rates between reports.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use holdfast_client::{ClusterHealth, ReadError, Traffic};

use crate::command::cluster::status::is_reduced;

pub(super) struct Monitor {
    pub(super) health: ClusterHealth,
    pub(super) received: Instant,
    /// Why the last poll failed. `health` is outdated then.
    pub(super) failure: Option<String>,
    /// Oldest first, within [`WINDOW`].
    pub(super) samples: VecDeque<Sample>,
}

/// Requests per second on all nodes.
pub(super) struct Sample {
    pub(super) at: Instant,
    pub(super) reads: f64,
    pub(super) writes: f64,
}

impl Monitor {
    pub(super) fn new(health: ClusterHealth) -> Self {
        Self {
            health,
            received: Instant::now(),
            failure: None,
            samples: VecDeque::new(),
        }
    }

    /// Why the report may no longer be true. A poll takes a while to fail.
    pub(super) fn why_outdated(&self) -> Option<String> {
        let is_late = self.received.elapsed() > MAX_AGE;
        let late = || is_late.then(|| "the cluster has not answered for a while".to_owned());
        self.failure.clone().or_else(late)
    }

    /// Whether the report says nothing, because the operator has no role.
    pub(super) fn has_no_role(&self) -> bool {
        self.failure.is_none() && is_reduced(&self.health.status)
    }

    pub(super) fn record(&mut self, health: Result<ClusterHealth, ReadError>) {
        let health = match health {
            Ok(health) => health,
            Err(error) => {
                self.failure = Some(error.to_string());
                return;
            }
        };
        let at = Instant::now();
        // A node that was unreachable has no earlier count, and a restarted one counts from zero.
        let rate = |count: fn(&Traffic) -> u64| {
            let served = health.traffic.iter().filter_map(|now| {
                let before = self
                    .health
                    .traffic
                    .iter()
                    .find(|before| before.node == now.node)?;
                Some(count(now).checked_sub(count(before)).unwrap_or(count(now)))
            });
            served.sum::<u64>() as f64 / (at - self.received).as_secs_f64()
        };
        let (reads, writes) = (rate(|node| node.reads), rate(|node| node.writes));
        self.samples.retain(|sample| at - sample.at <= WINDOW);
        self.samples.push_back(Sample { at, reads, writes });
        self.health = health;
        self.received = at;
        self.failure = None;
    }
}

/// The longest time that a chart shows.
const WINDOW: Duration = Duration::from_secs(600);
const MAX_AGE: Duration = Duration::from_secs(8);
