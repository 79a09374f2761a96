//! What the planner needs of the settings of a service.

use std::time::Duration;

use holdfast_model::service::ServiceName;

/// The settings of a service with failover.
#[derive(Clone, Debug)]
pub struct Rules {
    /// The name of the service, which is the same on all its candidates.
    pub name: ServiceName,
    /// Its position in the planner.
    pub index: usize,
    /// The name of this node.
    pub node: String,
    /// The positions of the sets that it needs.
    pub needs: Vec<usize>,
    /// The time after which another node takes over from a silent one.
    pub lease: Duration,
    /// Restarts on this node before the service moves.
    pub restarts: u32,
    /// The time for which a more preferred node must be ready before the service moves there.
    pub move_back: Option<Duration>,
    /// The time to become healthy, if the settings name one.
    pub start_timeout: Option<Duration>,
    /// Whether it has a health check. Otherwise only its process and its addresses are checked.
    pub has_health_check: bool,
    /// The pause between two checks.
    pub health_interval: Duration,
}

impl Rules {
    /// The time to become healthy.
    pub(super) fn start_timeout(&self) -> Duration {
        self.start_timeout.unwrap_or(START_TIMEOUT)
    }

    /// The time for a service that has run here to become healthy again. `usual` is what its last start took.
    pub(super) fn restart_timeout(&self, usual: Option<Duration>) -> Duration {
        let default = usual.map_or(START_TIMEOUT, |usual| {
            usual
                .saturating_mul(3)
                .clamp(MIN_START_TIMEOUT, START_TIMEOUT)
        });
        self.start_timeout.unwrap_or(default)
    }
}

const START_TIMEOUT: Duration = Duration::from_secs(60);
const MIN_START_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_start_timeout_is_shortened_for_a_restart() {
        let times = |start_timeout: Option<u64>| {
            let rules = Rules {
                name: "web".parse().unwrap(),
                index: 0,
                node: "n1".to_owned(),
                needs: Vec::new(),
                lease: Duration::from_secs(6),
                restarts: 3,
                move_back: None,
                start_timeout: start_timeout.map(Duration::from_secs),
                has_health_check: false,
                health_interval: Duration::from_secs(2),
            };
            let usual = [None, Some(1), Some(8), Some(40)].map(|it| it.map(Duration::from_secs));
            usual.map(|usual| rules.restart_timeout(usual).as_secs())
        };
        assert_eq!(times(None), [60, 10, 24, 60]);
        assert_eq!(times(Some(50)), [50; 4]);
    }
}
