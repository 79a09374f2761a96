//! Asks systemd and gives it orders, through `systemctl`.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use holdfast_os::Process;
use parking_lot::Mutex;
use tokio::{process::Command, time::Instant};

/// What `systemctl show` says.
pub(crate) struct Properties(HashMap<String, String>);

/// Why `systemctl` has not succeeded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SystemctlError {
    #[error("could not start systemctl: {0}")]
    Start(io::Error),
    /// With its error output.
    #[error("systemctl: {}", .0.lines().next().unwrap_or("failed"))]
    Failed(String),
}

impl Properties {
    /// `names` are separated by commas.
    pub(crate) async fn of(unit: &str, names: &str) -> Result<Self, SystemctlError> {
        let text = systemctl(&["show", "--property", names, "--", unit]).await?;
        let mut properties = HashMap::<String, String>::new();
        for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
            // Each of several commands has a line of its own.
            properties
                .entry(name.to_owned())
                .or_default()
                .push_str(value);
        }
        Ok(Self(properties))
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

    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// In the middle of `systemctl restart`, it has a job.
    pub(crate) fn is_inactive(&self) -> bool {
        matches!(self.get("ActiveState"), "inactive" | "failed") && self.get("Job").is_empty()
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
    let mut command = Command::new("systemctl");
    command
        .arg("--no-ask-password")
        .args(arguments)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    // It would send its own errors there.
    let output = command.env_remove("NOTIFY_SOCKET").output().await;
    let output = output.map_err(SystemctlError::Start)?;
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(SystemctlError::Failed(text(&output.stderr)))
    }
}

/// The last state of each unit, and when it was asked for.
static STATES: Mutex<BTreeMap<String, (Arc<Properties>, Instant)>> = Mutex::new(BTreeMap::new());
const STATE: &str = "LoadState,ActiveState,SubState,Job,Result,NRestarts,MainPID,ControlGroup,\
    ExecMainStartTimestampMonotonic,ExecMainExitTimestampMonotonic,ActiveExitTimestampMonotonic,\
    InactiveExitTimestampMonotonic";
const MAX_AGE: Duration = Duration::from_secs(30);
