//! The changes of a service that nodes accept.

use super::{Phase, Service};
use crate::record::{Violation, require};

/// Checks what one write does to a service. An ordinary `delete`, `put` or `rollback` must not free a service that runs.
pub fn check(before: &Service, after: &Service) -> Result<(), Violation> {
    let name = &after.name;
    check_maintenance(before, after)?;
    let is_event = after.state_revision != before.state_revision;
    if is_event && after.state_revision == 0 {
        return require(before.holder.is_none(), || {
            format!("{name} is running; remove it from the settings of its agents first")
        });
    }
    let advice =
        || format!("only agents and `kvctl service` change the state and the holder of {name}");
    // A recalled maintenance skips the events that a restore has lost.
    let maintenance = after.state.maintenance.as_ref();
    let is_next = |serial: u64| {
        serial >= before.state.serial && serial.checked_add(1) == Some(after.state.serial)
    };
    require(
        !is_event
            || is_next(before.state.serial)
            || maintenance.is_some_and(|it| is_next(it.serial)),
        advice,
    )?;
    require(
        maintenance.is_none() || (after.state.is_paused && after.state.moving.is_none()),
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

/// A maintenance keeps its holder, and ends only by a write that names it.
fn check_maintenance(before: &Service, after: &Service) -> Result<(), Violation> {
    let Some(old) = &before.state.maintenance else {
        return Ok(());
    };
    let keeps_holder = before.holder == after.holder;
    let is_valid = match &after.state.maintenance {
        Some(new) => {
            keeps_holder && (new.serial, &new.node, new.token) == (old.serial, &old.node, old.token)
        }
        None => {
            after.state.ended_maintenance == Some(old.serial)
                && (keeps_holder || after.holder.is_none())
        }
    };
    require(is_valid, || old.refusal(before))
}
