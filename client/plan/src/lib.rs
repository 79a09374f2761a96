//! Decides what the agent does next: which files a service gets, when it goes back, what it publishes, and where the service runs.
//!
//! ```text
//! store, disk, systemd, timers ──events──► Planner ──effects──► executor ──► store, disk, systemd
//!                                  ▲                               │
//!                                  └────────── results ────────────┘
//! ```
//!
//! A [`Planner`] holds the state of a [service] with its [sets](set) of files. A certificate and an app are sets, too. The
//! planner follows six rules:
//!
//! 1. **Files are proven when the service has started with them and stayed healthy for ten minutes.** See `set::probation`.
//! 2. **Files are rejected only if they fail and earlier files then work, twice in a row.** See `set::search`.
//! 3. **A restart installs the files again while the service is stopped.** See `set::loading`.
//! 4. **A change touches only the files that it changes.** See `set::edits`.
//! 5. **What a package manager writes or deletes is not captured.** See `set::edits`.
//! 6. **A spare is ready only if it has no unpublished edits and passes the check.** See `service::readiness`.
//!
//! Rule 2 has a limit: a set never goes back to a secret that is older than the last one that has worked. See `set::secrets`.
//!
//! Invariants:
//!
//! 1. An event only changes the state. The effects follow from the state, so no order of events can lose one.
//! 2. A set has at most one [task](set::Task) at a time, and the executor answers each.
//! 3. What must survive a crash is in a set's [memory](set::Memory), which is saved before the task that relies on it.
//!
//! Not here: clocks, disks, networks, async code and the contents of files. The guard and the arithmetic of leases are
//! outside, too, because they must stop a service even if the planner is wrong or late.
//!
//! `tests/simulation` runs this planner on three nodes with virtual time.

mod census;
mod planner;
pub mod service;
pub mod set;
mod time;

pub use self::{
    census::{Census, Processes},
    planner::{Effect, Event, Planner},
    time::Time,
};
