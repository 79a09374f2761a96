//! The phases of a service on the node that holds it.
//!
//! ```text
//! Preparing ─► Starting ─► Running ─► Judging ─► Stopping ─► Waiting ─► Leaving ─► Releasing
//!     ▲                       ▲          │          │           │
//!     │                       └─ Paused ◄┘          │           │
//!     └─────────────────────────────────────────────┴───────────┘
//! ```

use std::time::Duration;

use holdfast_model::service::Release;

use super::{Effect, Needs, Process};
use crate::{
    Time,
    set::{Activity, Failure},
    time::Clock,
};

pub(super) enum Phase {
    /// The sets put the files in place.
    Preparing,
    Starting(Time, Start),
    /// Earlier failures stop counting at this time. `None` once they have.
    Running(Option<Time>),
    /// It has failed at this time. The record says whether it is paused.
    Judging(Fault, Time),
    /// It has failed during a pause. An operator may start its unit again.
    Paused,
    Stopping(Next),
    Stopped(Next),
    /// The holder waits for the next start, or for a node that can take over.
    Waiting {
        why: String,
        since: Time,
        until: Time,
    },
    /// The sets publish the last changes, until this time.
    Leaving(Release, Time),
    Releasing,
    Over,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    Launched,
    /// The agent before this one has launched it.
    Adopted,
    /// A pause has ended.
    Resumed,
}

/// Why a service counts as failed.
#[derive(Clone)]
pub(super) struct Fault {
    pub(super) why: String,
    /// What its sets learn. `None` if their files cannot be the cause.
    pub(super) failure: Option<Failure>,
    /// Whether it has used up its time to start. Further attempts would take as long.
    pub(super) is_timeout: bool,
}

/// What follows a stop.
#[derive(Clone)]
pub(super) enum Next {
    Restart,
    Recover(Fault),
    Leave(Release),
}

impl Phase {
    pub(super) fn activity(&self, is_healthy: bool) -> Activity {
        match self {
            Self::Running(_) if is_healthy => Activity::Healthy,
            Self::Running(_) => Activity::Ailing,
            Self::Paused => Activity::Failed,
            Self::Starting(..) | Self::Judging(..) | Self::Stopping(_) => Activity::Changing,
            Self::Preparing | Self::Stopped(_) | Self::Waiting { .. } | Self::Leaving(..) => {
                Activity::Stopped
            }
            Self::Releasing | Self::Over => Activity::Spare,
        }
    }
}

impl Fault {
    pub(super) fn of_process(process: &Process, as_failure: fn(String) -> Failure) -> Option<Self> {
        match process {
            Process::Ended(why) => Some(Self::new(why.clone(), Some(as_failure))),
            Process::Interrupted(why) => Some(Self::new(why.clone(), None)),
            _ => None,
        }
    }

    pub(super) fn new(why: String, as_failure: Option<fn(String) -> Failure>) -> Self {
        Self {
            failure: as_failure.map(|it| it(format!("the service failed: {why}"))),
            is_timeout: false,
            why,
        }
    }
}

pub(super) fn judge(clock: &Clock, fault: Fault, effects: &mut Vec<Effect>) -> Phase {
    effects.push(Effect::Refresh);
    Phase::Judging(fault, clock.now)
}

/// The successor should start with the last changes of the service. What is not published becomes a conflict.
pub(super) fn leave(clock: &Clock, needs: &mut Needs<'_>, release: Release) -> Phase {
    if matches!(release, Release::Deadline) {
        return Phase::Leaving(release, clock.now);
    }
    needs.each(|set| set.publish_last_changes(clock.now));
    Phase::Leaving(release, clock.now + PUBLISH_TIMEOUT)
}

const PUBLISH_TIMEOUT: Duration = Duration::from_secs(15);
