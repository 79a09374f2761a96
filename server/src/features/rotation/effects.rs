//! Stores the record of a rotation, together with what the step does to the login.
//!
//! The node writes in the name of the caller, whose rights are checked. Every write depends on what the step was decided from.

use std::{sync::Arc, time::Instant};

use futures::future::join_all;
use holdfast_core::{ReplyBody, State, VersionId};
use holdfast_kernel::{
    access::Caller,
    admission::{self, Actor, Failure, Write, review::with_remark},
    audit::{Entry, action},
    context::NodeContext,
    keyring::envelopes,
    status::{Reason, invalid},
};
use holdfast_model::{
    rotation::{Part, Rotation, steps::Effect},
    secret,
    transaction::{Condition, Operation, Transaction},
};
use holdfast_proto::{Key, Value, v1};
use holdfast_seal::Secret;
use rand::distr::{Alphanumeric, SampleString as _};
use tonic::Status;

use super::{login::Login, rules};
use crate::api::secrets::staged;

pub(super) struct Change<'a> {
    pub(super) context: &'a Arc<NodeContext>,
    pub(super) caller: &'a Caller,
    pub(super) login: &'a Login<'a>,
    pub(super) note: &'a str,
    pub(super) deadline: Instant,
}

impl Change<'_> {
    /// Does nothing if another request was faster.
    pub(super) async fn store(
        &self,
        mut rotation: Rotation,
        effect: Option<Effect>,
    ) -> Result<(), Status> {
        let Login { state, secret, .. } = *self.login;
        let present = state.get(secret.as_bytes());
        rotation.created = present.map_or(0, |entry| entry.meta.created.get());
        let transaction = match effect {
            None => Transaction::new(),
            Some(Effect::Generate) => self.generate(&rotation).await?,
            Some(Effect::Exchange) => self.exchange(&rotation)?,
            Some(Effect::Destroy) => {
                self.destroy_ended().await?;
                Transaction::new()
            }
        };
        let transaction = self.with_record(transaction, &rotation)?;
        let reply = self
            .context
            .write(self.write(transaction), self.deadline)
            .await?;
        let is_written = matches!(reply.body, ReplyBody::Transact(result) if result.succeeded);
        if is_written && effect == Some(Effect::Exchange) {
            let act = self
                .act(action::SECRET_PUT, secret)
                .revision(reply.revision);
            self.context.audit.record_done(act).await;
        }
        Ok(())
    }

    /// The record also tells the rules that a write belongs to a rotation.
    fn with_record(
        &self,
        transaction: Transaction,
        rotation: &Rotation,
    ) -> Result<Transaction, Status> {
        let record = part_key(Part::Record, self.login.secret)?;
        Ok(transaction
            .when(Condition::unchanged(&record, self.login.revision))
            .when(self.unchanged(self.login.secret))
            .then(Operation::put(&record, Value::Json(rotation.to_json()))))
    }

    /// Fails now if the login could not be stored later.
    async fn generate(&self, rotation: &Rotation) -> Result<Transaction, Status> {
        let Login { state, secret, .. } = *self.login;
        let user_key = rotation
            .user_key
            .as_ref()
            .map(Key::new)
            .transpose()
            .map_err(invalid)?;
        rules::check_start(state, secret, user_key.as_ref()).map_err(|why| {
            Reason::NotPossible.status(format!(
                "cannot rotate {secret}: {why}; nothing was changed"
            ))
        })?;
        let password = Secret::from(Alphanumeric.sample_string(&mut rand::rng(), PASSWORD_LENGTH));
        let login = self.put_login(rotation, password.clone())?;
        let login = self.with_record(login, rotation)?;
        self.context.rehearse(&self.write(login)).await?;

        let spare = Operation::put_secret(&part_key(Part::Spare, secret)?, password);
        let mut transaction = Transaction::new().then(spare);
        if let Some(key) = &user_key {
            let pointer =
                Operation::put(&part_key(Part::User, key)?, Value::Bytes(secret.to_bytes()));
            transaction = transaction.when(self.unchanged(key)).then(pointer);
        }
        Ok(transaction)
    }

    fn exchange(&self, rotation: &Rotation) -> Result<Transaction, Status> {
        let Login { state, secret, .. } = *self.login;
        let spare = part_key(Part::Spare, secret)?;
        let (next, _) = password_at(self.context, state, &spare)?;
        let transaction = self.put_login(rotation, next)?;
        if state.get(secret.as_bytes()).is_none() {
            return Ok(transaction);
        }
        let (present, _) = password_at(self.context, state, secret)?;
        Ok(transaction.then(Operation::put_secret(&spare, present)))
    }

    fn put_login(&self, rotation: &Rotation, password: Secret) -> Result<Transaction, Status> {
        let transaction =
            Transaction::new().then(Operation::put_secret(self.login.secret, password));
        Ok(match (&rotation.user_key, &rotation.run) {
            (Some(key), Some(run)) if run.user != run.old_user => {
                let key = Key::new(key).map_err(invalid)?;
                transaction.then(Operation::put(&key, run.user.as_str()))
            }
            _ => transaction,
        })
    }

    /// It names each version, so a request that is late cannot reach those of the next rotation.
    async fn destroy_ended(&self) -> Result<(), Status> {
        let Login { state, secret, .. } = *self.login;
        let current = state
            .get(secret.as_bytes())
            .map(|entry| entry.meta.revision);
        let mut ended = readable_versions(state, secret);
        let has_exchanged = self
            .login
            .rotation
            .run
            .as_ref()
            .is_some_and(|run| run.has_exchanged);
        ended.retain(|id| has_exchanged && Some(id.revision) != current);
        let acts = ended.iter().map(|id| {
            self.act(action::SECRET_DESTROY, secret)
                .revision(id.revision.get())
        });
        let acts = Vec::from_iter(acts);
        ended.extend(readable_versions(state, &part_key(Part::Spare, secret)?));
        for VersionId { key, revision } in ended {
            let write = self.write(admission::Change::Destroy(
                key,
                revision.get(),
                v1::Intent::Ordinary,
            ));
            staged::destroy_copies(self.context, &write, self.deadline).await?;
            match self.context.write(write, self.deadline).await {
                Err(Failure::Refused(refusal))
                    if refusal.reason == holdfast_core::Reason::KeyMissing => {}
                written => drop(written?),
            }
        }
        join_all(
            acts.into_iter()
                .map(|act| self.context.audit.record_done(act)),
        )
        .await;
        Ok(())
    }

    fn unchanged(&self, key: &Key) -> Condition {
        let entry = self.login.state.get(key.as_bytes());
        Condition::unchanged(key, entry.map_or(0, |entry| entry.meta.revision.get()))
    }

    fn write(&self, change: impl Into<admission::Change>) -> Write {
        Write {
            note: with_remark(self.note, "rotation"),
            ..Write::new(Actor::Node(self.caller.author().to_string()), change)
        }
    }

    fn act(&self, action: &str, key: &Key) -> Entry {
        let act = Entry::by_caller(self.caller.who(), action).target(key.to_bytes());
        act.reason(with_remark(self.note, "rotation"))
    }
}

pub(super) fn part_key(part: Part, owner: &Key) -> Result<Key, Status> {
    let too_long = |_| {
        invalid(format!(
            "{owner} is too long for a rotation; use a shorter key"
        ))
    };
    part.key(owner.as_bytes()).map_err(too_long)
}

/// With its revision. The password from before the first rotation can be plaintext.
pub(super) fn password_at(
    context: &NodeContext,
    state: &State,
    key: &Key,
) -> Result<(Secret, u64), Status> {
    let entry = state.get(key.as_bytes()).ok_or_else(|| {
        Reason::NotPossible.status(format!("{key} is missing; cancel the rotation"))
    })?;
    let opened = envelopes::open_current(&context.keys, state, key)?;
    let password = opened.map_or_else(|| secret::from_value(&entry.value), Secret::from);
    Ok((password, entry.meta.revision.get()))
}

/// Oldest first.
fn readable_versions(state: &State, key: &Key) -> Vec<VersionId> {
    let versions = state.history(key.as_bytes()).into_iter().rev();
    let readable = versions.filter(|meta| state.wrap(key.as_bytes(), meta.revision).is_some());
    let ids = readable.map(|meta| VersionId {
        key: key.clone(),
        revision: meta.revision,
    });
    ids.collect()
}

/// 190 bits, and no character that a connection string or a shell would have to escape.
const PASSWORD_LENGTH: usize = 32;
