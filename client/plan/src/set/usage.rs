//! What a set knows of the services with failover that need it.

use holdfast_model::service::ServiceName;

/// The sum of all these services. Each keeps its own facts, and the planner derives this from them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    /// `None`: no such service needs the set.
    pub(crate) activity: Option<Activity>,
    /// That of [`Rules::service`](super::Rules::service) alone.
    pub(crate) restarted: Option<Activity>,
    /// Whether one of them waits for the files to start.
    pub(crate) is_awaited: bool,
    /// Whether one that runs here has started with other files than the installed ones.
    pub(crate) has_earlier_start: bool,
    /// One that this node holds, with the fencing token.
    pub(crate) fence: Option<(ServiceName, u64)>,
    /// Whether another node holds one.
    pub(crate) is_held_elsewhere: bool,
    /// Whether the agent has seen the record of each.
    pub(crate) is_known: bool,
    pub(crate) shared: Shared,
    /// The oldest revision that is proven for one that does not run here.
    pub(crate) proven_elsewhere: Option<u64>,
    pub(crate) is_ending: bool,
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

/// What the node that runs a service tells the others about a set. A revision of 0 stands for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shared {
    /// The revision of the proven files.
    pub proven: u64,
    /// The digest of their templates.
    pub templates: Option<u64>,
    /// The revision of the files with which the service was last healthy.
    pub running: u64,
    /// Whether those are from the second step back.
    pub is_second_step: bool,
    /// The revision that has failed last.
    pub rejected: u64,
}
