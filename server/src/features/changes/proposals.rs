//! Proposals: one is written once, and then only decided.

mod approval;
mod approve;
pub(crate) mod plaintext;
mod secrets;

use holdfast_core::{
    Entry, State,
    access::{Capability, Rights, Target},
};
use holdfast_model::{
    finding::Severity,
    proposal::{self, ChangeState, ProposedChange},
    record::{Record, Violation, require},
};
use holdfast_proto::{Key, KeyRange, Revision};

pub(crate) use self::approve::{approve, preview};
use holdfast_kernel::{
    admission::{
        Actor, Failure, records,
        review::{Review, broken},
    },
    context::findings::{Finding, Visibility, invalid_record, quoted},
    derived::{Derivation, Input, Work},
};

use super::{is_recent, stays_recent, text};

/// Parses a proposal. An open one is valid only as it was first written, and while its author may propose its keys.
fn stored(state: &State, key: &Key, entry: &Entry) -> Result<ProposedChange, Violation> {
    let change = ProposedChange::stored_at(key, text(entry))?;
    if change.state == ChangeState::Proposed {
        require(entry.meta.version == 1, || {
            "it was edited after it was proposed".to_owned()
        })?;
        let author = &entry.meta.author;
        let rights = state.rights(author);
        for proposed in &change.keys {
            require(may_propose(&rights, &proposed.key), || {
                format!(
                    "{author} may not propose changes of {0}, which needs the right write:changes/{0}",
                    proposed.key
                )
            })?;
        }
    }
    Ok(change)
}

fn may_propose(rights: &Rights, key: &str) -> bool {
    let name = format!("{}{key}", ProposedChange::PREFIX);
    rights.allow(Capability::Write, Target::Key(name.as_bytes()))
}

/// The proposal that was applied by the write of this revision.
pub(super) fn applied_at(state: &State, revision: Revision) -> Option<ProposedChange> {
    let all = state.range(&KeyRange::prefix(ProposedChange::PREFIX));
    let written = all.filter(|(_, entry)| entry.meta.revision == revision);
    let mut decided = written.flat_map(|(key, entry)| stored(state, key, entry));
    decided.find(|change| matches!(change.state, ChangeState::Approved | ChangeState::Emergency))
}

/// Whether the proposer and the approver of an applied proposal still have their rights to a key.
pub(super) fn is_still_allowed(
    state: &State,
    change: &ProposedChange,
    proposer: &str,
    key: &str,
) -> bool {
    let rights = state.rights(proposer);
    let may_approve = match (change.state, change.approver.as_str()) {
        (ChangeState::Emergency, _) => {
            rights
                .decide_emergency(Capability::Write, key.as_bytes())
                .allowed
        }
        // Earlier releases did not record the approver.
        (_, "") => true,
        (_, approver) => {
            state
                .rights(approver)
                .decide_approval(Capability::Write, key.as_bytes())
                .allowed
        }
    };
    may_approve && may_propose(&rights, key)
}

/// Allows new proposals, decisions, and the deletion of those that can no longer be applied.
pub(crate) fn review(review: &mut Review<'_>) -> Result<(), Failure> {
    if plaintext::is_removal(review) {
        return Ok(());
    }
    let (secrets, proposals): (Vec<&Key>, Vec<&Key>) = review
        .records(Record::Proposal)
        .partition(|key| proposal::unstaged(key.as_bytes()).is_some());
    for key in &proposals {
        check_transition(review, key).map_err(broken(key))?;
        plaintext::refuse_in_new(review, key)?;
    }
    secrets::review(review, &proposals, &secrets)
}

fn check_transition(review: &Review<'_>, key: &Key) -> Result<(), Violation> {
    let before = review
        .before
        .get(key.as_bytes())
        .filter(|_| records::kind(review.before, key).is_some());
    let is_open = |change: &ProposedChange| change.state == ChangeState::Proposed;
    let Some(entry) = review.after.get(key.as_bytes()) else {
        let valid = before.and_then(|before| stored(review.before, key, before).ok());
        let is_reported = valid
            .as_ref()
            .is_some_and(|change| change.state == ChangeState::Emergency)
            && before.is_some_and(|before| is_recent(review.before, before, review.now));
        require(!is_reported, || {
            "a change without approval stays a finding for a day".to_owned()
        })?;
        return require(!valid.as_ref().is_some_and(is_open), || {
            "this proposal is open; reject it first".to_owned()
        });
    };
    let Some(before) = before else {
        // A reviewer approves by name.
        require(
            review.before.last_change(&KeyRange::single(key)) == 0,
            || {
                "this name was used before; make the proposal with `kvctl change propose`"
                    .to_owned()
            },
        )?;
        let change = stored(review.after, key, entry)?;
        change.check_applicable()?;
        return require(
            is_open(&change) && change.proposer.is_empty() && change.approver.is_empty(),
            || "a new proposal must be open".to_owned(),
        );
    };
    let open = ProposedChange::from_json(text(before))?;
    require(is_open(&open), || {
        format!("the proposal is {} already", open.state)
    })?;
    let decided = ProposedChange::from_json(text(entry)).unwrap_or_else(|_| open.clone());
    decided.check_decision(&open, &before.meta.author)?;
    let is_approval = matches!(review.actor, Actor::Approver { proposal, .. } if proposal == key);
    require(
        decided.state == ChangeState::Rejected || is_approval,
        || "only `kvctl change approve` applies a proposal".to_owned(),
    )
}

/// Reports invalid proposals, and those that were applied in an emergency.
#[derive(Default)]
pub(super) struct Records;

impl Derivation for Records {
    type Subject = Key;

    fn subject_of(input: &Input) -> Option<Key> {
        let key = input.key_in(ProposedChange::PREFIX)?;
        proposal::unstaged(key.as_bytes())
            .is_none()
            .then(|| key.clone())
    }

    fn derive(&mut self, key: &Key, work: &mut Work<'_>) {
        if let Some(finding) = finding(key, work) {
            work.report(finding);
        }
    }
}

fn finding(key: &Key, work: &mut Work<'_>) -> Option<Finding> {
    let entry = work.state.get(key.as_bytes())?;
    // Most were decided long ago, and need not be parsed.
    let (is_recent, may_be_open) = (
        stays_recent(entry, work),
        text(entry).contains("\"proposed\""),
    );
    if !(is_recent || may_be_open) || records::kind(work.state, key) != Some(Record::Proposal) {
        return None;
    }
    if may_be_open {
        work.rely_on_rights(&entry.meta.author);
    }
    let change = match stored(work.state, key, entry) {
        Ok(change) if change.state == ChangeState::Emergency && is_recent => change,
        Ok(_) => return None,
        Err(why) => return Some(invalid_record(key, &why)),
    };
    let name = key.as_str()?.strip_prefix(ProposedChange::PREFIX)?;
    let description = format!(
        "{} applied {name} without approval: {}",
        entry.meta.author, change.reason
    );
    let solution = format!("kvctl change show {}", quoted(name));
    let finding = Finding::new(
        "emergency-change",
        Severity::Warning,
        name,
        description,
        solution,
    );
    Some(finding.visible_to(Visibility::Prefix(key.to_bytes())))
}
