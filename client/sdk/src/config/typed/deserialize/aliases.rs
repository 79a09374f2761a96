//! Merges the layers that have one field under different names.

use holdfast_model::setting::Origin;

use super::{
    Id, Node, State,
    trials::{Path, Trials, is_layered, upwards},
};

/// Finds the two names of a duplicate field, in a group at or above `last`.
pub(super) fn of_duplicate(trials: &mut Trials<'_>, last: &Path) -> Option<[Id; 2]> {
    upwards(last).find_map(|group| {
        if !is_layered(trials.node(group)) {
            return None;
        }
        let pair = duplicates(trials, group)?;
        let fields = trials.parts(group);
        // Within one layer, two names stay an error.
        let [first, second] = pair.map(|position| &fields[position]);
        (first.rank != second.rank).then_some([first.state.id, second.state.id])
    })
}

/// A group that lacks a field fails before its type sees the second name. So each neighbour is tried as its other half.
pub(super) fn of_incomplete(trials: &mut Trials<'_>, last: &Path) -> Option<[Id; 2]> {
    for path in upwards(last) {
        let (&own, group) = path.split_last()?;
        if !is_layered(trials.node(group)) || !has_absent_field(trials.node(path)) {
            continue;
        }
        for other in 0..trials.parts(group).len() {
            let pair = [own.min(other), own.max(other)];
            let halves = pair.map(|position| trials.parts(group)[position].clone());
            let ids = halves.each_ref().map(|half| half.state.id);
            if halves[0].rank == halves[1].rank {
                continue;
            }
            let found = trials.tentatively(group, |trials| {
                let fields = trials.parts(group);
                let whole = merged(halves).named(&fields[own].name);
                let neighbour = fields[other].clone();
                // Both come first, so that no other complaint precedes theirs.
                fields.retain(|field| !ids.contains(&field.state.id));
                fields.splice(..0, [whole, neighbour]);
                duplicates(trials, group)
            });
            if found == Some([0, 1]) {
                return Some(ids);
            }
        }
    }
    None
}

/// Replaces two fields of a group, in their order, by one.
pub(super) fn merge(trials: &mut Trials<'_>, pair: [Id; 2]) {
    let [first, mut group] = pair.map(|id| trials.find(id).expect("both were just found"));
    let position = group.pop().expect("a field is in a group");
    let second = trials.parts(&group).remove(position);
    let first = trials.node(&first);
    *first = merged([first.clone(), second]);
}

/// The positions of the two fields that cause a complaint about a duplicate.
fn duplicates(trials: &mut Trials<'_>, group: &Path) -> Option<[usize; 2]> {
    let run = trials.run();
    if !run.has_duplicate() {
        return None;
    }
    // The repetition of another field, if it is noticed at all, has another name in the complaint.
    let positions = (0..trials.parts(group).len()).filter(|&position| {
        trials.run_without(group, position) != run && trials.run_repeating(group, position) == run
    });
    positions.collect::<Vec<_>>().try_into().ok()
}

/// Has the name of the lower layer, because `explain` already knows the name of the key that applies.
fn merged(mut halves: [Node; 2]) -> Node {
    halves.sort_by_key(|half| half.rank);
    let name = halves[0].name.clone();
    let mut node = Node::merge(halves.into(), &mut Vec::new()).named(name);
    reset(&mut node);
    node
}

fn reset(node: &mut Node) {
    node.state = State::default();
    if let Some(parts) = node.content.parts_mut() {
        parts.retain(|part| part.origin != Origin::Absent);
        parts.iter_mut().for_each(reset);
    }
}

fn has_absent_field(node: &Node) -> bool {
    let mut fields = node.content.parts().iter();
    fields.any(|field| field.origin == Origin::Absent || has_absent_field(field))
}
