//! Checks of the values that a change writes.

use std::collections::BTreeSet;

use holdfast_core::{State, secrecy::Secrecy};
use holdfast_model::advice::quoted;
use holdfast_proto::{
    overrides,
    v1::{self, value::Kind},
};
use serde::de::IgnoredAny;
use tonic::Status;

use super::{
    Write,
    change::{Change, Step},
};
use crate::status::{Reason, invalid};

/// Refuses invalid JSON documents: exports and every configuration below the same prefix would fail.
pub(super) fn check_json(change: &Change) -> Result<(), Status> {
    puts(change).try_for_each(|put| {
        let Some(Kind::Json(text)) = put.value.as_ref().and_then(|value| value.kind.as_ref())
        else {
            return Ok(());
        };
        // The parser's message may quote the value.
        serde_json::from_str::<IgnoredAny>(text)
            .map(drop)
            .map_err(|error| {
                invalid(format!(
                    "the value is not valid JSON (line {}, column {}); nothing was written",
                    error.line(),
                    error.column()
                ))
            })
    })
}

/// Refuses plaintext for a key with a [secrecy](State::secrecy), and for an override of a secret of the same write.
///
/// `apply` refuses the former too, but then the plaintext is already in every node's log.
pub(super) fn check_secrets(state: &State, write: &Write) -> Result<(), Status> {
    let (secrets, others): (Vec<_>, Vec<_>) = puts(&write.change).partition(|put| is_secret(put));
    let secrets = BTreeSet::from_iter(secrets.iter().map(|put| &put.key[..]));
    for put in others.into_iter().filter(|put| is_unconfirmed(put)) {
        let new_secret = overrides::setting_of(&put.key).filter(|it| secrets.contains(it));
        let secrecy = match new_secret {
            Some(_) if write.encrypts_overrides => None,
            Some(secret) => Some(Secrecy {
                secret,
                is_destroyed: false,
            }),
            None => state.secrecy(&put.key),
        };
        if let Some(secrecy) = secrecy {
            return Err(refuse_plaintext(&put.key, secrecy));
        }
    }
    Ok(())
}

/// Says why a key takes no plaintext, and what to do instead.
pub fn refuse_plaintext(key: &[u8], secrecy: Secrecy<'_>) -> Status {
    let key = String::from_utf8_lossy(overrides::unstaged(key).unwrap_or(key));
    let secret = String::from_utf8_lossy(secrecy.secret);
    let cause = match (key == secret, secrecy.is_destroyed) {
        (true, false) => format!("{key} is a secret"),
        (true, true) => format!("{key} was a secret until it was destroyed"),
        (false, false) => format!("{key} overrides the secret {secret}"),
        (false, true) => format!("{key} overrides the destroyed secret {secret}"),
    };
    Reason::IsSecret.status(format!(
        "{cause}, and a plaintext value would be readable by everyone who may read the key; nothing was written; store it \
         as a secret with `kvctl secret put {key}` (or confirm the plaintext with `kvctl put --replace-secret`)",
        key = quoted(&key)
    ))
}

/// Whether it writes a secret, which may be encrypted already.
pub(super) fn is_secret(put: &v1::PutOperation) -> bool {
    put.secret.is_some() || put.seal.is_some()
}

/// Whether it writes plaintext that is not meant to take the place of a secret.
pub(super) fn is_unconfirmed(put: &v1::PutOperation) -> bool {
    put.value.is_some() && !is_secret(put) && !put.replace_secret
}

pub(super) fn puts(change: &Change) -> impl Iterator<Item = &v1::PutOperation> {
    change.steps().into_iter().filter_map(|step| match step {
        Step::Put(put) => Some(put),
        _ => None,
    })
}
