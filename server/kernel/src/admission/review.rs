//! Applies a write to a copy of the state, and lets each feature check the result.

use holdfast_core::{Command, Context, Guard, State, apply};
use holdfast_model::record::{Record, Violation, require};
use holdfast_proto::{Key, KeyRange, Timestamp, limits, v1};
use tonic::Status;

use super::{
    Actor, Change, Failure, Write, change::Step, overrides, proposal, records, secrets, values,
};
use crate::{
    context::NodeContext,
    keyring::Keys,
    status::{Reason, invalid},
};

/// The result of a write, for the rules of features.
pub struct Review<'a> {
    pub before: &'a State,
    pub after: &'a State,
    /// The keys that it puts or deletes, in order.
    pub changed: &'a [Key],
    /// The ranges that it may delete.
    pub deletions: &'a [KeyRange],
    pub actor: &'a Actor,
    pub keys: &'a Keys,
    pub now: Timestamp,
    relied_on: Vec<KeyRange>,
}

/// A client destroys versions of a secret that may be a part of a record.
///
/// The rules for writes do not apply to it, because a key that has leaked must be destroyed. Each kind of record has a way to do so.
pub struct Destruction<'a> {
    pub key: &'a Key,
    /// Whether it includes the current version, and so deletes the key.
    pub is_current: bool,
    pub intent: v1::Intent,
}

/// Something that a service would not accept.
pub struct Objection {
    /// The name and version of the service.
    pub service: String,
    pub message: String,
}

/// Whose rights a rehearsal asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rehearsal {
    /// Its actor needs the rights of the writes.
    AsWriter,
    /// Someone else will write, so its actor needs only the right to read the keys.
    AsReader,
}

/// How a write that has passed is proposed.
pub(super) struct Verdict {
    pub(super) guard: Guard,
    pub(super) note: String,
}

impl<'a> Review<'a> {
    /// Repeats the review if one of these keys changes before the write is applied.
    pub fn rely_on(&mut self, range: KeyRange) {
        self.relied_on.push(range);
    }

    /// The changed keys that hold a record of this kind, before or after the write.
    pub fn records(&self, kind: Record) -> impl Iterator<Item = &'a Key> + use<'a> {
        let states = [self.before, self.after];
        self.changed.iter().filter(move |key| {
            Record::possible_at(key.as_bytes()) == Some(kind)
                && states
                    .iter()
                    .any(|state| records::kind(state, key).is_some())
        })
    }

    fn check_records(&mut self, context: &NodeContext) -> Result<(), Failure> {
        for key in self.changed {
            let is_leased = self
                .after
                .get(key.as_bytes())
                .is_some_and(|entry| entry.meta.lease.is_some());
            let is_record =
                || records::kind(self.after, key).is_some_and(|kind| kind != Record::Service);
            require(!is_leased || !is_record(), || {
                "a record cannot have a lease".to_owned()
            })
            .map_err(broken(key))?;
        }
        let mut features = context.features.iter();
        features.try_for_each(|feature| feature.review(self))
    }

    fn check_destruction(
        &mut self,
        context: &NodeContext,
        key: &Key,
        intent: v1::Intent,
    ) -> Result<(), Failure> {
        let destruction = Destruction {
            key,
            is_current: self.changed.contains(key),
            intent,
        };
        self.rely_on(KeyRange::single(key));
        let mut features = context.features.iter();
        features.try_for_each(|feature| feature.review_destruction(self, &destruction))
    }

    fn objections(&mut self, context: &NodeContext) -> Vec<Objection> {
        let (store, features) = (context.replica.store(), context.features.iter());
        features
            .flat_map(|feature| feature.objections(store, self))
            .collect()
    }
}

/// Converts a violation by the record at a key.
pub fn broken(key: &Key) -> impl Fn(Violation) -> Failure {
    move |why| invalid(format!("{key}: {why}; nothing was changed")).into()
}

/// Checks a write against the rules of records and against schemas. Blocks.
pub(super) fn review(context: &NodeContext, write: &Write) -> Result<Verdict, Failure> {
    let before = context.replica.store().view();
    if let Some(guard) = &write.derived_from {
        guard.check(&before).map_err(Failure::Refused)?;
    }
    with_result(context, before, write, |review, spared| {
        for range in write.derived_from.iter().flat_map(|guard| guard.ranges()) {
            review.rely_on(range.clone());
        }
        let note = if let Change::Destroy(key, _, intent) = &write.change {
            review.check_destruction(context, key, *intent)?;
            write.note.clone()
        } else {
            review.check_records(context)?;
            judge(&review.objections(context), write)?
        };
        let relied_on = outermost(std::mem::take(&mut review.relied_on));
        Ok(Verdict {
            guard: Guard::new(review.before, relied_on, spared),
            note,
        })
    })
}

/// Fails as these writes would if they were made one after the other, without proposing any. Blocks.
pub fn rehearse_all(
    context: &NodeContext,
    mut state: State,
    writes: &[Write],
    rehearsal: Rehearsal,
) -> Result<(), Failure> {
    for write in writes {
        let mut write = write.clone();
        overrides::include(&state, &mut write);
        let write = &write;
        match rehearsal {
            Rehearsal::AsWriter => write.check_access(&state)?,
            Rehearsal::AsReader => write.check_readable(&state)?,
        }
        values::check_json(&write.change)?;
        values::check_secrets(&state, write)?;
        state = with_result(context, state, write, |review, _| {
            match review.check_records(context) {
                Err(Failure::Denied(_)) if rehearsal == Rehearsal::AsReader => {}
                checked => checked?,
            }
            judge(&review.objections(context), write)?;
            Ok(review.after.clone())
        })?;
    }
    Ok(())
}

/// Refuses a write with objections, unless it ignores schemas. Returns its note, which then says so.
fn judge(objections: &[Objection], write: &Write) -> Result<String, Status> {
    let Some(first) = objections.first() else {
        return Ok(write.note.clone());
    };
    if write.ignores_schemas {
        return Ok(with_remark(
            &write.note,
            &format!("{FORCED} {}", first.service),
        ));
    }
    let shown: Vec<&str> = objections
        .iter()
        .take(MAX_SHOWN)
        .map(|objection| objection.message.as_str())
        .collect();
    let more = match objections.len() - shown.len() {
        0 => String::new(),
        more => format!("; and {more} more"),
    };
    Err(Reason::Schema.status(format!(
        "{}{more}; correct the values (or add --force in `kvctl` to write them anyway)",
        shown.join("; ")
    )))
}

/// Appends a remark to a note, which is shortened if both do not fit.
pub fn with_remark(note: &str, remark: &str) -> String {
    let separator = if note.is_empty() { "" } else { "; " };
    let room = limits::NOTE_BYTES.saturating_sub(separator.len() + remark.len());
    format!(
        "{}{separator}{remark}",
        &note[..note.floor_char_boundary(room)]
    )
}

/// Leaves out the ranges that another one contains.
fn outermost(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.sort_by_key(|range| (range.start().clone(), range.as_single().is_some()));
    ranges.dedup_by(|next, kept| next.is_within(kept));
    ranges
}

/// Why a review would refuse a write. Blocks.
pub(super) fn objections(context: &NodeContext, write: &Write) -> Result<Vec<String>, Failure> {
    let before = context.replica.store().view();
    if let Err(refusal) = values::check_secrets(&before, write) {
        return Ok(vec![refusal.message().to_owned()]);
    }
    with_result(context, before, write, |review, _| {
        let broken = review
            .check_records(context)
            .err()
            .map(|failure| Status::from(failure).message().to_owned());
        let objections = review.objections(context).into_iter();
        let objections =
            objections.map(|it| format!("{} (--force in `kvctl` writes it anyway)", it.message));
        Ok(broken.into_iter().chain(objections).collect())
    })
}

fn with_result<T>(
    context: &NodeContext,
    before: State,
    write: &Write,
    check: impl FnOnce(&mut Review<'_>, Vec<KeyRange>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    // Only rehearsals and previews still have plaintexts.
    let mut sealed = write.clone();
    secrets::seal(&context.keys, &before, &mut sealed)?;
    // With its request id: a repeated request changes nothing, so it is not refused after it was applied.
    let command = proposal::parse(sealed.into_command())?;
    let (relied_on, deletions) = inputs(write);
    let spared = records::spared(&before, &deletions);
    let command = Command {
        guard: Some(Box::new(Guard::new(&before, [], spared.clone()))),
        ..command
    };
    let mut after = before.clone();
    let now = Timestamp::from_millis(context.replica.now_ms());
    let outcome = apply(
        &mut after,
        Context {
            index: 0,
            term: 0,
            at: now,
        },
        command,
    );
    if let Some(refusal) = outcome.reply.refusal() {
        return Err(Failure::Refused(refusal.clone()));
    }
    let events = outcome
        .change
        .iter()
        .flat_map(|change| change.events.iter());
    let changed: Vec<Key> = events.map(|event| event.key.clone()).collect();
    let mut review = Review {
        before: &before,
        after: &after,
        changed: &changed,
        deletions: &deletions,
        actor: &write.actor,
        keys: &context.keys,
        now,
        relied_on,
    };
    check(&mut review, spared)
}

/// The keys that decide what a write does to records, and the ranges that it deletes.
fn inputs(write: &Write) -> (Vec<KeyRange>, Vec<KeyRange>) {
    let (mut relied_on, mut deletions) = (Vec::new(), Vec::new());
    for step in write.change.steps() {
        match step {
            Step::Compare(range) => relied_on.push(range),
            Step::Put(put) => {
                // A plain put has the same result whatever its key holds, so many clients can write one key at once.
                let is_conditional =
                    matches!(&write.change, Change::Put(put) if put.expected.is_some());
                if is_conditional
                    || put.keep_value
                    || put.keep_lease
                    || Record::possible_at(&put.key).is_some()
                {
                    relied_on.extend(Key::new(&put.key).map(|key| KeyRange::single(&key)));
                }
            }
            Step::Delete(range) => {
                match range.as_single() {
                    Some(_) => relied_on.push(range.clone()),
                    None => relied_on.extend(records::folders_in(&range)),
                }
                deletions.push(range);
            }
        }
    }
    (relied_on, deletions)
}

/// Begins the remark in the note of a write that ignored a schema. Stored notes have these words.
pub const FORCED: &str = "forced, against the schema of";
/// More objections are only counted.
const MAX_SHOWN: usize = 5;
