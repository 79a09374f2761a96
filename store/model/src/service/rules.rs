//! The changes of a service that nodes accept.

use super::{Phase, Service};
use crate::record::{Violation, require};

/// Checks what one write does to a service. An ordinary `delete`, `put` or `rollback` must not free a service that runs.
pub fn check(before: &Service, after: &Service) -> Result<(), Violation> {
    let name = &after.name;
    let is_event = after.state_revision != before.state_revision;
    if is_event && after.state_revision == 0 {
        return require(before.holder.is_none(), || {
            format!("{name} is running; remove it from the settings of its agents first")
        });
    }
    let advice =
        || format!("only agents and `kvctl service` change the state and the holder of {name}");
    require(
        !is_event || Some(after.state.serial) == before.state.serial.checked_add(1),
        advice,
    )?;
    let is_stopped = after.state.phase == Phase::Stopped;
    let is_valid = match (&before.holder, &after.holder) {
        (None, None) => true,
        (Some(_), None) => is_event && is_stopped,
        (None, Some(new)) => {
            is_event && !is_stopped && after.state.node.as_ref() == Some(&new.node)
        }
        (Some(old), Some(new)) => old == new && after.state.node == before.state.node,
    };
    require(is_valid, advice)
}
