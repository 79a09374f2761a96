//! The commands of `kvd`, and what only a process of its own needs: signals, logs, systemd.
//!
//! [`command`] parses the command line; each other module is one command or what several commands share.
//! Nothing outside of this folder depends on it, except [`crate::embedded`], which creates folders with [`init`] and
//! [`join`]. Without the feature `programs`, only those, [`recover`] and [`restore`] are compiled.

#[cfg(feature = "programs")]
pub mod command;
#[cfg(feature = "programs")]
pub mod demo;
#[cfg(feature = "programs")]
pub mod dev;
#[cfg(feature = "programs")]
mod orphan;
#[cfg(feature = "programs")]
mod owner;
#[cfg(feature = "programs")]
pub mod run;
#[cfg(feature = "programs")]
mod service_dir;
#[cfg(feature = "programs")]
mod systemd;
#[cfg(feature = "programs")]
pub mod telemetry;
