//! Lets the higher layers choose the variant of an untagged enum. It takes the first variant that has all that it needs.

use std::collections::{BTreeSet, HashMap};

use holdfast_model::setting::{Member, choose_variants};

use super::{
    Id,
    complaint::Complaint,
    trials::{Path, Trials},
    walk,
};

/// `lost` has the fields of higher layers that the type does not use.
pub(super) fn choose(trials: &mut Trials<'_>, group: &Path, mut lost: Vec<Id>) {
    let order = trials.ids(group);
    let members = members_without_options(trials, group);
    let (_, displaced) = choose_variants(&members);
    let variants: HashMap<_, _> = (order.iter().copied())
        .zip(members.into_iter().map(|member| member.variants))
        .collect();
    lost.retain(|id| !variants[id].is_empty());
    if lost.is_empty() || displaced.is_empty() {
        return;
    }
    // The type tries every option, but no variant after one that fits.
    let read = order.iter().filter(|id| trials.is_read(**id));
    let tried: BTreeSet<_> = read.flat_map(|id| variants[id].first()).copied().collect();
    let mut removed = Vec::new();
    for position in displaced.into_iter().rev() {
        removed.push(trials.parts(group).remove(position));
    }
    let mut left = lost.iter().filter(|id| trials.find(**id).is_some());
    let is_later_variant = left.any(|id| variants[id].is_disjoint(&tried));
    let run = walk::tentatively(trials, |trials| {
        lost.retain(|id| trials.is_used(*id));
        trials.run()
    });
    // An option discards the complaint of its enum.
    let fits_no_variant = run.fatal() == Some(&Complaint::Other)
        || is_later_variant && run.discarded().contains(&Complaint::Other);
    if lost.is_empty() && fits_no_variant {
        return;
    }
    // An option with an invalid field still looks like a variant. So only what is in the way of another variant stays out.
    for field in removed {
        let own = &variants[&field.state.id];
        let mut others = lost.iter().filter(|id| !variants[*id].is_subset(own));
        let position = trials.put_back(group, field, &order);
        if !walk::tentatively(trials, |trials| others.all(|id| trials.is_used(*id))) {
            trials.parts(group).remove(position);
        }
    }
}

/// A flattened option complains like a variant, but excludes nothing.
fn members_without_options(trials: &mut Trials<'_>, group: &Path) -> Vec<Member> {
    let (id, order) = (trials.node(group).state.id, trials.ids(group));
    let optional = walk::tentatively(trials, |trials| optional_fields(trials, id));
    let mut members = trials.tentatively(group, |trials| members(trials, group));
    let mut options = BTreeSet::<usize>::new();
    for (member, id) in members.iter().zip(order) {
        if optional.contains(&id) {
            options.extend(&member.variants);
        }
    }
    for member in &mut members {
        member.variants.retain(|number| !options.contains(number));
    }
    members
}

/// The used fields without which the type only complains once more. Without a field of a variant, it would try the next one.
fn optional_fields(trials: &mut Trials<'_>, group: Id) -> Vec<Id> {
    let Some(group) = trials.find(group) else {
        return Vec::new();
    };
    let mut used = trials.ids(&group);
    used.retain(|id| trials.is_used(*id));
    for field in trials.parts(&group) {
        field.state.is_hidden = !used.contains(&field.state.id);
    }
    let with = trials.run();
    used.retain(|id| {
        let without = trials.find(*id).map(|path| trials.run_hiding(&path));
        without.is_some_and(|without| {
            without.result == with.result && without.complaints.len() == with.complaints.len() + 1
        })
    });
    used
}

/// Which variants have each field. With all fields hidden, each variant complains once, of the first field that it has.
fn members(trials: &mut Trials<'_>, group: &Path) -> Vec<Member> {
    for field in trials.parts(group) {
        field.state.is_hidden = true;
    }
    // A field whose placeholder ends the attempt lies beside the enum.
    while let Some(&Complaint::Hidden(id)) = trials.run().fatal()
        && let Some(field) = (trials.parts(group).iter_mut())
            .find(|field| field.state.id == id && field.state.is_hidden)
    {
        field.state.is_hidden = false;
    }
    let mut members = Vec::new();
    for _ in 0..trials.parts(group).len() {
        let run = trials.run();
        let complaints = run.discarded();
        let first = &trials.parts(group)[0];
        let own = Complaint::Hidden(first.state.id);
        members.push(Member {
            rank: first.rank,
            variants: (0..complaints.len())
                .filter(|&number| complaints[number] == own)
                .collect(),
        });
        trials.parts(group).rotate_left(1);
    }
    members
}
