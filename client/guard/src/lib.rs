//! A process that ends a service before its lease can expire.
//!
//! A supervisor (`kvagent` or `kvctl lock`) renews a lease, and passes each new [`Deadline`] to a **guard**: a second
//! process of the same program, which starts the service and stops it when the deadlines end.
//!
//! ```text
//! cluster ◄── renews ── supervisor ── deadlines ──► guard ──► service and its children
//!                       `Guarded`  ◄── reports ───  `Guard`   `Workload`
//! ```
//!
//! Invariants:
//!
//! 1. **The guard needs nobody.** It has no connection to the cluster, and writes no log and no file while the service runs.
//! 2. **Each of the two ends the service if the other is killed or paused.**
//! 3. **A deadline is a point in [`BootTime`]**, so a message that is late extends nothing, and a suspended machine counts.
//! 4. **A guard reports that it is done only when no process of the service is left.** Only then may a lease be released.
//! 5. **Messages only gain optional fields**, because a guard outlives an upgrade of its supervisor.
//! 6. **A disarmed guard has no deadline.** Its supervisor must first have made sure that nobody else can get the lease.
//!
//! Not here: leases, systemd and addresses. Nothing here helps if both processes are killed at once, or if the whole machine
//! is frozen and its clock with it.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod deadline;
mod guard;
mod guarded;
mod message;
mod program;

pub use holdfast_os::{BootTime, Family};

pub use self::{
    deadline::Deadline,
    guard::{Guard, Workload, main},
    guarded::Guarded,
    message::{Cause, Ending, Report},
    program::{Program, ProgramPlan},
};

/// The name under which a program is started as a guard. `pkill kvagent` does not match it.
const NAME: &str = "holdfast-guard";
