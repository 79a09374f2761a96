//! What only the agent for Windows has. The calls of the system are in `holdfast_os`.
//!
//! `service` installs and runs the agent as a service, and `event_log` is its log. `certificates` fills the machine's store, `settings` refuses what Windows cannot do, and `machine` checks what no test could.
//!
//! Four files take the place of modules for Linux: `no_failover`, `no_systemd`, `reload_requests` and `reconcile/windows_unit`.

pub(crate) mod certificates;
mod event_log;
mod machine;
mod service;
pub(crate) mod settings;

pub(crate) use self::{event_log::log_events, machine::check_machine, service::run};
