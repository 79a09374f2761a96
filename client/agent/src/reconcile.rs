//! Keeps sets of files up to date: one task per set, which installs changes and runs the set's hook.

mod app;
mod capture;
mod certificate_status;
mod deletion;
mod error;
mod fallback;
mod held_keys;
pub(crate) mod hook;
mod hook_run;
mod installation;
mod probe;
mod reconciler;
mod rollout;
mod schedule;
pub(crate) mod service_health;
mod supervisor;
mod trial;

#[cfg(windows)]
pub(crate) use self::app::Reinstall;
pub(crate) use self::{error::ReconcileError, reconciler::Reconciler, supervisor::Supervisor};

const WRITE_PANICKED: &str = "writing the files panicked; this is a bug in kvagent";
