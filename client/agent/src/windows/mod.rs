//! What only the agent for Windows has. The calls of the system are in `holdfast_os`.
//!
//! `service` installs and runs the agent as a service, and `event_log` is its log. `unit` follows and restarts the service of a set,
//! `certificates` fills the machine's store, `settings` refuses what Windows cannot do, and `machine` checks what no test could.
//!
//! Three files take the place of modules for Linux: `no_failover`, `no_systemd` and `reload_requests`.

pub(crate) mod certificates;
mod event_log;
mod machine;
mod service;
pub(crate) mod settings;
pub(crate) mod unit;

pub(crate) use self::{event_log::log_events, machine::check_machine, service::run};
