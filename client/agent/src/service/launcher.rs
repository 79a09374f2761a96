//! Starts the guard of a service, or finds the one that an earlier agent has started.
//!
//! Under systemd, a guard is a unit of its own: a restart of the agent would end its children, and systemd ends the service
//! if the guard fails.

use std::{
    io,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use holdfast_guard::{Deadline, Family, Guarded};
use holdfast_model::service::ServiceName;
use holdfast_os::{Replacement, Start as _, modes};
use tokio::fs;

use super::{candidate::Complaint, guard::Plan, systemctl::SystemctlError, unit::Unit};
use crate::settings::ServiceSettings;

/// The place of a service's guard.
pub(super) struct Launcher {
    folder: PathBuf,
    /// Names its files and its unit.
    instance: String,
    is_unit: bool,
}

/// Why a guard has not started.
#[derive(Debug, thiserror::Error)]
pub(super) enum LaunchError {
    #[error("could not start its guard in {folder}: {1}", folder = .0.display())]
    Io(PathBuf, io::Error),
    #[error(transparent)]
    Unit(#[from] SystemctlError),
}

impl Launcher {
    pub(super) fn new(service: &ServiceSettings, state: &Path) -> Self {
        let stem = service
            .unit
            .as_ref()
            .and_then(|unit| unit.strip_suffix(".service"));
        let is_unit = stem.is_some()
            || std::env::var_os("HOLDFAST_GUARDS").is_some_and(|kind| kind == "systemd");
        Self {
            folder: if is_unit {
                UNIT_FOLDER.into()
            } else {
                state.join("guards")
            },
            instance: stem.map_or_else(|| format!("exec:{}", service.name), str::to_owned),
            is_unit,
        }
    }

    /// The guard's unit, unless it is a child of the agent.
    pub(super) fn unit(&self) -> Option<Unit> {
        self.is_unit.then(|| Unit::guard(&self.instance))
    }

    /// Whether a guard runs, or was killed. Only the agent's unit says where they run, so a command looks in both places.
    pub(super) fn has_guard(&self) -> bool {
        let in_unit = Path::new(UNIT_FOLDER).join(format!("{}.sock", self.instance));
        self.socket().exists() || in_unit.exists()
    }

    /// Returns the guard that runs. If it was killed together with the agent, ends what it has left.
    pub(super) async fn adopt(&self, service: &ServiceName) -> Option<(Guarded, Plan)> {
        let adopted = Guarded::adopt::<Plan>(&self.socket()).await;
        if adopted.is_none()
            && let Ok(text) = fs::read(self.file("processes")).await
            && let Ok(mut left) = serde_json::from_slice::<Family>(&text)
        {
            left.end().await;
        }
        // After a change of the name, the old service runs out.
        adopted.filter(|(_, plan)| plan.service == *service)
    }

    pub(super) async fn launch(
        &self,
        plan: &Plan,
        deadline: impl FnOnce() -> Deadline,
    ) -> Result<Guarded, LaunchError> {
        let failed = |error| LaunchError::Io(self.folder.clone(), error);
        let socket = self.socket();
        modes::create_private_folder(&self.folder).map_err(failed)?;
        match self.unit() {
            Some(unit) => {
                let lines = plan
                    .program
                    .variables
                    .iter()
                    .map(|(name, value)| format!("{name}={value}\n"));
                // systemd reads the path as a pattern, in which a backslash only escapes.
                let name = format!("{}.env", self.instance.replace('\\', ""));
                fs::write(self.folder.join(name), lines.collect::<String>())
                    .await
                    .map_err(failed)?;
                unit.start(false).await?;
            }
            None => {
                let mut command = Guarded::command(&socket);
                for name in ["NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC"] {
                    command.env_remove(name);
                }
                command.stdin(Stdio::null()).start().map_err(failed)?;
            }
        }
        Guarded::start(&socket, plan, deadline, false)
            .await
            .map_err(failed)
    }

    /// Keeps a note of the service's processes, for the next agent.
    pub(super) async fn remember(&self, guard: &Guarded) -> ! {
        let (mut noted, mut complaint) = (Family::default(), Complaint::default());
        if self.is_unit {
            std::future::pending::<!>().await;
        }
        loop {
            let processes = guard.processes();
            if processes != noted {
                let writing = async {
                    let (path, text) = (self.file("processes"), serde_json::to_vec(&processes)?);
                    let write = move || {
                        Replacement::begin(path, 0o666)?
                            .with(&text)?
                            .commit_without_sync()
                    };
                    tokio::task::spawn_blocking(write).await?
                };
                match writing.await {
                    Ok(()) => noted = processes,
                    Err(error) => complaint.log(
                        "could not note the processes of a service",
                        error.to_string(),
                    ),
                }
            }
            tokio::time::sleep(NOTE_INTERVAL).await;
        }
    }

    /// After the guard is done: waits for the units, which systemd may still be killing.
    pub(super) async fn settle(&self, plan: &Plan) {
        for unit in plan.units().0 {
            if !unit.is_gone().await {
                unit.kill().await;
            }
        }
    }

    /// Whether it is certain that neither a guard nor the service runs. Without systemd, [`Self::adopt`] has ended its processes.
    pub(super) async fn is_vacant(&self, service: &ServiceSettings) -> bool {
        let units = service.units().into_iter().map(str::to_owned).map(Unit);
        for unit in Vec::from_iter(self.unit().into_iter().chain(units)) {
            if !unit.is_gone().await {
                return false;
            }
        }
        Guarded::is_absent(&self.socket()).await
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.file("sock")
    }

    fn file(&self, extension: &str) -> PathBuf {
        self.folder.join(format!("{}.{extension}", self.instance))
    }
}

/// `kvagent-guard@.service` and `failover.conf` name it, too.
const UNIT_FOLDER: &str = "/run/kvagent/guards";
const NOTE_INTERVAL: Duration = Duration::from_millis(500);
