//! Rollouts: which writes may change their records and staged values, and when one must not continue.

mod attendance;
mod decision;
mod overrides;
#[cfg(test)]
mod simulation;
pub(crate) mod task;
mod time;

use std::{collections::BTreeSet, sync::Arc};

use holdfast_core::{
    Entry, State,
    access::{Capability, Target},
};
use holdfast_kernel::{
    admission::{
        Actor, Failure,
        records::{
            self,
            staged::{self, active, active_at, keys_of},
        },
        review::{Review, broken},
    },
    api::range_write::is_leased,
    context::findings::{Finding, Visibility, invalid_record, quoted},
    derived::{Derivation, Input, Work},
};
use holdfast_model::{
    app::{AppName, Part},
    finding::Severity,
    record::{Record, Violation, require},
    rollout::{Rollout, RolloutState, Transition},
};
use holdfast_proto::{Key, KeyRange};

use super::{is_secret, proposals, stays_recent, text};

/// The staged values under a prefix that belong to no active rollout. Data from before cluster version 2 can have some.
fn leftovers(state: &State, prefix: &str) -> Vec<Key> {
    let owned: BTreeSet<String> = staged::keys(state).collect();
    let keys = state.range(&KeyRange::prefix(prefix)).map(|(key, _)| key);
    let staged = keys.filter(|key| Record::possible_at(key.as_bytes()) == Some(Record::Staged));
    staged
        .filter(|key| !owned.contains(&key.to_string()))
        .cloned()
        .collect()
}

/// Allows only legal transitions of records, and changes of staged values only together with them.
pub(crate) fn review(review: &mut Review<'_>) -> Result<(), Failure> {
    let mut explained = BTreeSet::new();
    for key in review.records(Record::Rollout) {
        explained.extend(check_transition(review, key).map_err(broken(key))?);
    }
    let staged = review.records(Record::Staged);
    let unexplained: Vec<&Key> = staged
        .filter(|key| !explained.contains(&key.to_string()))
        .collect();
    if unexplained.is_empty() {
        return Ok(());
    }
    let owned = staged::keys(review.before).collect();
    unexplained
        .into_iter()
        .try_for_each(|key| check_leftover(review, &owned, key))
}

/// Returns the staged values that the transition may change.
fn check_transition(review: &mut Review<'_>, key: &Key) -> Result<Vec<String>, Violation> {
    let (state, before) = (review.after, active_at(review.before, key));
    let Some(entry) = state
        .get(key.as_bytes())
        .filter(|_| records::kind(state, key).is_some())
    else {
        require(before.is_none(), || {
            "this rollout is active; revert it first".to_owned()
        })?;
        return Ok(Vec::new());
    };
    let rollout = Rollout::stored_at(key, text(entry))?;
    match rollout.transition(before.as_ref())? {
        Transition::Start => check_start(review, &rollout, entry).map(|()| rollout.staged_keys().collect()),
        Transition::Pause => Ok(Vec::new()),
        Transition::Step | Transition::Finish if !matches!(review.actor, Actor::Node(_)) => {
            Err(Violation("only the leader advances a rollout; use `kvctl rollout pause`, `resume` or `revert`".to_owned()))
        }
        Transition::Step => Ok(vec![rollout.instances_key()]),
        Transition::Finish | Transition::Revert => {
            let keys = keys_of(&rollout);
            require(keys.iter().all(|key| state.get(key.as_bytes()).is_none()), || {
                "the new values of a rollout end together with it; use `kvctl rollout revert`".to_owned()
            })?;
            Ok(keys)
        }
    }
}

fn check_start(
    review: &mut Review<'_>,
    rollout: &Rollout,
    record: &Entry,
) -> Result<(), Violation> {
    let state = review.after;
    // Every record whose prefix can overlap this one.
    let folder = format!(
        "{}{}",
        Rollout::PREFIX,
        rollout.prefix.trim_end_matches('/')
    );
    let shorter =
        (Rollout::PREFIX.len()..folder.len()).flat_map(|end| Key::new(&folder.as_bytes()[..end]));
    for key in shorter.chain(holdfast_model::rollout::record_key("")) {
        review.rely_on(KeyRange::single(&key));
    }
    review.rely_on(KeyRange::prefix(folder));
    if let Some((other, _)) =
        active(state).find(|(other, _)| other != rollout && other.overlaps(rollout))
    {
        let why = format!(
            "a rollout for {} is {}; wait for it or revert it first",
            other.prefix,
            other.state.as_str()
        );
        return Err(Violation(why));
    }
    for (key, staged) in rollout.keys.keys().zip(rollout.staged_keys()) {
        let is_new = |entry: &Arc<Entry>| entry.meta.revision == record.meta.revision;
        require(state.get(staged.as_bytes()).is_some_and(is_new), || {
            format!("the new value of {key} is missing")
        })?;
        if !is_secret(state, staged.as_bytes()) {
            require(!is_secret(state, key.as_bytes()), || {
                format!("{key} is a secret, so its new value must be one too")
            })?;
        }
        let is_manifest = matches!(AppName::of_key(key.as_bytes()), Some((_, Part::Manifest)));
        require(
            is_manifest || records::kind(state, &Key::new(key)?).is_none(),
            || format!("{key} is a record of Holdfast"),
        )?;
    }
    let instances = Key::new(rollout.instances_key())?;
    let stale = state.get(instances.as_bytes()).map(|_| instances);
    if let Some(key) = stale.or(leftovers(state, &rollout.prefix).pop()) {
        return Err(Violation(format!(
            "{key} is left from an earlier rollout; delete it first"
        )));
    }
    obstacle(state, rollout).map_or(Ok(()), |why| Err(Violation(why)))
}

/// A staged value changes without its rollout only if it belongs to none, and is deleted.
fn check_leftover(review: &Review<'_>, owned: &BTreeSet<String>, key: &Key) -> Result<(), Failure> {
    require(review.after.get(key.as_bytes()).is_none(), || {
        "the role `rollout` is reserved for rollouts; use `kvctl rollout start`, or another role"
            .to_owned()
    })
    .map_err(broken(key))?;
    require(!owned.contains(&key.to_string()), || {
        "it belongs to an active rollout; use `kvctl rollout revert`".to_owned()
    })
    .map_err(broken(key))?;
    if let Actor::Client(caller) = review.actor {
        caller
            .permit(review.before)
            .delete(&KeyRange::single(key))?;
    }
    Ok(())
}

/// Why the new values must not be used any longer: a key has changed or has a lease, or their author may not change it.
fn obstacle(state: &State, rollout: &Rollout) -> Option<String> {
    let mut proposal = None;
    let mut keys = rollout.keys.iter().zip(rollout.staged_keys());
    keys.find_map(|((key, before), staged)| {
        let shown = match AppName::of_prefix(&rollout.prefix) {
            Some(app) => format!("the app {app}"),
            None => key.clone(),
        };
        let present = state.get(key.as_bytes());
        if present.map_or(0, |entry| entry.meta.revision.get()) != *before {
            return Some(format!("{shown} was changed by someone else meanwhile"));
        }
        if is_leased(state, key.as_bytes()) {
            return Some(format!(
                "{shown} has a lease, so it is no stored setting; leave it out"
            ));
        }
        let Some(staged) = state.get(staged.as_bytes()) else {
            return Some(format!("the new value of {shown} was deleted"));
        };
        let author = &staged.meta.author;
        let rights = state.rights(author);
        if rights.allow(Capability::Write, Target::Key(key.as_bytes())) {
            return None;
        }
        match proposal.get_or_insert_with(|| proposals::applied_at(state, staged.meta.revision)) {
            Some(change) if proposals::is_still_allowed(state, change, author, key) => None,
            Some(_) => Some(format!(
                "the proposer or the approver of {shown} has lost the right to it"
            )),
            None => Some(format!("{author} may not write {shown}")),
        }
    })
}

/// Finds the rollouts that are active, invalid, or were reverted lately.
#[derive(Default)]
pub(super) struct Records;

/// The key of its record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Active(Key);

impl Derivation for Records {
    type Subject = Key;

    fn subject_of(input: &Input) -> Option<Key> {
        input.key_in(Rollout::PREFIX).cloned()
    }

    fn derive(&mut self, key: &Key, work: &mut Work<'_>) {
        let Some(entry) = work.state.get(key.as_bytes()) else {
            return;
        };
        match Rollout::stored_at(key, text(entry)) {
            Ok(rollout) if rollout.state.is_active() => work.state(Active(key.clone())),
            _ if records::kind(work.state, key) != Some(Record::Rollout) => {}
            Ok(rollout) if rollout.state == RolloutState::Reverted && stays_recent(entry, work) => {
                work.report(reverted(rollout, entry));
            }
            Ok(_) => {}
            Err(why) => work.report(invalid_record(key, &why)),
        }
    }
}

fn reverted(rollout: Rollout, record: &Entry) -> Finding {
    let severity = if record.meta.author.starts_with("node/") {
        Severity::Warning
    } else {
        Severity::Notice
    };
    let Rollout { prefix, reason, .. } = rollout;
    let (description, solution) = match AppName::of_prefix(&prefix) {
        Some(app) => (
            format!("a change of the app {app} was reverted: {reason}"),
            format!("kvctl app status {app} # then push a corrected one"),
        ),
        None => (
            format!("the rollout for {prefix} was reverted: {reason}"),
            format!(
                "kvctl rollout status {} # then start a corrected one",
                quoted(&prefix)
            ),
        ),
    };
    let finding = Finding::new("rollout-reverted", severity, &prefix, description, solution);
    finding.visible_to(Visibility::Prefix(prefix.into()))
}
