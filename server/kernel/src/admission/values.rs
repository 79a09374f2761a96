//! Checks of the values that a change writes.

use holdfast_core::State;
use holdfast_proto::{
    Key, ValueKind,
    v1::{self, value::Kind},
};
use serde::de::IgnoredAny;
use tonic::Status;

use super::change::{Change, Step};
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

/// Refuses plaintext for a key that contains a secret, which is usually a wrong command.
///
/// `apply` refuses it too, but then the plaintext is already in every node's log.
pub(super) fn check_secrets(state: &State, change: &Change) -> Result<(), Status> {
    if !state.has_secrets() {
        return Ok(());
    }
    let mut plain = puts(change).filter(|put| {
        put.value.is_some() && put.seal.is_none() && put.secret.is_none() && !put.replace_secret
    });
    let is_secret = |key: &[u8]| {
        state
            .get(key)
            .is_some_and(|entry| entry.value.kind() == ValueKind::Sealed)
    };
    let Some(put) = plain.find(|put| is_secret(&put.key)) else {
        return Ok(());
    };
    let key = Key::new(&put.key).map_err(invalid)?;
    Err(Reason::IsSecret.status(format!(
        "{key} is a secret, and a plaintext value would be readable by everyone who may read the key; \
         nothing was written: store it as a secret, or confirm that the secret is to be replaced"
    )))
}

pub(super) fn puts(change: &Change) -> impl Iterator<Item = &v1::PutOperation> {
    change.steps().into_iter().filter_map(|step| match step {
        Step::Put(put) => Some(put),
        _ => None,
    })
}
