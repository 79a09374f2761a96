//! Rollouts: new settings reach a few instances of a service first, and the others step by step.
//!
//! [`RolloutsClient`] starts, shows and stops them.

use std::time::Duration;

pub use holdfast_model::rollout::{Rollout, RolloutState, RolloutStep, RolloutStepError};
use holdfast_model::{
    record::{Record, Violation},
    rollout::{NewValue, instances_key, record_key},
    secret,
};
use holdfast_proto::{Key, KeyError, KeyRange, Revision, Value};

use crate::{
    Client, Found, RangeOptions, ReadError, Secret, Transaction, WriteError,
    kv::{entry::Entry, secret::stage},
};

/// Starts, shows and stops rollouts of configurations.
///
/// ```no_run
/// use std::time::Duration;
///
/// use holdfast_client::{Client, Key, Value, rollout::NewRollout};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let rollout = NewRollout {
///     prefix: "billing/".into(),
///     values: vec![(Key::new("billing/timeout_seconds")?, Value::Integer(45))],
///     steps: vec!["1".parse()?, "25%".parse()?, "100%".parse()?],
///     wait: Duration::from_secs(300),
///     note: "slow bank".into(),
/// };
/// client.rollouts().start(rollout).await?;
/// for rollout in client.rollouts().list("billing/").await? {
///     println!("{}: {}", rollout.prefix, rollout.state.as_str());
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct RolloutsClient {
    client: Client,
}

/// A rollout to start.
#[derive(Clone, Debug)]
pub struct NewRollout {
    /// The prefix of the configuration, as the services name it.
    pub prefix: String,
    /// The new values, with their keys below the prefix. At most 250.
    pub values: Vec<(Key, Value)>,
    /// How many instances use the new values, step by step.
    pub steps: Vec<RolloutStep>,
    /// How long the instances of a step must work with the new values before the next one begins.
    pub wait: Duration,
    /// The comment for the history.
    pub note: String,
}

/// Why a rollout was not started or changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RolloutError {
    /// Another rollout has not ended.
    #[error(
        "a rollout for {prefix} is {}; nothing was changed, wait for it or revert it first",
        state.as_str()
    )]
    Active {
        /// The prefix of the other rollout.
        prefix: String,
        /// The state of the other rollout.
        state: RolloutState,
    },
    /// There is no rollout for this prefix, or it has ended.
    #[error("there is no active rollout for {prefix}; nothing was changed")]
    Missing {
        /// The prefix without an active rollout.
        prefix: String,
    },
    /// All keys already have the values of the rollout.
    #[error("all keys under {prefix} already have these values; nothing was changed")]
    Unchanged {
        /// The prefix of the configuration.
        prefix: String,
    },
    /// The request is not valid.
    #[error("{0}; nothing was changed")]
    Invalid(String),
    /// Someone changed a key at the same time.
    #[error(
        "someone else has just changed the rollout or its keys; nothing was changed, try again"
    )]
    Conflict,
    /// The present state of the rollout or its keys could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The change of the rollout could not be written.
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl From<KeyError> for RolloutError {
    fn from(error: KeyError) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<Violation> for RolloutError {
    fn from(violation: Violation) -> Self {
        Self::Invalid(violation.0)
    }
}

impl Client {
    /// Returns the client that starts, shows and stops rollouts of configurations.
    pub fn rollouts(&self) -> RolloutsClient {
        RolloutsClient {
            client: self.clone(),
        }
    }
}

impl RolloutsClient {
    /// Starts a rollout. The leader selects the first instances within a second.
    pub async fn start(&self, new: NewRollout) -> Result<Rollout, RolloutError> {
        self.start_with_secrets(new, Vec::new()).await
    }

    /// Starts a rollout of values together with secrets. Each instance gets the secrets in the same revision as the values.
    pub async fn start_with_secrets(
        &self,
        mut new: NewRollout,
        secrets: Vec<(Key, Secret)>,
    ) -> Result<Rollout, RolloutError> {
        new.values.extend(
            secrets
                .iter()
                .map(|(key, _)| (key.clone(), secret::placeholder())),
        );
        let mut values = Vec::new();
        for (key, value) in new.values {
            let present = self.client.get(key.clone()).await?;
            let is_secret = matches!(value, Value::Sealed(_));
            if !is_secret
                && present
                    .as_ref()
                    .is_some_and(|found| found.entry.is_secret())
            {
                return Err(RolloutError::Invalid(format!(
                    "{key} is a secret, so its new value must be one too"
                )));
            }
            if is_secret || present.as_ref().is_none_or(|found| *found.value() != value) {
                let replaces = present.map_or(0, |found| found.entry.modified.get());
                values.push(NewValue {
                    key,
                    value,
                    replaces,
                });
            }
        }
        let rollout = Rollout::new(new.prefix, new.steps, new.wait, new.note);
        self.begin(rollout, Transaction::new(), values, &secrets)
            .await
    }

    /// Stores a new rollout with its values, if the conditions of `guard` hold.
    pub(crate) async fn begin(
        &self,
        mut rollout: Rollout,
        guard: Transaction,
        values: Vec<NewValue>,
        secrets: &[(Key, Secret)],
    ) -> Result<Rollout, RolloutError> {
        rollout.ignores_schemas = Some(self.client.ignores_schemas);
        let mut records = self
            .records(&rollout.prefix)
            .await?
            .into_iter()
            .map(|(other, _)| other);
        if let Some(other) =
            records.find(|other| other.state.is_active() && other.overlaps(&rollout))
        {
            return Err(RolloutError::Active {
                prefix: other.prefix,
                state: other.state,
            });
        }
        let record = record_key(&rollout.prefix)?;
        let previous = self
            .client
            .get(record.clone())
            .await?
            .map(|found| found.entry);
        Record::check_place(
            &record,
            previous.as_ref().and_then(|entry| entry.value.as_ref()),
        )?;
        if values.is_empty() {
            return Err(RolloutError::Unchanged {
                prefix: rollout.prefix,
            });
        }
        let previous = previous.map_or(0, |entry| entry.modified.get());
        let change = rollout.start(guard, values, previous)?;
        let change = stage(change, secrets).map_err(RolloutError::Invalid)?;
        self.apply(change, &rollout.note).await?;
        Ok(rollout)
    }

    /// Returns the latest rollout of each prefix that begins with `prefix`.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Rollout>, ReadError> {
        let rollouts = self.records(prefix).await?.into_iter();
        let rollouts = rollouts.map(|(rollout, _)| rollout);
        Ok(rollouts
            .filter(|rollout| rollout.prefix.starts_with(prefix))
            .collect())
    }

    /// Returns the instances that use the new value of a key while it is rolled out. Requires only the right to read the
    /// key's configuration.
    pub async fn canaries(&self, key: &Key) -> Result<Vec<String>, ReadError> {
        let text = key.to_string();
        for end in text
            .rmatch_indices('/')
            .map(|(slash, _)| slash + 1)
            .chain([0])
        {
            let Ok(list) = Key::new(instances_key(&text[..end])) else {
                continue;
            };
            let access = self.client.access();
            if access.refuses_to_read(KeyRange::single(&list)).await {
                break;
            }
            match self.client.get(list).await {
                Ok(Some(Found {
                    entry:
                        Entry {
                            value: Some(Value::List(names)),
                            ..
                        },
                    ..
                })) => return Ok(names),
                Ok(_) => {}
                Err(ReadError::Denied { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(Vec::new())
    }

    /// Pauses a rollout, so that no further step begins until [`Self::resume`]. Problems still revert the rollout.
    pub async fn pause(&self, prefix: &str) -> Result<(), RolloutError> {
        self.set_state(prefix, RolloutState::Paused).await
    }

    /// Continues a rollout after [`Self::pause`].
    pub async fn resume(&self, prefix: &str) -> Result<(), RolloutError> {
        self.set_state(prefix, RolloutState::Running).await
    }

    /// Ends a rollout and returns all instances to the previous values, in one revision.
    pub async fn revert(&self, prefix: &str, reason: &str) -> Result<(), RolloutError> {
        self.control(prefix, reason, |rollout, read_at| {
            rollout.revert(read_at, reason)
        })
        .await
    }

    async fn set_state(&self, prefix: &str, state: RolloutState) -> Result<(), RolloutError> {
        self.control(prefix, "", |mut rollout, read_at| {
            rollout.state = state;
            rollout.change(read_at)
        })
        .await
    }

    /// Changes an active rollout, again if the leader has advanced it meanwhile.
    async fn control(
        &self,
        prefix: &str,
        note: &str,
        change: impl Fn(Rollout, Revision) -> Result<Transaction, KeyError>,
    ) -> Result<(), RolloutError> {
        for _ in 0..ATTEMPTS {
            let (rollout, read_at) = self.active(prefix).await?;
            match self.apply(change(rollout, read_at)?, note).await {
                Err(RolloutError::Conflict) => {}
                result => return result,
            }
        }
        Err(RolloutError::Conflict)
    }

    async fn active(&self, prefix: &str) -> Result<(Rollout, Revision), RolloutError> {
        let mut records = self.records(prefix).await?.into_iter();
        let found = records.find(|(rollout, _)| {
            rollout.prefix.trim_end_matches('/') == prefix.trim_end_matches('/')
                && rollout.state.is_active()
        });
        found.ok_or_else(|| RolloutError::Missing {
            prefix: prefix.to_owned(),
        })
    }

    /// All records with the same first part as `prefix`. A caller who may not read the others gets that of `prefix` alone.
    async fn records(&self, prefix: &str) -> Result<Vec<(Rollout, Revision)>, ReadError> {
        let only = async |own| -> Result<Vec<Entry>, ReadError> {
            Ok(Vec::from_iter(
                self.client.get(own).await?.map(|it| it.entry),
            ))
        };
        let entries = match record_key(prefix).ok().filter(|_| !prefix.is_empty()) {
            // The owner of an app may read only this record, and the audit log would have each denial.
            Some(own) if holdfast_model::app::AppName::of_prefix(prefix).is_some() => {
                only(own).await?
            }
            own => match (self.entries_near(prefix).await, own) {
                (Err(ReadError::Denied { .. }), Some(own)) => only(own).await?,
                (all, _) => all?,
            },
        };
        Ok(entries.iter().filter_map(parse).collect())
    }

    /// Reads no more than the rule `read:rollouts/shop` allows, if the prefix begins with `shop/`.
    async fn entries_near(&self, prefix: &str) -> Result<Vec<Entry>, ReadError> {
        let Some((first, _)) = prefix.split_once('/') else {
            return self.entries_beginning(prefix).await;
        };
        let mut entries = Vec::new();
        if let Ok(top) = record_key(first) {
            entries.extend(self.client.get(top).await?.map(|it| it.entry));
        }
        entries.extend(self.entries_beginning(&format!("{first}/")).await?);
        Ok(entries)
    }

    async fn entries_beginning(&self, beginning: &str) -> Result<Vec<Entry>, ReadError> {
        let range = KeyRange::prefix(format!("{}{beginning}", Rollout::PREFIX));
        let page = self.client.range_all(range, RangeOptions::default()).await;
        page.map(|page| page.entries)
    }

    async fn apply(&self, change: Transaction, note: &str) -> Result<(), RolloutError> {
        if self.client.transact(change, note).await?.succeeded {
            Ok(())
        } else {
            Err(RolloutError::Conflict)
        }
    }
}

fn parse(entry: &Entry) -> Option<(Rollout, Revision)> {
    let rollout = Rollout::stored_at(&entry.key, entry.value.as_ref()?.as_str()?).ok()?;
    Some((rollout, entry.modified))
}

const ATTEMPTS: usize = 5;
