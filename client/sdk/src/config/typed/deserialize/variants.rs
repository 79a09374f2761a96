//! Removes the fields that lower layers have for another variant of an enum.

use std::cmp::Reverse;

use super::{
    Id, Node,
    complaint::{Complaint, Run},
    obstacles,
    trials::{Path, Trials, is_below, is_layered, upwards},
    untagged,
};

/// The groups in which a lower layer could choose the variant without any complaint.
pub(super) fn layered_groups(trials: &mut Trials<'_>) -> Vec<Id> {
    let paths = trials.select(&|node| {
        let is_buffered = node.content.parts().iter().any(|it| it.state.is_buffered);
        is_buffered && node.state.outcome.is_none() && is_layered(node)
    });
    paths.iter().map(|it| trials.node(it).state.id).collect()
}

/// Lets the higher layers choose the variants of untagged and flattened enums.
///
/// An enum cannot choose while the read fails before it, and the choice of a group beside it may end that failure. So the
/// groups choose again as long as fewer fields are lost.
pub(super) fn choose(trials: &mut Trials<'_>) {
    let mut lost_before = usize::MAX;
    loop {
        let lost = choose_as_read(trials);
        if lost == 0 || lost >= lost_before {
            return;
        }
        lost_before = lost;
    }
}

/// Lets each group choose once the read reaches it. Returns how many fields of higher layers were lost.
fn choose_as_read(trials: &mut Trials<'_>) -> usize {
    let root = trials.node(&[]).state.id;
    let mut open = layered_groups(trials);
    let mut lost = 0;
    while let Some(next) = open.iter().position(|&id| id == root || trials.is_read(id)) {
        lost += choose_within(trials, open.remove(next));
    }
    lost
}

/// Returns how many fields of higher layers were lost before the choice.
fn choose_within(trials: &mut Trials<'_>, id: Id) -> usize {
    let Some(group) = trials.find(id) else {
        return 0;
    };
    // Several names can be the same address or variant. A map keeps the last, so the highest layer must come last.
    trials.parts(&group).sort_by_key(|field| field.rank);
    let lowest = trials.parts(&group).first().map(|field| field.rank);
    let lost = unused(trials, &group, |field| Some(field.rank) > lowest);
    if !lost.is_empty() {
        choose_flattened(trials, &group, &lost);
        untagged::choose(trials, &group, lost.clone());
        for field in &lost {
            obstacles::make_way(trials, id, *field, &lost);
        }
    }
    lost.len()
}

/// After a higher layer has changed a tag, removes the lower field that its variant has refused: one that it does not
/// know, or the whole content beside the tag. Returns the group of that field.
pub(super) fn remove_foreign(trials: &mut Trials<'_>, last: &Path, run: &Run) -> Option<Id> {
    for group in upwards(last) {
        let fields = trials.node(group).content.parts();
        let (position, tag_rank) = match run.fatal()? {
            Complaint::Unknown(name) => (
                fields.iter().position(|field| field.name == *name),
                upwards(group).find_map(|above| tag_rank(trials, above)),
            ),
            Complaint::WrongType(_) if last.len() == group.len() + 1 => {
                let content = last[group.len()];
                (Some(content), adjacent_tag_rank(trials, group, content))
            }
            _ => continue,
        };
        if let Some((position, tag_rank)) = position.zip(tag_rank)
            && is_below(&trials.parts(group)[position], tag_rank)
            && trials.run_without(group, position) != *run
        {
            // A map that the attempt has passed may have an entry of the same name, but then the run stays the same.
            trials.parts(group).remove(position);
            return Some(trials.node(group).state.id);
        }
    }
    None
}

/// Marks the lower fields that the chosen variants ignore.
pub(super) fn mark_unused(trials: &mut Trials<'_>) {
    for id in layered_groups(trials) {
        let group = trials.find(id).expect("nothing is removed here");
        let rank = trials.node(&group).rank;
        let unused = unused(trials, &group, |field| is_below(field, rank));
        for field in trials.parts(&group) {
            field.state.is_unused = unused.contains(&field.state.id);
        }
    }
}

/// A flattened enum takes the first field that is named like one of its variants.
fn choose_flattened(trials: &mut Trials<'_>, group: &Path, lost: &[Id]) {
    let saved = trials.parts(group).clone();
    let mut unread = lost.to_vec();
    unread.retain(|id| !trials.is_read(*id));
    trials.parts(group).sort_by_key(|field| Reverse(field.rank));
    // Within an option, a variant that does not fit is read, but not used.
    let is_chosen =
        lost.iter().any(|id| trials.is_used(*id)) || unread.iter().any(|id| trials.is_read(*id));
    if !is_chosen {
        *trials.parts(group) = saved;
    }
}

/// The rank of the layer that has chosen the tag of a group.
fn tag_rank(trials: &mut Trials<'_>, group: &Path) -> Option<usize> {
    let count = trials.node(group).content.parts().len();
    let position = (0..count).find(|position| is_tag(trials, group, *position))?;
    Some(trials.parts(group)[position].rank_of_change())
}

/// The same for the tag that belongs to a content beside it. Only such an enum, without its tag, complains of a second content.
fn adjacent_tag_rank(trials: &mut Trials<'_>, group: &Path, content: usize) -> Option<usize> {
    if !is_layered(trials.node(group)) {
        return None;
    }
    let twin = Node::absent(&trials.parts(group)[content].name);
    let position = (0..trials.parts(group).len()).find(|&position| {
        let path = [group, &[position]].concat();
        is_tag(trials, group, position) && trials.run_instead(&path, twin.clone()).has_duplicate()
    })?;
    Some(trials.parts(group)[position].rank_of_change())
}

/// Unlike other fields, a tag is missed before anything is read.
fn is_tag(trials: &mut Trials<'_>, group: &Path, position: usize) -> bool {
    let run = trials.run_without(group, position);
    let field = &trials.parts(group)[position];
    let is_missed = matches!(run.fatal(), Some(Complaint::Missing(name)) if *name == field.name);
    is_missed && field.content.scalar().is_some()
}

fn unused(trials: &mut Trials<'_>, group: &Path, counts: impl Fn(&Node) -> bool) -> Vec<Id> {
    let fields = trials.parts(group).iter();
    let fields = fields.filter(|field| field.state.is_buffered && counts(field));
    let mut ids: Vec<_> = fields.map(|field| field.state.id).collect();
    ids.retain(|id| !trials.is_used(*id));
    ids
}
