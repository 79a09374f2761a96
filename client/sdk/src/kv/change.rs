//! Proposes, approves and rejects changes that need a second person.

use std::time::Duration;

use holdfast_model::{
    proposal::{ChangeState, ProposedChange},
    secret,
};
use holdfast_proto::{Key, KeyRange, Revision, Timestamp, Value, v1};

use super::{entry::InvalidResponse, secret::stage};
use crate::{
    Client, Condition, Entry, Expected, Operation, PutOptions, RangeOptions, ReadError,
    RolloutStep, Secret, Transaction, WriteError, error::Failure, transport::attempt::Attempt,
};

/// Proposes, lists, approves and rejects changes that need a second person. Created by
/// [`Client::changes`].
///
/// ```no_run
/// use holdfast_client::{Client, Key, Value};
///
/// # async fn example(editor: Client, reviewer: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let timeout = (Key::new("billing/timeout_seconds")?, Some(Value::Integer(45)));
/// let key = editor.changes().propose("billing/", vec![timeout], "slow bank").await?;
///
/// let proposed = reviewer.changes().get(&key).await?.ok_or("it is gone")?;
/// println!("{} wants: {:?}", proposed.author, proposed.change.keys);
/// reviewer.changes().approve(&proposed).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct ChangesClient {
    client: Client,
}

/// A proposal with its key, author and revision.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct StoredChange {
    /// The key at which the proposal is stored.
    pub key: Key,
    /// The proposed change and its state.
    pub change: ProposedChange,
    /// The identity that last wrote the proposal: the one that proposed it, or the one that
    /// decided.
    pub author: String,
    /// The revision of the proposal.
    pub revision: Revision,
    /// When the proposal was last written, in cluster time.
    pub at: Timestamp,
}

/// Why a proposal was not stored or decided.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The proposal was already decided.
    #[error("the proposal {key} is {} already; nothing was changed", state.as_str())]
    Decided {
        /// The key of the proposal.
        key: Key,
        /// The state that the earlier decision gave the proposal.
        state: ChangeState,
    },
    /// The request is not valid.
    #[error("{0}; nothing was changed")]
    Invalid(String),
    /// The present values could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The change was refused, or its outcome is unknown.
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl Client {
    /// Returns the client for changes that need the approval of a second person.
    pub fn changes(&self) -> ChangesClient {
        ChangesClient {
            client: self.clone(),
        }
    }
}

impl ChangesClient {
    /// Stores a proposal below `changes/` and the prefix, and returns the key of the proposal. A
    /// value of `None` proposes to delete its key.
    pub async fn propose(
        &self,
        prefix: impl Into<String>,
        values: Vec<(Key, Option<Value>)>,
        note: impl Into<String>,
    ) -> Result<Key, ChangeError> {
        self.propose_with_secrets(prefix, values, Vec::new(), note)
            .await
    }

    /// Stores a proposal with plain values and secrets, and returns its key; see [`Self::propose`].
    ///
    /// The secrets stay encrypted, and the rules of their keys decide who may reveal them.
    pub async fn propose_with_secrets(
        &self,
        prefix: impl Into<String>,
        values: Vec<(Key, Option<Value>)>,
        secrets: Vec<(Key, Secret)>,
        note: impl Into<String>,
    ) -> Result<Key, ChangeError> {
        let prefix = prefix.into();
        let keys = self.differing(&prefix, values, &secrets).await?;
        self.store(&prefix, keys, &secrets, None, note.into()).await
    }

    /// Proposes one secret with an [expiry](crate::SecretsClient::put_expiring), which an approval keeps.
    pub async fn propose_expiring_secret(
        &self,
        prefix: impl Into<String>,
        secret: (Key, Secret),
        expires: Timestamp,
        note: impl Into<String>,
    ) -> Result<Key, ChangeError> {
        self.client.check_expiry(expires).await?;
        let (prefix, secrets) = (prefix.into(), [secret]);
        let keys = self.differing(&prefix, Vec::new(), &secrets).await?;
        self.store(&prefix, keys, &secrets, Some(expires), note.into())
            .await
    }

    /// The keys that would change, each with the revision that it has now and its new value.
    async fn differing(
        &self,
        prefix: &str,
        mut values: Vec<(Key, Option<Value>)>,
        secrets: &[(Key, Secret)],
    ) -> Result<Vec<(Key, u64, Option<Value>)>, ChangeError> {
        values.extend(
            secrets
                .iter()
                .map(|(key, _)| (key.clone(), Some(secret::placeholder()))),
        );
        let mut keys = Vec::new();
        for (key, value) in values {
            if !key.as_bytes().starts_with(prefix.as_bytes()) {
                return Err(ChangeError::Invalid(format!("{key} is not under {prefix}")));
            }
            let present = self.client.get(key.clone()).await?;
            let is_secret = matches!(value, Some(Value::Sealed(_)));
            if value.is_some()
                && !is_secret
                && present
                    .as_ref()
                    .is_some_and(|found| found.entry.is_secret())
            {
                return Err(ChangeError::Invalid(format!(
                    "{key} is a secret, whose value a proposal would reveal; propose it as a secret"
                )));
            }
            if !is_secret && present.as_ref().map(|found| found.value()) == value.as_ref() {
                continue;
            }
            if value.is_some() && present.as_ref().is_some_and(|it| it.entry.lease.is_some()) {
                return Err(ChangeError::Invalid(format!(
                    "{key} has a lease, so it is no stored setting; change it in the program that has written it"
                )));
            }
            keys.push((
                key,
                present.map_or(0, |found| found.entry.modified.get()),
                value,
            ));
        }
        Ok(keys)
    }

    pub(crate) async fn store(
        &self,
        prefix: &str,
        keys: Vec<(Key, u64, Option<Value>)>,
        secrets: &[(Key, Secret)],
        expires: Option<Timestamp>,
        note: String,
    ) -> Result<Key, ChangeError> {
        for (key, _, value) in &keys {
            if let Some(Value::Float(number)) = value
                && !number.is_finite()
            {
                return Err(ChangeError::Invalid(format!(
                    "{key}: {number} cannot be proposed"
                )));
            }
        }
        if keys.is_empty() {
            return Err(ChangeError::Invalid(
                "all keys already have these values".to_owned(),
            ));
        }
        let change = ProposedChange::new(keys, note);
        let key = ProposedChange::key(prefix, rand::random());
        let key = key.map_err(|error| ChangeError::Invalid(error.to_string()))?;
        let staged = change
            .secret_keys(&key)
            .map_err(|error| ChangeError::Invalid(error.to_string()))?;
        let value = Value::Json(change.to_json());
        // A single put needs only the right to create its key.
        if staged.is_empty() {
            let options = PutOptions {
                expected: Some(Expected::Absent),
                ..PutOptions::default()
            };
            self.client.put_with(key.clone(), value, options).await?;
            return Ok(key);
        }
        let record = Transaction::new()
            .when(Condition::absent(&key))
            .then(Operation::put(&key, value));
        let puts = staged
            .iter()
            .map(|key| Operation::put(key, secret::placeholder()));
        let transaction = stage(puts.fold(record, Transaction::then), secrets);
        let mut transaction = transaction.map_err(ChangeError::Invalid)?;
        if let Some(expires) = expires {
            transaction = transaction.with_expiring_secrets(expires);
        }
        self.transact(&key, transaction).await?;
        Ok(key)
    }

    /// Lists the proposals under a prefix, including those that were decided. An empty prefix
    /// selects all proposals.
    pub async fn list(&self, prefix: &str) -> Result<Vec<StoredChange>, ReadError> {
        let range = KeyRange::prefix(format!("{}{prefix}", ProposedChange::PREFIX));
        let page = self
            .client
            .range_all(range, RangeOptions::default())
            .await?;
        Ok(page.entries.iter().filter_map(StoredChange::of).collect())
    }

    /// Reads the proposal with this key. Returns `None` if there is none.
    pub async fn get(&self, key: &Key) -> Result<Option<StoredChange>, ReadError> {
        let found = self.client.get(key.clone()).await?;
        Ok(found.and_then(|found| StoredChange::of(&found.entry)))
    }

    /// Whether [`Self::approve`] would be refused. Changes nothing. For `kvctl`.
    #[doc(hidden)]
    pub async fn preview(
        &self,
        proposed: &StoredChange,
    ) -> Result<v1::PreviewApprovalResponse, ReadError> {
        let request = v1::PreviewApprovalRequest {
            key: proposed.key.to_bytes(),
        };
        let rpc = async |attempt: Attempt, request| attempt.kv().preview_approval(request).await;
        let response = self.client.send(self.client.read_call(), &request, rpc);
        Ok(response.await?.message)
    }

    /// Applies a proposal of someone else, exactly as it was read. Fails if one of its keys has changed since it was
    /// proposed.
    pub async fn approve(&self, proposed: &StoredChange) -> Result<Revision, ChangeError> {
        self.apply(proposed, String::new(), None).await
    }

    /// Applies the caller's own proposal without a second person. The history, the audit log and the list of proposals show
    /// the reason.
    pub async fn apply_in_emergency(
        &self,
        proposed: &StoredChange,
        reason: impl Into<String>,
    ) -> Result<Revision, ChangeError> {
        self.apply(proposed, reason.into(), None).await
    }

    /// Approves a proposal like [`Self::approve`], and starts a [rollout](crate::RolloutsClient) of
    /// its values for the services under `prefix`. The caller also needs the right to write the
    /// rollout's record.
    pub async fn roll_out(
        &self,
        proposed: &StoredChange,
        prefix: &str,
        steps: &[RolloutStep],
        wait: Duration,
    ) -> Result<Revision, ChangeError> {
        let rollout = v1::ApprovedRollout {
            prefix: prefix.to_owned(),
            steps: steps.iter().map(ToString::to_string).collect(),
            wait_ms: u64::try_from(wait.as_millis()).unwrap_or(u64::MAX),
        };
        self.apply(proposed, String::new(), Some(rollout)).await
    }

    /// Rejects a proposal, or withdraws the caller's own proposal.
    pub async fn reject(
        &self,
        proposed: &StoredChange,
        reason: impl Into<String>,
    ) -> Result<Revision, ChangeError> {
        proposed.check_open()?;
        let rejected =
            proposed
                .change
                .decided(&proposed.author, ChangeState::Rejected, reason.into());
        let transaction = rejected.change(&proposed.key, proposed.revision);
        // It also deletes secrets.
        if transaction.operations() > 1 {
            return self.transact(&proposed.key, transaction).await;
        }
        let options = PutOptions {
            expected: Some(Expected::At(proposed.revision)),
            ..PutOptions::default()
        };
        let value = Value::Json(rejected.to_json());
        let written = self.client.put_with(proposed.key.clone(), value, options);
        Ok(written.await?.revision)
    }

    async fn transact(&self, key: &Key, change: Transaction) -> Result<Revision, ChangeError> {
        let done = self.client.transact(change, "").await?;
        let revision = Revision::new(done.revision).filter(|_| done.succeeded);
        revision.ok_or_else(|| {
            ChangeError::Invalid(format!("someone else has just written {key}, try again"))
        })
    }

    async fn apply(
        &self,
        proposed: &StoredChange,
        emergency: String,
        rollout: Option<v1::ApprovedRollout>,
    ) -> Result<Revision, ChangeError> {
        proposed.check_open()?;
        let write = self.client.begin_write();
        let request = v1::ApproveRequest {
            request: Some(write.id().into()),
            key: proposed.key.to_bytes(),
            revision: proposed.revision.get(),
            emergency,
            rollout,
            ignore_schemas: self.client.ignores_schemas,
        };
        let rpc = async |attempt: Attempt, request| attempt.kv().approve(request).await;
        let response = self
            .client
            .send_write(&request, rpc)
            .await
            .map_err(|failure: Failure| WriteError::from(failure))?;
        let revision = Revision::new(response.message.revision);
        Ok(revision
            .ok_or(InvalidResponse("revision"))
            .map_err(WriteError::from)?)
    }
}

impl StoredChange {
    fn of(entry: &Entry) -> Option<Self> {
        Some(Self {
            key: entry.key.clone(),
            change: ProposedChange::from_json(entry.value.as_ref()?.as_str()?).ok()?,
            author: entry.author.clone(),
            revision: entry.modified,
            at: entry.at,
        })
    }

    fn check_open(&self) -> Result<(), ChangeError> {
        match self.change.state {
            ChangeState::Proposed => Ok(()),
            state => Err(ChangeError::Decided {
                key: self.key.clone(),
                state,
            }),
        }
    }
}
