//! Encrypts the plain overrides of the secrets of a write, in the same revision.

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_core::{Entry, Guard, State};
use holdfast_model::secret;
use holdfast_proto::{
    Key, KeyRange, Value, ValueKind, overrides,
    v1::{self, operation::Operation},
};

use super::{Actor, Change, Step, Write, values};
use crate::api::transaction::step;

/// Adds the overrides that `state` has to the write, as secrets that are not encrypted yet.
pub(super) fn include(state: &State, write: &mut Write) {
    if !write.encrypts_overrides || write.derived_from.is_some() {
        return;
    }
    let settings = secrets_of(&write.change);
    let stored = stored_plain(state, write).into_iter();
    let added = stored.map(|(key, entry)| {
        let mut put = v1::PutOperation {
            key: key.to_bytes(),
            keep_lease: true,
            ..v1::PutOperation::default()
        };
        make_secret(&mut put, &entry.value);
        step(Operation::Put(put))
    });
    let added = Vec::from_iter(added);
    for put in write.change.puts_mut() {
        let setting = overrides::setting_of(&put.key);
        if setting.is_some_and(|it| settings.contains(it))
            && values::is_unconfirmed(put)
            && let Some(Ok(value)) = put.value.clone().map(Value::try_from)
        {
            make_secret(put, &value);
        }
    }
    append(state, &mut write.change, added);

    let mut read = Vec::from_iter(settings.iter().map(|key| overrides::range_of(key)));
    if let [setting] = Vec::from_iter(&settings)[..] {
        // A single put may have lost its condition.
        read.extend(Key::new(setting).map(|key| KeyRange::single(&key)));
    }
    write.derived_from = Some(Box::new(Guard::new(state, read, Vec::new())));
}

/// The stored overrides that a write encrypts.
///
/// A key becomes a secret only with all of them. A secret can always be replaced, so it leaves those that the caller may not write.
pub(super) fn stored_plain<'a>(state: &'a State, write: &Write) -> Vec<(&'a Key, &'a Entry)> {
    let steps = write.change.steps();
    let is_named = |key: &Key| {
        steps.iter().any(|step| match step {
            Step::Put(put) => put.key == key.as_bytes(),
            Step::Delete(range) => range.contains(key.as_bytes()),
            Step::Compare(_) => false,
        })
    };
    let may_write = |key: &Key| match &write.actor {
        Actor::Client(caller) => caller.permit(state).write(key.as_bytes()).is_ok(),
        _ => true,
    };
    let is_secret = |entry: &Entry| entry.value.kind() == ValueKind::Sealed;
    let mut found = Vec::new();
    for setting in secrets_of(&write.change) {
        let is_new = !state.get(&setting).is_some_and(|entry| is_secret(entry));
        for (key, entry) in state.overrides_of(&setting) {
            if !is_secret(entry) && !is_named(key) && (is_new || may_write(key)) {
                found.push((key, &**entry));
            }
        }
    }
    found
}

fn secrets_of(change: &Change) -> BTreeSet<Bytes> {
    let secrets = values::puts(change).filter(|put| values::is_secret(put));
    secrets.map(|put| put.key.clone()).collect()
}

fn make_secret(put: &mut v1::PutOperation, value: &Value) {
    let secret = secret::from_value(value);
    put.secret_type = Some(secret.secret_type().to_wire());
    put.secret = Some(Value::Bytes(secret.into_bytes()).into());
    put.value = None;
}

/// A single put becomes a transaction, unless its condition refuses it anyway.
fn append(state: &State, change: &mut Change, mut added: Vec<v1::Operation>) {
    match change {
        Change::Transact(transaction) => transaction.then.append(&mut added),
        Change::Put(single) if !added.is_empty() => {
            let current = single.put.as_ref().and_then(|put| state.get(&put.key));
            let revision = current.map_or(0, |entry| entry.meta.revision.get());
            if single.expected.is_none_or(|expected| expected == revision) {
                // Last, because the caller learns the version of the last secret.
                added.extend(single.put.take().map(|put| step(Operation::Put(put))));
                *change = Change::Transact(v1::Transaction {
                    then: added,
                    ..v1::Transaction::default()
                });
            }
        }
        _ => {}
    }
}
