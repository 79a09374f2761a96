//! Reads the keys of a prefix, and writes them if they are unchanged: in a cluster, or in a [`MemoryStore`].

use std::{sync::Arc, time::Instant};

use aws_lc_rs::digest::{Context, SHA256};

use super::SaveError;
use crate::{
    Client, Condition, Entry, Key, KeyRange, Mirror, Operation, RangeOptions, ReadError, Reason,
    RevealOptions, Revision, Secret, Transaction,
    config::{
        typed::{
            keys::{Keys, Write},
            memory::MemoryStore,
        },
        values::{no_new_keys, too_busy},
    },
    limits,
};

pub(in crate::config::typed) enum Store {
    Cluster { client: Client, mirror: Mirror },
    Memory(MemoryStore),
}

impl Store {
    /// The keys at a revision; `None`: the newest.
    pub(super) async fn read(&self, prefix: &str, at: Option<Revision>) -> Result<Keys, ReadError> {
        match self {
            Self::Cluster { client, .. } => read(client, prefix, at).await,
            Self::Memory(store) => Ok(store.at(at)?.below(prefix)),
        }
    }

    /// The plaintext of exactly this version.
    pub(super) async fn reveal(&self, entry: &Entry, reason: &str) -> Result<Secret, ReadError> {
        match self {
            Self::Cluster { client, .. } => {
                let options = RevealOptions {
                    revision: Some(entry.modified),
                    reason: reason.to_owned(),
                    ..RevealOptions::default()
                };
                let secrets = client.secrets();
                Ok(secrets
                    .reveal_with(entry.key.clone(), options)
                    .await?
                    .secret)
            }
            Self::Memory(store) => {
                let written = store.at(Some(entry.modified))?;
                Ok(written.secrets[&entry.key].secret.clone())
            }
        }
    }

    /// Does without secrets that are denied or destroyed, as a configuration does. So a form can replace them.
    pub(super) async fn reveal_needed(
        &self,
        keys: &mut Keys,
        is_needed: impl Fn(&Key) -> bool,
        reason: &str,
    ) -> Result<(), ReadError> {
        let Self::Cluster { mirror, .. } = self else {
            return Ok(());
        };
        let mirrored = mirror.snapshot().secrets;
        let mut missing = Vec::from_iter(keys.entries.values().cloned());
        missing.retain(|it| {
            it.is_secret() && !keys.secrets.contains_key(&it.key) && is_needed(&it.key)
        });
        for entry in missing {
            let revealed = match mirrored.get(&entry) {
                Some(secret) => Ok(secret.clone()),
                None => self.reveal(&entry, reason).await,
            };
            match revealed {
                Ok(secret) => keys.add_revealed(entry, secret),
                Err(error) if is_about_secret(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Replaces `stored` with `draft` in one revision, and returns that.
    pub(super) async fn write(
        &self,
        prefix: &str,
        stored: &Keys,
        draft: &Keys,
        note: String,
    ) -> Result<u64, SaveError> {
        let writes = draft.writes_since(stored).len();
        if writes == 0 {
            return Ok(stored.revision);
        }
        let keys = stored.stored().count().max(draft.stored().count());
        let keys = keys.max(writes);
        if keys > MAX_KEYS {
            let max = MAX_KEYS;
            return Err(SaveError::TooManyKeys { keys, max });
        }
        match self {
            Self::Cluster { client, .. } => write(client, prefix, stored, draft, note).await,
            Self::Memory(store) => {
                let is_unchanged =
                    |now: &Keys| digest(prefix, &now.below(prefix)) == digest(prefix, stored);
                let written = store.write_if(is_unchanged, draft.writes_since(stored));
                written.ok_or(SaveError::Conflict)
            }
        }
    }
}

/// Differs whenever a key without a lease was written or deleted. The time counts too, because a reverted cluster uses
/// revisions again.
pub(super) fn digest(prefix: &str, keys: &Keys) -> String {
    let mut digest = Context::new(&SHA256);
    digest.update(prefix.as_bytes());
    for entry in keys.stored() {
        let key = entry.key.as_bytes();
        for number in [entry.modified.get(), entry.at.as_millis(), key.len() as u64] {
            digest.update(&number.to_be_bytes());
        }
        digest.update(key);
    }
    hex::encode(digest.finish())
}

async fn read(client: &Client, prefix: &str, at: Option<Revision>) -> Result<Keys, ReadError> {
    let options = RangeOptions {
        revision: at,
        ..RangeOptions::default()
    };
    let range = KeyRange::prefix(prefix);
    let page = client.range_all(range, options).await?;
    let entries = page.entries.into_iter().map(Arc::new);
    Ok(Keys::of(page.revision, entries))
}

/// A new leased key also fails the condition on the range. It is no conflict, so the write is repeated.
async fn write(
    client: &Client,
    prefix: &str,
    stored: &Keys,
    draft: &Keys,
    note: String,
) -> Result<u64, SaveError> {
    let mut transaction = Transaction::new();
    for entry in stored.stored() {
        transaction = transaction.when(Condition::modified_at(&entry.key, entry.modified));
    }
    let mut written = Vec::new();
    for (key, write) in draft.writes_since(stored) {
        transaction = transaction.then(match write {
            Write::Plain(value) => Operation::put(&key, value).replacing_secret(),
            Write::Secret(secret) => Operation::put_secret(&key, secret),
            Write::Deletion => Operation::delete(&key),
        });
        written.push(key);
    }
    let deadline = Instant::now() + client.timeout();
    let mut revision = stored.revision;
    while Instant::now() < deadline {
        let attempt = transaction.clone().when(no_new_keys(prefix, revision));
        let transacted = client.transact(attempt, note.clone()).await?;
        if transacted.succeeded {
            return Ok(transacted.revision);
        }
        let now = read(client, prefix, None).await?;
        let would_end_lease = written.iter().any(|key| now.is_leased(key));
        if would_end_lease || digest(prefix, &now) != digest(prefix, stored) {
            return Err(SaveError::Conflict);
        }
        revision = now.revision;
    }
    Err(too_busy(prefix).into())
}

/// Whether a reveal has failed because of its secret, and not because of the cluster.
fn is_about_secret(error: &ReadError) -> bool {
    matches!(
        error,
        ReadError::Denied { .. }
            | ReadError::Refused {
                reason: Reason::Destroyed
                    | Reason::SecretDamaged
                    | Reason::KeyMissing
                    | Reason::ReasonRequired,
                ..
            }
    )
}

/// Each key needs a condition, and the range needs one.
const MAX_KEYS: usize = limits::TRANSACTION_OPERATIONS - 1;
