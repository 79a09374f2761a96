//! The destruction of a version of a named key: when it is allowed, and what keeps its number from being used again.

use std::{sync::Arc, time::Instant};

use holdfast_core::{ReportKey, State};
use holdfast_kernel::{
    admission::{
        Actor, Failure, Write,
        review::{Destruction, Review, broken},
    },
    context::NodeContext,
    keyring::{Keys, envelopes},
};
use holdfast_model::{
    advice::{forget_command, quoted},
    key_life::Version,
    record::{Violation, require},
    transaction::{Condition, Operation, Transaction},
    transit::{TransitName, active_value},
};
use holdfast_proto::{Key, Value, v1::Intent};
use holdfast_seal::transit::digest;
use tonic::Status;

use crate::features::holders;

/// Refuses to destroy a version with which someone may still encrypt, unless the whole key is removed.
pub(super) fn review_destruction(
    review: &mut Review<'_>,
    destruction: &Destruction<'_>,
) -> Result<(), Failure> {
    let Some((name, Some(version))) = TransitName::of_key(destruction.key) else {
        return Ok(());
    };
    if !destruction.is_current || destruction.intent == Intent::Deliberate {
        return Ok(());
    }
    review.rely_on(name.range());
    let Ok(key) = super::read(review.before, &name) else {
        return Ok(());
    };
    let allowed = if version < key.active {
        let in_use = Version {
            since: key.activated,
            ..Version::default()
        };
        let state = review.before;
        let outdated = holders::find(state, &name.prefix(), state.clock(), |holder| {
            holder.may_encrypt_with_older(in_use)
        });
        outdated.map_or(Ok(()), |holder| Err(still_encrypts(&name, &holder)))
    } else {
        Err(Violation(format!(
            "this version is in use; add a version with `kvctl transit rotate {name}`, rewrap its data and retire it, or remove the key with \
                 `kvctl transit retire {name} all`"
        )))
    };
    allowed.map_err(broken(destruction.key))
}

/// The embedded client gets this without the command.
fn still_encrypts(name: &TransitName, holder: &ReportKey) -> Violation {
    let ReportKey {
        identity, instance, ..
    } = holder;
    let gone = if holders::is_member(holder) {
        "remove its member or its report"
    } else {
        "remove its report"
    };
    Violation(format!(
        "{} of {identity} may still encrypt with this version; start it; if it is gone for good, {gone} with `{}`",
        quoted(instance),
        forget_command(&name.prefix(), identity, instance)
    ))
}

/// Precedes the destruction of a secret. For a version of a named key, it stores that the number is used.
pub(crate) async fn note_destruction(
    context: &Arc<NodeContext>,
    key: &Key,
    deadline: Instant,
) -> Result<(), Status> {
    let Some((name, Some(version))) = TransitName::of_key(key) else {
        return Ok(());
    };
    let state = context.replica.store().view();
    let (Ok(versions), Ok(Some(digest))) = (
        super::read(&state, &name),
        digest_of(&context.keys, &state, &name, version),
    ) else {
        return Ok(());
    };
    let retired = name.retired_key(version);
    let mut note = Transaction::new()
        .when(Condition::absent(&retired))
        .then(Operation::put(&retired, Value::from(digest)));
    // Without this record, a key that has lost its only version would vanish without a finding.
    if version == versions.active && versions.activated == 0 {
        let active = name.active_key();
        note = note
            .when(Condition::absent(&active))
            .then(Operation::put(&active, active_value(version, false)));
    }
    let write = Write::new(Actor::Node(context.author()), note);
    match context.write(write, deadline).await {
        // Not even a full store prevents a destruction.
        Ok(_) | Err(Failure::Refused(_)) => Ok(()),
        Err(failure) => Err(failure.into()),
    }
}

/// The record of a destroyed version ends only when a backup brings that version back.
pub(super) fn check_record(
    review: &mut Review<'_>,
    name: &TransitName,
    version: u32,
) -> Result<(), Failure> {
    let key = name.retired_key(version);
    review.rely_on(name.range());
    let [before, after] = [review.before, review.after].map(|state| retired(state, name, version));
    let has_returned = after.is_none()
        && before == digest_of(review.keys, review.after, name, version)?.as_deref();
    let is_kept = before.is_none() || before == after;
    require(is_kept || has_returned, || {
        format!("it keeps the number of a destroyed version of {name} from being used again")
    })
    .map_err(broken(&key))
}

/// Data names its version only by the number. A node writes only versions that clients have used and the cluster has lost.
pub(super) fn check_number(
    review: &Review<'_>,
    name: &TransitName,
    version: u32,
) -> Result<(), Failure> {
    let destroyed = retired(review.before, name, version);
    let Some(destroyed) = destroyed.filter(|_| !matches!(review.actor, Actor::Node(_))) else {
        return Ok(());
    };
    let written = digest_of(review.keys, review.after, name, version)?;
    require(written.is_none_or(|it| it == destroyed), || {
        "a destroyed version has had this number; use another name (or the newest `kvctl`)"
            .to_owned()
    })
    .map_err(broken(&name.version_key(version)))
}

fn retired<'a>(state: &'a State, name: &TransitName, version: u32) -> Option<&'a str> {
    let entry = state.get(name.retired_key(version).as_bytes())?;
    entry.value.as_str()
}

fn digest_of(
    keys: &Keys,
    state: &State,
    name: &TransitName,
    version: u32,
) -> Result<Option<String>, Status> {
    let secret = envelopes::open_current(keys, state, &name.version_key(version))?;
    Ok(secret.map(|it| digest(it.expose())))
}
