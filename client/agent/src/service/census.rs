//! Looks for the processes of units that systemd calls active. The planner's [`Census`] says what follows.

use holdfast_app::is_socket;
use holdfast_plan::{Census, Processes};
use parking_lot::Mutex;

use super::Properties;
use crate::settings::HealthSettings;

pub(crate) struct UnitCensus {
    census: Mutex<Census>,
    /// The state of the unit is no evidence for itself.
    has_check: bool,
}

impl UnitCensus {
    pub(crate) fn new(health: Option<&HealthSettings>) -> Self {
        // `kvctl app add` has seen the processes of such a unit.
        let listening = health.and_then(|it| it.listening.clone());
        Self {
            census: Mutex::new(Census::new(listening.unwrap_or_default())),
            has_check: health.is_some_and(|it| it.unit().is_none()),
        }
    }

    /// Why the service has ended, if one of its units has.
    pub(crate) async fn ending(&self, units: &[&str], is_healthy: bool) -> Option<String> {
        let is_healthy = self.has_check.then_some(is_healthy);
        for unit in units.iter().filter(|it| !is_socket(it)) {
            let state = Properties::state_of(unit).await.ok()?;
            if state.get("ActiveState") != "active" || state.get("Type") == "oneshot" {
                continue;
            }
            let found = match state.get("MainPID") {
                _ if !state.has_processes() => Processes::None,
                "0" => Processes::Unwatched,
                _ => Processes::Watched,
            };
            if self.census.lock().has_ended(unit, found, is_healthy) {
                return Some(format!("{unit} has no processes any more"));
            }
        }
        None
    }
}
