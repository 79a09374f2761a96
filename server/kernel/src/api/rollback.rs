//! Rollback: restores older values as a new revision.
//!
//! Secrets are encrypted again for their new version and never returned. They are compared only to resume batches, and only
//! for callers who may reveal them, since others could test guesses.
//! A plain version returns as a secret if one has followed it, or if its key takes no plaintext. Leased keys and rotated logins stay as they are, and so do records, unless the
//! range names them.

use std::{collections::BTreeSet, sync::Arc, time::Instant};

use holdfast_core::{AtRevision, Difference, State, VersionId};
use holdfast_proto::{Key, KeyRange, Revision, Value, ValueKind, v1};
use holdfast_seal::SecretBytes;
use tonic::Status;

use super::{
    history,
    range_write::{
        Plan, RangeWrite, as_secret, is_leased, is_login, is_published, is_secret,
        needs_encryption, planned_put,
    },
};
use crate::{
    access::{Caller, Permit},
    admission::records,
    api::convert,
    context::NodeContext,
    keyring::envelopes,
    status::{self, Reason, invalid},
};

/// `Kv.Rollback`.
pub async fn rollback(
    context: &Arc<NodeContext>,
    request: v1::RollbackRequest,
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::RollbackResponse, Status> {
    let range = convert::range(request.range)?;
    let to = Revision::new(request.to)
        .ok_or_else(|| invalid("the rollback has no revision; use one from 1"))?;
    let note = if request.note.is_empty() {
        format!("rollback to revision {to}")
    } else {
        request.note
    };
    let write = RangeWrite {
        caller: caller.clone(),
        range: range.clone(),
        request: request.request,
        note,
        ignores_schemas: request.ignore_schemas,
        in_batches: request.in_batches,
    };
    let (node, caller) = (context.clone(), caller.clone());
    let plan = move |state: &State| {
        let permit = caller.permit(state);
        // Whoever may not learn which keys are left out gets all of them or none.
        let may_list = permit.list(&range).is_ok();
        let skips_lost = request.skip_lost && may_list;
        let compares_for = request.in_batches.then_some(&caller);
        let (changed, remarks) = undone(&node, compares_for, state, &range, to, skips_lost)?;
        let mut plan = Plan::new();
        for Difference { key, before, .. } in changed {
            let replacer = request.replace_secrets.then_some(&permit);
            let needs_encryption = remarks.were_plain.binary_search(&key.to_bytes()).is_ok();
            let put = before.map(|then| again(&node, state, &then, needs_encryption, replacer));
            plan.insert(key, put.transpose()?);
        }
        Ok((plan, may_list.then_some(remarks)))
    };
    let (written, remarks) = write.run(context, deadline, plan).await?;
    Ok(v1::RollbackResponse {
        header: written.header(context),
        revision: written.revision,
        changed: written.changed,
        remarks,
        batches: Some(written.batches),
    })
}

/// The changes that a rollback to revision `to` undoes. May read the disk.
pub(super) fn undone(
    context: &NodeContext,
    compares_for: Option<&Caller>,
    state: &State,
    range: &KeyRange,
    to: Revision,
    skips_lost: bool,
) -> Result<(Vec<Difference>, v1::RollbackRemarks), Status> {
    let Some(now) = Revision::new(state.revision()) else {
        return Ok(Default::default());
    };
    let store = context.replica.store();
    let permit = compares_for.map(|caller| caller.permit(state));
    let known = state.known_differences(range, to);
    let known = known.map_err(|error| status::not_readable(state, &error))?;
    if let Some(key) = range.as_single() {
        check_no_login(state, key)?;
        known
            .differences
            .iter()
            .try_for_each(|it| check_no_lease(it, to))?;
    }
    let is_included = |key: &Key| {
        !history::is_record(store, state, range, key, [to, now]) && !is_login(state, key)
    };
    let skips_lost = skips_lost && range.as_single().is_none();
    // The parts of a record belong together.
    let may_skip = |key: &Key| skips_lost && records::kind(state, key).is_none();
    let mut remarks = v1::RollbackRemarks::default();
    let may_be_stored = |key: &Key| range.as_single().is_some() || !is_leased_or_lock(state, key);
    for key in known
        .unknown
        .into_iter()
        .filter(may_be_stored)
        .filter(is_included)
    {
        if !may_skip(&key) {
            return Err(pruned(to));
        }
        remarks.lost.push(key.to_bytes());
    }
    // A single key with a history has left its trace.
    if range
        .as_single()
        .is_none_or(|key| state.history(key).is_empty())
    {
        remarks.forgotten_until = known.forgotten_until;
    }
    if remarks.forgotten_until > 0 && !skips_lost {
        return Err(pruned(to));
    }
    let mut changed = Vec::new();
    let mut restored_secrets = BTreeSet::new();
    for difference in known
        .differences
        .into_iter()
        .filter_map(of_stored_key)
        .filter(|it| is_included(&it.key))
    {
        let key = &difference.key;
        let may_compare = |permit: &Permit| permit.reveal(key.as_bytes(), "").is_ok();
        match &difference.before {
            Some(then)
                if then.meta.kind == Some(ValueKind::Sealed)
                    && permit.as_ref().is_some_and(may_compare)
                    && is_current(context, state, then) =>
            {
                continue;
            }
            Some(then) if then.meta.kind == Some(ValueKind::Sealed) => {
                let is_destroyed = state.wrap(key.as_bytes(), then.meta.revision).is_none();
                if is_destroyed && may_skip(key) {
                    remarks.lost.push(key.to_bytes());
                    continue;
                }
                remarks.secrets.push(key.to_bytes());
                restored_secrets.insert(key.clone());
            }
            Some(then)
                if needs_encryption(state, key, &then.meta, |it| restored_secrets.contains(it)) =>
            {
                restored_secrets.insert(key.clone());
                remarks.secrets.push(key.to_bytes());
                remarks.were_plain.push(key.to_bytes());
            }
            None if is_secret(state, key) => remarks.secrets.push(key.to_bytes()),
            _ => {}
        }
        changed.push(difference);
    }
    Ok((changed, remarks))
}

/// What a rollback undoes of a difference: nothing if the key has a lease, and a value that had one does not return.
pub fn of_stored_key(mut difference: Difference) -> Option<Difference> {
    difference.before.take_if(|then| then.meta.lease.is_some());
    let is_undone = match &difference.after {
        Some(now) => now.meta.lease.is_none(),
        None => difference.before.is_some(),
    };
    is_undone.then_some(difference)
}

/// For the rollback of a single key, whose caller expects exactly its older value.
fn check_no_lease(difference: &Difference, to: Revision) -> Result<(), Status> {
    let mut versions = difference.before.iter().chain(&difference.after);
    if versions.all(|version| version.meta.lease.is_none()) {
        return Ok(());
    }
    Err(Reason::NotPossible.status(format!(
        "{} has a lease, or had one at revision {to}, so it cannot be rolled back; nothing was changed; change it in the \
         program that writes it",
        difference.key
    )))
}

fn check_no_login(state: &State, key: &[u8]) -> Result<(), Status> {
    let Some((secret, _)) = records::logins::of(state, key) else {
        return Ok(());
    };
    Err(Reason::NotPossible.status(format!(
        "{secret} is rotated, so its earlier logins no longer work; nothing was changed; use `kvctl secret rotate` (while a \
         rotation runs, add --cancel in `kvctl`)"
    )))
}

/// Whether a rollback leaves a key out, whatever its pruned versions were.
fn is_leased_or_lock(state: &State, key: &Key) -> bool {
    let versions = state.history(key.as_bytes());
    let mut leases = versions.iter().filter_map(|version| version.lease);
    is_leased(state, key.as_bytes()) || leases.any(|lease| lease.is_lock_key(key.as_bytes()))
}

/// Whether an older secret has the present plaintext, type and expiry, as after an earlier rollback.
fn is_current(context: &NodeContext, state: &State, then: &AtRevision) -> bool {
    let key = then.key.as_bytes();
    if state.secret_meta(key, then.meta.revision).expires != state.expiry_of(key) {
        return false;
    }
    let Ok(Some(now)) = envelopes::open_current(&context.keys, state, &then.key) else {
        return false;
    };
    let Ok(Value::Sealed(payload)) = history::value_at(context.replica.store(), &then.value) else {
        return false;
    };
    open(context, state, then, &payload)
        .is_ok_and(|then| then.expose() == now.expose() && then.secret_type() == now.secret_type())
}

fn open(
    context: &NodeContext,
    state: &State,
    then: &AtRevision,
    payload: &[u8],
) -> Result<SecretBytes, Status> {
    let id = VersionId {
        key: then.key.clone(),
        revision: then.meta.revision,
    };
    envelopes::open(&context.keys, state, &id, then.meta.version, payload)
}

fn pruned(to: Revision) -> Status {
    Reason::Compacted.status(format!(
        "a version of revision {to} was compacted; nothing was changed; choose a later revision (see `kvctl history`), or \
         restore the keys from a backup with `kvctl backup restore`"
    ))
}

/// Returns the put of an older version. `replacer` has asked for plain values in place of secrets.
fn again(
    context: &NodeContext,
    state: &State,
    then: &AtRevision,
    needs_encryption: bool,
    replacer: Option<&Permit>,
) -> Result<v1::PutOperation, Status> {
    let plaintext = match history::value_at(context.replica.store(), &then.value)? {
        Value::Sealed(payload) => open(context, state, then, &payload)?,
        value if needs_encryption && !is_published(replacer, &then.key)? => as_secret(&value),
        value => return Ok(planned_put(&then.key, value, needs_encryption)),
    };
    let put = envelopes::seal(&context.keys, state, &then.key, &plaintext)?;
    let meta = state.meta_of_copy(then.key.as_bytes(), then.meta.revision);
    Ok(envelopes::with_meta(state, put, meta))
}
