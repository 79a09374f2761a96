//! A service of systemd, through `systemctl`.
//!
//! The unit must be bound to its guard's unit. Then nothing starts it on a node that does not hold the service: neither a
//! boot, nor a hook, nor a person.

use std::{collections::HashMap, io, process::Stdio, time::Duration};

use holdfast_guard::{Ending, Workload};
use tokio::{process::Command, time::sleep};

/// The name of a unit.
pub(super) struct Unit(pub(super) String);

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

impl Unit {
    /// The unit of a guard.
    pub(super) fn guard(instance: &str) -> Self {
        Self(format!("kvagent-guard@{instance}.service"))
    }

    /// Why it could not run under `guard`.
    pub(super) async fn problem(&self, guard: &Self) -> Option<String> {
        let (unit, properties) = match self.show("Id,LoadState,BindsTo,After").await {
            Ok(properties) => (&self.0, properties),
            Err(error) => return Some(error.to_string()),
        };
        // Names with a backslash are shown in quotes.
        let has_guard = |name| {
            properties
                .get(name)
                .replace(r"\\", r"\")
                .split([' ', '"'])
                .any(|other| other == guard.0)
        };
        match (properties.get("LoadState"), properties.get("Id")) {
            ("not-found", _) => Some(format!(
                "systemd knows no unit {unit}; install it, or correct the name"
            )),
            ("loaded", id) if id != unit => {
                Some(format!("{unit} is another name of {id}; use that one"))
            }
            ("loaded", _) if has_guard("BindsTo") && has_guard("After") => None,
            ("loaded", _) => Some(format!(
                "{unit} could start without its guard; copy share/holdfast/failover.conf to /etc/systemd/system/{unit}.d/, and \
                 run `systemctl daemon-reload`"
            )),
            (state, _) => Some(format!("{unit} is {state}; see `systemctl status {unit}`")),
        }
    }

    /// Why it could not be a guard, with or without an address.
    pub(super) async fn problem_as_guard(&self, has_address: bool) -> Option<String> {
        let properties = match self.show("LoadState,CapabilityBoundingSet").await {
            Ok(properties) => properties,
            Err(error) => return Some(error.to_string()),
        };
        if properties.get("LoadState") != "loaded" {
            return Some(
                "systemd has no usable unit kvagent-guard@.service; install that of the package"
                    .to_owned(),
            );
        }
        let is_missing =
            |name: &&str| has_address && !properties.get("CapabilityBoundingSet").contains(*name);
        let missing = ["cap_net_admin", "cap_net_raw"]
            .into_iter()
            .find(is_missing)?;
        Some(format!(
            "the address needs {}; add it to CapabilityBoundingSet= of {}",
            missing.to_uppercase(),
            self.0
        ))
    }

    /// Also after it has failed too often for systemd.
    pub(super) async fn start(&self, waits: bool) -> Result<(), SystemctlError> {
        // Fails if the unit is not loaded.
        let _ = self.control(&["reset-failed"]).await;
        let arguments = ["start", "--no-block"];
        self.control(&arguments[..if waits { 1 } else { 2 }])
            .await
            .map(drop)
    }

    /// Whether it is stopped, and whether it has no processes. Some units leave them behind.
    async fn is_stopped(&self) -> (bool, bool) {
        let Ok(properties) = self.show("ActiveState,Job,ControlGroup,TasksCurrent").await else {
            return (false, false);
        };
        let is_empty =
            properties.get("ControlGroup").is_empty() || properties.get("TasksCurrent") == "0";
        (properties.is_inactive(), is_empty)
    }

    /// Whether nothing of it runs.
    pub(super) async fn is_gone(&self) -> bool {
        self.is_stopped().await == (true, true)
    }

    async fn show(&self, properties: &str) -> Result<Properties, SystemctlError> {
        Properties::of(&self.0, properties).await
    }

    async fn control(&self, arguments: &[&str]) -> Result<String, SystemctlError> {
        systemctl(&[arguments, &["--", &self.0]].concat()).await
    }
}

impl Workload for Unit {
    async fn run(&mut self, tell: impl Fn(Option<Ending>)) {
        if let Err(error) = self.start(true).await {
            tell(Some(Ending::NotStarted(error.to_string())));
            sleep(WATCH_INTERVAL).await;
        }
        let mut restarts = None;
        loop {
            // If systemd does not answer, nothing is known.
            if let Ok(properties) = self.show("ActiveState,SubState,Job,Result,NRestarts").await {
                let now = properties.get("NRestarts").parse::<u32>().unwrap_or(0);
                let has_restarted = restarts.replace(now).is_some_and(|before| now > before);
                // Without a job, its main process has ended, and systemd may wait long for the others.
                let is_ending = properties.get("ActiveState") == "deactivating"
                    && properties.get("Job").is_empty();
                if has_restarted
                    || is_ending
                    || properties.is_inactive()
                    || properties.get("SubState") == "auto-restart"
                {
                    tell(Some(Ending::Other(match properties.get("Result") {
                        "success" => format!("{} has ended", self.0),
                        result => format!("{} has ended with the result {result}", self.0),
                    })));
                } else if properties.get("ActiveState") == "active" {
                    tell(None);
                }
            }
            sleep(WATCH_INTERVAL).await;
        }
    }

    async fn stop(&mut self) {
        // The state shows whether it has worked.
        let _ = self.control(&["stop"]).await;
        loop {
            match self.is_stopped().await {
                (true, true) => return,
                (true, false) => return self.kill().await,
                (false, _) => sleep(STOP_INTERVAL).await,
            }
        }
    }

    async fn kill(&mut self) {
        loop {
            // With the order to stop, so that Restart= has no effect. The state shows whether they have worked.
            let _ = tokio::join!(
                self.control(&["stop", "--no-block"]),
                self.control(&["kill", "--signal=KILL"])
            );
            if self.is_gone().await {
                return;
            }
            sleep(STOP_INTERVAL).await;
        }
    }
}

impl Properties {
    /// `names` are separated by commas.
    pub(crate) async fn of(unit: &str, names: &str) -> Result<Self, SystemctlError> {
        let text = systemctl(&["show", "--property", names, "--", unit]).await?;
        let pairs = text.lines().filter_map(|line| line.split_once('='));
        Ok(Self(
            pairs
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        ))
    }

    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// In the middle of `systemctl restart`, it has a job.
    pub(crate) fn is_inactive(&self) -> bool {
        matches!(self.get("ActiveState"), "inactive" | "failed") && self.get("Job").is_empty()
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
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(SystemctlError::Failed(text(&output.stderr))),
    }
}

const WATCH_INTERVAL: Duration = Duration::from_millis(500);
const STOP_INTERVAL: Duration = Duration::from_millis(20);
