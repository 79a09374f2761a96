//! Keeps a walk through a large map or list linear: the type gets only the current entry and the next one.

use std::collections::{HashMap, VecDeque};

use super::{
    Id, Node,
    complaint::Complaint,
    trials::{Path, Trials},
};

/// The entries that are kept from the type.
pub(super) struct Window {
    passed: Vec<Node>,
    waiting: VecDeque<Node>,
    positions: HashMap<Id, usize>,
}

impl Window {
    /// Opens at the hidden part that the type reads next, if that is an entry of a large map or list.
    pub(super) fn open(trials: &mut Trials<'_>, next: &Path) -> Option<Self> {
        let (&position, group) = next.split_last()?;
        let parts = trials.parts(group);
        if parts.len() - position <= MAX_TUPLE_LENGTH {
            return None;
        }
        // Unlike a structure, a map accepts a name twice.
        let previous = parts[..position].last().filter(|it| !it.state.is_hidden)?;
        let renamed = parts[position].clone().named(&previous.name);
        let is_read = Complaint::Hidden(renamed.state.id);
        let run = trials.run_instead(next, renamed);
        if !run.complaints.contains(&is_read) {
            return None;
        }
        let parts = trials.parts(group);
        let positions = parts.iter().map(|part| part.state.id).zip(0..).collect();
        let is_waiting = |part: &mut Node| part.state.is_hidden && part.state.is_buffered;
        let mut waiting: VecDeque<_> = parts.extract_if(position.., is_waiting).collect();
        parts.extend(waiting.drain(..waiting.len().min(2)));
        Some(Self {
            passed: Vec::new(),
            waiting,
            positions,
        })
    }

    /// Moves on if the type has reached the last of the parts.
    pub(super) fn advance(&mut self, parts: &mut Vec<Node>, position: usize) {
        if position + 1 == parts.len()
            && let Some(previous) = position.checked_sub(1)
            && let Some(next) = self.waiting.pop_front()
        {
            self.passed.push(parts.remove(previous));
            parts.push(next);
        }
    }

    /// Puts all entries back in their places.
    pub(super) fn close(self, parts: &mut Vec<Node>) {
        parts.extend(self.passed);
        parts.extend(self.waiting);
        parts.sort_by_key(|part| self.positions.get(&part.state.id));
    }
}

/// The longest tuple or array that serde supports.
pub(super) const MAX_TUPLE_LENGTH: usize = 32;
