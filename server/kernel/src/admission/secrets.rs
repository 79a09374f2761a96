//! Encrypts the secrets of a write before it is proposed.
//!
//! A secret is encrypted for its future version and the newest epoch. If either has changed when the write is applied, it
//! is refused and encrypted again. So it is if the overrides that it encrypts have changed.

mod meta;

use std::{sync::Arc, time::Instant};

use holdfast_core::{Refusal, Reply, State};
use holdfast_model::secret;
use holdfast_proto::{Key, Value, ValueKind, limits, v1};
use holdfast_seal::{SecretBytes, SecretType, envelope};
use tonic::Status;

use super::{Failure, Write, overrides};
use crate::{
    api::convert,
    context::{NodeContext, deadline::pause},
    keyring::{
        Keys,
        envelopes::{self, OPENS_SOON},
    },
    status::{self, Reason, invalid},
};

impl NodeContext {
    /// Like [`Self::write`], for a change with secrets. Also returns the version for which the last one was encrypted.
    pub async fn write_secrets(
        self: &Arc<Self>,
        write: Write,
        deadline: Instant,
    ) -> Result<(Reply, u64), Failure> {
        meta::check_expiries(self, &write, deadline).await?;
        let opens_by = deadline.min(Instant::now() + OPENS_SOON);
        let mut is_fresh = false;
        loop {
            let mut attempt = write.clone();
            let sealed = seal(&self.keys, &self.replica.store().view(), &mut attempt);
            match sealed {
                Ok(version) => match self.write_encrypted(attempt, deadline).await {
                    Err(Failure::Refused(refusal)) if is_outdated(&refusal) => {
                        pause(deadline, status::refused(&refusal)).await?;
                        self.barrier(deadline).await?;
                    }
                    reply => return Ok((reply?, version)),
                },
                Err(status) if Reason::KeyringClosed.is_of(&status) => {
                    pause(opens_by, status).await?
                }
                // The recovery shares may have been verified at another node a moment ago.
                Err(status) if Reason::NoKeyring.is_of(&status) && !is_fresh => {
                    self.barrier(deadline).await?;
                    is_fresh = true;
                }
                Err(status) => return Err(status.into()),
            }
        }
    }
}

fn is_outdated(refusal: &Refusal) -> bool {
    use holdfast_core::Reason::{Outdated, Reseal};
    matches!(refusal.reason, Reseal | Outdated)
}

/// Replaces each plaintext by its ciphertext. Returns the version of the last secret.
pub(super) fn seal(keys: &Keys, state: &State, write: &mut Write) -> Result<u64, Status> {
    overrides::include(state, write);
    let moved = meta::Moved::by(state, write);
    let mut puts = write.change.puts_mut();
    puts.retain(|put| put.secret.is_some());
    if puts.len() > limits::LARGE_TRANSACTION_OPERATIONS {
        return Err(Reason::TooMany.status(format!(
            "a transaction has at most {} operations; split it",
            limits::LARGE_TRANSACTION_OPERATIONS
        )));
    }
    let mut version = 0;
    for put in puts {
        let key = convert::key(put.key.clone())?;
        let plaintext = take_plaintext(put)?;
        let secret_type = match put.secret_type.take() {
            Some(given) => SecretType::from_wire(given),
            None => inherited_type(keys, state, &key, plaintext.expose()).unwrap_or_default(),
        };
        if !secret::fits(plaintext.expose(), secret_type) {
            return Err(invalid(format!(
                "the secret for {key} is no valid {secret_type}; nothing was written, correct it or select another type"
            )));
        }
        let sealed = envelopes::seal(keys, state, &key, &plaintext.with_type(secret_type))?;
        let sealed = envelopes::with_meta(state, sealed, moved.take_meta(put));
        version = sealed.seal.as_ref().map_or(0, |seal| seal.version);
        (put.value, put.seal) = (sealed.value, sealed.seal);
    }
    Ok(version)
}

fn take_plaintext(put: &mut v1::PutOperation) -> Result<SecretBytes, Status> {
    let Some(Ok(Value::Bytes(plaintext))) = put.secret.take().map(Value::try_from) else {
        return Err(invalid("the plaintext of a secret must be bytes"));
    };
    if plaintext.len() > envelope::MAX_PLAINTEXT {
        return Err(Reason::TooLarge.status(format!(
            "the secret has {} bytes, the limit is {}",
            plaintext.len(),
            envelope::MAX_PLAINTEXT
        )));
    }
    Ok(SecretBytes::new(plaintext.to_vec()))
}

/// The type of the secret or parameter that is replaced. `None` also if that does not open, because a new secret must be able to
/// replace it.
fn inherited_type(keys: &Keys, state: &State, key: &Key, plaintext: &[u8]) -> Option<SecretType> {
    let key = Key::new(secret::final_key(key.as_bytes())).ok()?;
    let kind = state.get(key.as_bytes())?.value.kind();
    if kind == ValueKind::Sealed {
        let present = envelopes::open_current(keys, state, &key).ok()??;
        return Some(secret::inherited_type(plaintext, present.secret_type()));
    }
    let inherited = secret::inherited_type(plaintext, secret::type_of(kind));
    secret::fits(plaintext, inherited).then_some(inherited)
}
