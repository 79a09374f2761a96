//! The commands of `kvd`, and what only a process of its own needs: logs and systemd.
//!
//! [`command`] parses the command line; each other module is one command or what several commands share.
//! Nothing outside of this folder depends on it.

pub(crate) mod command;
pub(crate) mod demo;
pub(crate) mod dev;
mod issuer;
mod orphan;
mod owner;
mod recovery_shares;
mod root_identity;
pub(crate) mod run;
mod service_dir;
mod start;
mod systemd;
pub(crate) mod telemetry;
