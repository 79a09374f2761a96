//! Asks systemd and gives it orders, through `systemctl`.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

pub(crate) use holdfast_os::systemctl::SystemctlError;
use holdfast_os::{Process, Start as _, systemctl};
use parking_lot::Mutex;
use tokio::{process::Command, time::Instant};

/// What `systemctl show` says.
pub(crate) struct Properties(HashMap<String, String>);

impl Properties {
    /// `names` are separated by commas.
    pub(crate) async fn of(unit: &str, names: &str) -> Result<Self, SystemctlError> {
        let text = systemctl(&["show", "--property", names, "--", unit]).await?;
        Ok(Self(systemctl::properties(&text)))
    }

    /// The properties in [`STATE`], for callers that ask all the time.
    ///
    /// Each question starts a program. So the answer for a running unit is used again while its main process lives.
    pub(crate) async fn state_of(unit: &str) -> Result<Arc<Self>, SystemctlError> {
        let known = STATES.lock().get(unit).cloned();
        if let Some((state, asked_at)) = known
            && asked_at.elapsed() < MAX_AGE
            && state.still_runs()
        {
            return Ok(state);
        }
        let asked_at = Instant::now();
        let state = Arc::new(Self::of(unit, STATE).await?);
        let entry = (Arc::clone(&state), asked_at);
        STATES.lock().insert(unit.to_owned(), entry);
        Ok(state)
    }

    /// Says that the unit has ended, with its result unless that is a success.
    pub(crate) fn why_ended(&self, unit: &str) -> String {
        match self.get("Result") {
            "success" => format!("{unit} has ended"),
            result => format!("{unit} has ended with the result {result}"),
        }
    }

    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// In the middle of `systemctl restart`, it has a job.
    pub(crate) fn is_inactive(&self) -> bool {
        matches!(self.get("ActiveState"), "inactive" | "failed") && self.get("Job").is_empty()
    }

    /// Needs `ControlGroup` and `TasksCurrent`.
    pub(crate) fn has_processes(&self) -> bool {
        !self.get("ControlGroup").is_empty() && self.get("TasksCurrent") != "0"
    }

    fn still_runs(&self) -> bool {
        let is_alive = |pid| matches!(Process::open(pid), Ok(Some(_)));
        let was_steady = self.get("ActiveState") == "active" && self.get("Job").is_empty();
        was_steady && self.get("MainPID").parse().is_ok_and(is_alive)
    }
}

/// Whether the machine shuts down.
pub(super) async fn is_shutting_down() -> bool {
    let state = systemctl(&["show", "--value", "--property", "SystemState"]).await;
    state.is_ok_and(|state| state.trim() == "stopping")
}

pub(crate) async fn systemctl(arguments: &[&str]) -> Result<String, SystemctlError> {
    let mut command = Command::from(systemctl::command(arguments));
    let child = command.kill_on_drop(true).start();
    let child = child.map_err(SystemctlError::Start)?;
    systemctl::result(child.wait_with_output().await)
}

/// The last state of each unit, and when it was asked for.
static STATES: Mutex<BTreeMap<String, (Arc<Properties>, Instant)>> = Mutex::new(BTreeMap::new());
const STATE: &str = "LoadState,ActiveState,SubState,Job,Result,NRestarts,MainPID,ControlGroup,TasksCurrent,Type,Listen,\
    ExecMainStartTimestampMonotonic,ExecMainExitTimestampMonotonic,ActiveExitTimestampMonotonic,\
    InactiveExitTimestampMonotonic";
const MAX_AGE: Duration = Duration::from_secs(30);
