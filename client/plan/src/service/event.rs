//! What the planner asks the executor of a service to do, and what it learns in return.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use holdfast_model::service::{self as record, Port, Service};
use holdfast_proto::LeaseId;

use super::Obstacle;
use crate::Time;

/// An effect for a service.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Reads the record now. Ends with [`Event::Viewed`], if the cluster answers.
    Refresh,
    /// Tries to become the holder. Ends with [`Event::TookOver`].
    TakeOver {
        /// The record, which must not have changed.
        service: Arc<Service>,
        /// The sets that must have seen every change up to `revision`.
        current: Vec<usize>,
        /// When the service was first seen without a holder.
        revision: u64,
    },
    /// Starts the service under a guard. [`Event::Process`] follows it, and [`Event::Stopped`] is the end.
    Start {
        /// The guard must not run on another lease.
        lease: LeaseId,
        /// The fencing token.
        token: u64,
    },
    /// Ends the service and its guard.
    Stop(Stop),
    /// Checks the addresses and the health once. Ends with [`Event::Checked`] of the same number.
    Check(u64),
    /// Writes an event to the record, after the earlier ones and whenever the cluster accepts it. It is dropped if it no longer
    /// fits. A release ends with [`Event::Released`].
    Record(record::Event),
    /// Runs the hook of the service until it succeeds, or the tenure ends.
    RunHook,
    /// Tells the operator why the service has failed.
    Log(String),
}

/// Why a service is stopped, which decides how long it may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// For a move or a restart.
    Planned,
    /// It has failed, and clients are waiting.
    Failed,
    /// Another node may be about to start it.
    Lost,
}

/// An event of a service.
#[derive(Debug)]
pub enum Event {
    /// This node has got a lease, or has lost it.
    Lease(Option<LeaseId>),
    /// The record was read.
    Viewed(View),
    /// What keeps this machine from running the service, if anything.
    Setup(Option<String>),
    /// The last start on this node, before this agent ran, took this long.
    LastStart(Duration),
    /// The machine shuts down, or the agent stops while this node is not the holder.
    Shutdown,
    /// The agent has found the guard of an earlier one.
    Adopted {
        /// The fencing token of that tenure.
        token: u64,
    },
    /// The fencing token, if this node has become the holder.
    TookOver(Option<u64>),
    /// The guard reports on the service.
    Process(Process),
    /// The result of the [`Effect::Check`] with this number.
    Checked(u64, Observation),
    /// Another program has this port of the service on this machine, or none has.
    TakenPort(Option<Port>),
    /// The guard is done, and no process of the service is left.
    Stopped,
    /// The cluster knows that this node has released the service.
    Released,
}

/// What one check of a service has found.
#[derive(Clone, Debug)]
pub enum Observation {
    /// It has passed. With the ports that serve its addresses, if this machine can tell.
    Healthy(Option<BTreeSet<Port>>),
    /// It has passed, and has ports, but none of them serves its addresses.
    ListensElsewhere,
    /// It has failed for this reason.
    Unhealthy(String),
    /// An address is at fault, which no change of files excuses.
    Disconnected(String),
    /// A unit has no processes any more, although systemd calls it active.
    Ended(Process),
}

/// What a guard reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Process {
    /// The service runs.
    Running,
    /// It has ended by itself, for this reason. The guard stays.
    Ended(String),
    /// It has ended while a package manager runs, which may have stopped it.
    Interrupted(String),
    /// The guard could not start or has failed, for this reason.
    Unguarded(String),
    /// The guard stops it, because the lease was not renewed in time.
    Expired,
    /// The guard stops it, because the agent before this one has ordered that.
    Dismissed,
}

/// The record of a service, as a linearizable read has returned it.
#[derive(Clone, Debug)]
pub struct View {
    /// The record.
    pub service: Arc<Service>,
    /// When the read began.
    pub asked_at: Time,
    /// The revision that was read.
    pub revision: u64,
}

/// The state of a service on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Why this node is not ready.
    pub obstacle: Option<Obstacle>,
    /// A needed set whose hook keeps failing.
    pub refused_set: Option<String>,
    /// The fencing token, while this node holds the service.
    pub token: Option<u64>,
    /// Whether clients should use this node.
    pub is_healthy: bool,
    /// How long the service usually takes to become healthy.
    pub start_time: Option<Duration>,
}
