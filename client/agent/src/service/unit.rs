//! One unit of systemd.
//!
//! The unit must be bound to its guard's unit. Then nothing starts it on a node that does not hold the service: neither a
//! boot, nor a hook, nor a person.

use std::time::Duration;

use tokio::time::sleep;

use super::systemctl::{Properties, SystemctlError, is_shutting_down, systemctl};

/// The name of a unit.
pub(super) struct Unit(pub(super) String);

impl Unit {
    /// The unit of a guard.
    pub(super) fn guard(instance: &str) -> Self {
        Self(format!("kvagent-guard@{instance}.service"))
    }

    /// Why it could not run under `guard`.
    pub(super) async fn problem(&self, guard: &Self) -> Option<String> {
        let (unit, properties) = match self.show("Id,LoadState,BindsTo,After,ExecStartPre").await {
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
        // An early unit cannot be ordered after its guard, and asks for it instead.
        let starts_later = has_guard("After") || has_guard("ExecStartPre");
        match (properties.get("LoadState"), properties.get("Id")) {
            ("not-found", _) => Some(format!(
                "systemd knows no unit {unit}; install it, or correct the name"
            )),
            ("loaded", id) if id != unit => {
                Some(format!("{unit} is another name of {id}; use that one"))
            }
            ("loaded", _) if has_guard("BindsTo") && starts_later => None,
            ("loaded", _) => Some(format!(
                "{unit} could start without its guard; copy share/holdfast/failover.conf to /etc/systemd/system/{unit}.d/, and \
                 run `systemctl daemon-reload`. For an app, repeat `kvctl app attach` instead"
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
        (properties.is_inactive(), !properties.has_processes())
    }

    async fn is_early(&self) -> bool {
        self.show("ExecStartPre")
            .await
            .is_ok_and(|it| it.get("ExecStartPre").contains("kvagent-guard@"))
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

    /// Asks it to stop, and waits until no process is left.
    pub(super) async fn stop(&self) {
        // A shutdown stops an early unit only after the agent, which waits for this.
        let mode = if self.is_early().await && is_shutting_down().await {
            "--job-mode=ignore-dependencies"
        } else {
            "--job-mode=replace"
        };
        // The state shows whether it has worked.
        let _ = self.control(&["stop", mode]).await;
        loop {
            match self.is_stopped().await {
                (true, true) => return,
                (true, false) => return self.kill().await,
                (false, _) => sleep(STOP_INTERVAL).await,
            }
        }
    }

    pub(super) async fn kill(&self) {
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

const STOP_INTERVAL: Duration = Duration::from_millis(20);
