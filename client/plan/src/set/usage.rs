//! What a set knows of the services with failover that need it, and of their other sets.

use holdfast_model::service::ServiceName;

use super::StepBack;

/// The sum of all these services. Each keeps its own facts, and the planner derives this from them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    /// `None` if no such service needs the set.
    pub(crate) activity: Option<Activity>,
    /// The activity of [`Rules::service`](super::Rules::service) alone.
    pub(crate) restarted: Option<Activity>,
    /// Whether a service waits for the files to start.
    pub(crate) is_awaited: bool,
    /// Whether a service that this node holds is stopped or paused.
    pub(crate) is_halted: bool,
    /// Whether a service runs here that has started with other files than the installed ones.
    pub(crate) has_earlier_start: bool,
    /// A service that this node holds, with the fencing token.
    pub(crate) fence: Option<(ServiceName, u64)>,
    /// Whether another node holds one of the services.
    pub(crate) is_held_elsewhere: bool,
    /// Whether that node says that the service is healthy.
    pub(crate) is_healthy_elsewhere: bool,
    /// Whether the agent has seen the record of each service.
    pub(crate) is_known: bool,
    pub(crate) shared: Shared,
    /// The oldest revision that is proven for a service that does not run here.
    pub(crate) proven_elsewhere: Option<u64>,
    pub(crate) siblings: Siblings,
    pub(crate) is_ending: bool,
}

/// What any of the other sets of the planner does.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Siblings {
    /// It is about to give other files to the service.
    pub(crate) are_changing: bool,
    pub(crate) are_searching: bool,
    pub(crate) are_confirming: bool,
}

/// What a service does on this node. Of several services, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    /// Another node holds it, or none.
    Spare,
    /// This node holds it, and no process of it is left.
    Stopped,
    Healthy,
    /// It has failed a check.
    Ailing,
    /// It has failed during a pause, so that nothing restarts it.
    Failed,
    /// It starts or stops.
    Changing,
}

/// How this node gets a service, which decides what happens to its edits.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Takeover {
    #[default]
    ByLastHolder,
    BySpare,
    /// A person has asked for the service with the edits of this node.
    Forced,
}

/// What the node that runs a service tells the others about a set. A revision of 0 stands for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shared {
    /// The revision of the proven files.
    pub proven: u64,
    /// False if an agent of an earlier release has proven those files, for which a check or a reload was enough.
    pub is_proven_by_start: bool,
    /// The digest of their templates.
    pub templates: Option<u64>,
    /// The revision of the files with which the service was last healthy.
    pub running: u64,
    /// The revision that has failed last.
    pub rejected: u64,
    /// How far the service has gone back from that revision.
    pub step_back: StepBack,
}

impl Usage {
    /// Whether this node holds none of the services. Until it has seen their records, it may still adopt one.
    pub(super) fn has_left(&self) -> bool {
        self.activity == Some(Activity::Spare) && self.is_known
    }

    pub(super) fn allows_experiments(&self) -> bool {
        !self.is_halted && !self.is_ending && !self.siblings.are_changing
    }
}

impl Shared {
    /// No node goes back to an older revision.
    pub(crate) fn limit(&self) -> u64 {
        if self.is_proven_by_start {
            self.proven
        } else {
            0
        }
    }

    pub(crate) fn has_gone_back(&self) -> bool {
        (1..self.rejected).contains(&self.running)
    }
}
