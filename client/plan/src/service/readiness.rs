//! Whether this node could take over a service.
//!
//! Rule 6: a spare is ready only if it has no unpublished edits and passes the check. If no spare is ready, one that fails only
//! these two conditions takes over, and first sets its edits aside as copies. A port of the service that another program has
//! counts as a failed check.

use std::time::Duration;

use super::{Facts, Needs, Tenure, needs::shared};
use crate::{
    set::{FileState, Fitness, Set},
    time::Clock,
};

/// Why a node is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// The cause, for the operator. It names no key, since a reader of the service may not be allowed to list them.
    pub why: String,
    /// Whether the node takes over all the same if no other is ready.
    pub can_stand_in: bool,
}

impl Obstacle {
    pub(super) fn hard(why: String) -> Self {
        Self {
            why,
            can_stand_in: false,
        }
    }
}

pub(super) fn obstacle(
    clock: &Clock,
    facts: &Facts,
    needs: &Needs<'_>,
    tenure: Option<&Tenure>,
) -> Option<Obstacle> {
    let is_holder = tenure.is_some();
    if facts.is_shutting_down {
        return Some(Obstacle::hard("its agent is stopping".to_owned()));
    }
    let of_files = || {
        needs
            .iter()
            .find_map(|set| file_problem(clock, facts, set, is_holder))
    };
    if let Some(why) = facts.setup_problem.clone().or_else(of_files) {
        return Some(Obstacle::hard(why));
    }
    if tenure.is_some_and(Tenure::lacks_ports) {
        return Some(Obstacle {
            why: "no port serves its address, so clients get no answer".to_owned(),
            can_stand_in: true,
        });
    }
    if is_holder || !is_spare(facts) {
        return None;
    }
    if let Some(set) = needs
        .iter()
        .find(|it| Fitness::of(it).passes_check.is_none())
    {
        return Some(Obstacle::hard(format!(
            "{} is not checked yet",
            set.rules().name
        )));
    }
    let of_sets = needs.iter().find_map(|set| {
        let name = &set.rules().name;
        let fitness = Fitness::of(set);
        match (fitness.has_edits, fitness.passes_check) {
            (true, _) => Some(format!(
                "it has unpublished edits of {name}; push or discard them there"
            )),
            (_, Some(false)) => Some(format!(
                "the check of {name} fails there; see the log of its agent"
            )),
            _ => None,
        }
    });
    let of_port = |port| format!("another program has its port {port} there; stop that program");
    Some(Obstacle {
        why: of_sets.or(facts.taken_port.map(of_port))?,
        can_stand_in: true,
    })
}

/// The last holder is no spare. It has run the service with its edits.
pub(super) fn is_spare(facts: &Facts) -> bool {
    let last = facts
        .view
        .as_ref()
        .and_then(|view| view.service.state.node.as_ref());
    last != Some(&facts.rules.node)
}

/// Whether a set must have seen every change before a takeover. One that receives no values would never catch up.
pub(super) fn must_be_current(facts: &Facts, set: &Set) -> bool {
    match Fitness::of(set).files {
        FileState::Older { is_cut_off, .. } => !is_cut_off && !is_last_resort(facts),
        FileState::Missing | FileState::Newest | FileState::Broken => true,
    }
}

/// A set needs its newest files, or others that are no older than those of the holder.
fn file_problem(clock: &Clock, facts: &Facts, set: &Set, is_holder: bool) -> Option<String> {
    let name = &set.rules().name;
    let fitness = Fitness::of(set);
    let will_do = |revision: u64| {
        let shared = facts.view.as_ref().map(|view| shared(&view.service, name));
        let running = shared.map_or(0, |it| it.running);
        running > 0 && revision >= running
    };
    match fitness.files {
        FileState::Missing => Some(format!("{name} is not installed yet")),
        FileState::Newest => {
            let is_slow = clock.has_reached(fitness.busy_since? + MAX_BUSY_TIME);
            is_slow.then(|| format!("a change of {name} is being installed"))
        }
        FileState::Older {
            revision,
            is_sound: true,
            ..
        } if is_holder || will_do(revision) => None,
        FileState::Older { .. } if is_last_resort(facts) => None,
        FileState::Older { .. } | FileState::Broken => Some(format!(
            "{name} is not up to date; the log of its agent says why"
        )),
    }
}

/// Whether the service has last run here, and no other node could start it. Any intact files are then better than no service.
fn is_last_resort(facts: &Facts) -> bool {
    let is_alone = |view: &super::View| {
        let mut candidates = view.service.candidates().into_iter();
        view.service.holder.is_none() && candidates.all(|node| node == facts.rules.node)
    };
    !is_spare(facts) && facts.view.as_ref().is_some_and(is_alone)
}

/// Shorter installations are not published, since each would be a write. The takeover waits for them.
const MAX_BUSY_TIME: Duration = Duration::from_secs(1);
