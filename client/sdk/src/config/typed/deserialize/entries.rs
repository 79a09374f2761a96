//! Keeps trials on large maps and lists linear: their entries are set aside, and the type gets one at a time.
//!
//! Every trial reads the whole root of the trials. A [`Window`](super::window::Window) does the same for a walk, in which the
//! entries are still hidden.

use std::{
    collections::{HashMap, HashSet},
    iter, mem,
};

use super::{
    Id, Node,
    complaint::Run,
    trials::{Path, Trials},
    window::MAX_TUPLE_LENGTH,
};

/// The entries that are set aside, by their map or list.
#[derive(Default)]
pub(super) struct Entries(HashMap<Id, SetAside>);

struct SetAside {
    entries: Vec<Node>,
    /// The original places of all parts. Their order chooses the variants of flattened enums.
    places: HashMap<Id, usize>,
}

impl Entries {
    /// Sets aside the entries at and below a path, as far as the rest is read in the same way without them.
    pub(super) fn set_aside(&mut self, trials: &mut Trials<'_>, at: &Path) {
        if !is_large(trials.node(at)) {
            return;
        }
        let has_many_parts = trials.parts(at).len() > MAX_TUPLE_LENGTH;
        // Each test reads all that is left, so the bulk goes first. With few parts, it lies either in them or is all of them.
        if has_many_parts {
            self.take_any(trials, at);
        } else if trials.run().result.is_ok() {
            let all = trials.ids(at);
            self.take_all(trials, at, &all);
        }
        for position in 0..trials.parts(at).len() {
            // A part that has yet to adapt itself needs all its entries for that.
            let state = &trials.parts(at)[position].state;
            if state.is_buffered || state.outcome.is_some() {
                self.set_aside(trials, &[at, &[position]].concat());
            }
        }
        // A failed attempt does not reach all parts, so it cannot tell the fields of a small structure from entries.
        if !has_many_parts && is_large(trials.node(at)) && trials.run().result.is_ok() {
            self.take_any(trials, at);
        }
    }

    /// Sets aside the entries of those parts of the root that have adapted themselves. Trials on the others never change them.
    pub(super) fn of_adapted_parts(trials: &mut Trials<'_>) -> Self {
        let mut entries = Self::default();
        if trials.has_buffered_parts() {
            for position in 0..trials.parts(&[]).len() {
                if trials.parts(&[])[position].state.outcome == Some(Ok(())) {
                    entries.set_aside(trials, &[position]);
                }
            }
        }
        entries
    }

    /// Returns each entry of a group or a list by itself, for one visit. Ends with the first error.
    pub(super) fn visit_each<E>(
        &mut self,
        trials: &mut Trials<'_>,
        group: &Path,
        mut visit: impl FnMut(&mut Self, &mut Trials<'_>, Id) -> Result<(), E>,
    ) -> Result<(), E> {
        let group_id = trials.node(group).state.id;
        let Some(mut own) = self.0.remove(&group_id) else {
            return Ok(());
        };
        let mut result = Ok(());
        for entry in mem::take(&mut own.entries) {
            if result.is_err() {
                own.entries.push(entry);
                continue;
            }
            let id = entry.state.id;
            let parts = trials.parts(group);
            let position = parts.partition_point(|it| own.places[&it.state.id] < own.places[&id]);
            parts.insert(position, entry);
            self.set_aside(trials, &[group, &[position]].concat());
            result = visit(self, trials, id);
            let parts = trials.parts(group);
            own.entries
                .extend(parts.extract_if(.., |it| it.state.id == id));
        }
        self.0.insert(group_id, own);
        result
    }

    /// The entries of a node that are set aside.
    pub(super) fn of(&self, node: &Node) -> &[Node] {
        self.0.get(&node.state.id).map_or(&[], |own| &own.entries)
    }

    /// Puts all entries below a node back in their places.
    pub(super) fn put_back(&mut self, node: &mut Node) {
        let Some(parts) = node.content.parts_mut().filter(|_| !self.0.is_empty()) else {
            return;
        };
        if let Some(SetAside { entries, places }) = self.0.remove(&node.state.id) {
            parts.extend(entries);
            parts.sort_by_cached_key(|part| places[&part.state.id]);
        }
        parts.iter_mut().for_each(|part| self.put_back(part));
    }

    /// Finds the entries beside the fields of a structure by bisection.
    fn take_any(&mut self, trials: &mut Trials<'_>, group: &Path) {
        let all = trials.ids(group);
        let mut open = vec![&all[..]];
        while let Some(ids) = open.pop() {
            if !self.take_all(trials, group, ids) && ids.len() > 1 {
                let (first, second) = ids.split_at(ids.len() / 2);
                open.extend([second, first]);
            }
        }
    }

    /// Takes these parts if all of them are entries.
    fn take_all(&mut self, trials: &mut Trials<'_>, group: &Path, ids: &[Id]) -> bool {
        let ids: HashSet<_> = ids.iter().copied().collect();
        if ids.is_empty() || !are_entries(trials, group, &ids) {
            return false;
        }
        let places = trials.ids(group).into_iter().zip(0..);
        let own = self.0.entry(trials.node(group).state.id);
        let own = own.or_insert_with(|| SetAside {
            entries: Vec::new(),
            places: places.collect(),
        });
        let parts = trials.parts(group);
        own.entries
            .extend(parts.extract_if(.., |part| ids.contains(&part.state.id)));
        true
    }
}

/// Whether the type takes these parts twice or not at all, and still chooses the same variants for the rest.
fn are_entries(trials: &mut Trials<'_>, group: &Path, ids: &HashSet<Id>) -> bool {
    let once = trials.run();
    let twice = run_with_copies(trials, group, ids, 2);
    if twice.has_duplicate() || twice.result != once.result {
        return false;
    }
    let never = run_with_copies(trials, group, ids, 0);
    if once.result.is_err() {
        return never.result.is_ok() || never.result == once.result;
    }
    // An entry brings only its own complaints, such as those of an untagged enum within it.
    let [never_count, once_count, twice_count] =
        [&never, &once, &twice].map(|run| run.complaints.len());
    let mut known = once.complaints.iter();
    let has_no_new_complaint = never.complaints.iter().all(|new| known.any(|it| it == new));
    never.result.is_ok() && has_no_new_complaint && never_count + twice_count == 2 * once_count
}

fn run_with_copies(trials: &mut Trials<'_>, group: &Path, ids: &HashSet<Id>, copies: usize) -> Run {
    // A part that adapts itself would remember a failure.
    trials.tentatively(&[], |trials| {
        let parts = trials.parts(group);
        for part in mem::take(parts) {
            let count = if ids.contains(&part.state.id) {
                copies
            } else {
                1
            };
            parts.extend(iter::repeat_n(part, count));
        }
        trials.run()
    })
}

fn is_large(node: &Node) -> bool {
    /// `None`: the node has more parts than are left.
    fn left_after(node: &Node, left: usize) -> Option<usize> {
        let mut parts = node.content.parts().iter();
        parts.try_fold(left.checked_sub(1)?, |left, part| left_after(part, left))
    }
    left_after(node, MAX_SMALL_NODES).is_none()
}

/// Up to this size, trials on all nodes together cost less than the search for entries.
const MAX_SMALL_NODES: usize = 48;
