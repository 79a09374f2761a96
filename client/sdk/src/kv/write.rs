//! Writes: put, delete and transactions. Each keeps one request id for all attempts.

use std::fmt;

use futures::future::BoxFuture;
use holdfast_proto::{Key, KeyRange, LeaseId, Revision, Value, v1};
use prost::Message as _;

use crate::{
    Client, DeleteOptions, Entry, Expected, PutOptions, ReadError, Transacted, Transaction,
    WriteError,
    error::Failure,
    kv::{
        entry::{InvalidResponse, entries},
        if_absent::{create_unless, key_exists},
    },
    reason::{self, Reason},
    transport::attempt::Attempt,
};

/// The result of a put.
#[derive(Clone, Debug, PartialEq)]
pub struct Written {
    /// The new revision.
    pub revision: Revision,
    /// The previous entry, if requested.
    pub previous: Option<Entry>,
}

/// The result of a delete.
#[derive(Clone, Debug, PartialEq)]
pub struct Deleted {
    /// The new revision; `None`: there was nothing to delete.
    pub revision: Option<Revision>,
    /// The number of deleted keys.
    pub deleted: u64,
    /// The previous entries, if requested.
    pub previous: Vec<Entry>,
}

impl Client {
    /// Writes a value unconditionally.
    pub async fn put<K>(&self, key: K, value: impl Into<Value>) -> Result<Written, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.put_with(key, value, PutOptions::default()).await
    }

    /// Writes a value unless the key exists, and returns whether it did. Safe when several clients do it at once. Needs no
    /// quorum if the node that answers has the key.
    pub async fn put_if_absent<K>(
        &self,
        key: K,
        value: impl Into<Value>,
    ) -> Result<bool, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        let key = parse_key(key)?;
        let options = PutOptions {
            expected: Some(Expected::Absent),
            ..PutOptions::default()
        };
        let exists = |consistency| key_exists(self, &key, consistency);
        create_unless(exists, self.put_with(key.clone(), value, options)).await
    }

    /// Writes a value with options: an expected version, a lease, a comment.
    pub async fn put_with<K>(
        &self,
        key: K,
        value: impl Into<Value>,
        options: PutOptions,
    ) -> Result<Written, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.put_value(parse_key(key)?, value.into(), options).await
    }

    fn put_value(
        &self,
        key: Key,
        value: Value,
        options: PutOptions,
    ) -> BoxFuture<'_, Result<Written, WriteError>> {
        Box::pin(async move {
            check_value(&value)?;
            let write = self.begin_write();
            let request = v1::PutRequest {
                request: Some(write.id().into()),
                key: key.to_bytes(),
                value: Some(value.into()),
                lease: options.lease.map_or(0, LeaseId::get),
                note: options.note,
                expected: options.expected.map(Expected::to_wire),
                previous: options.previous,
                keep_value: false,
                keep_lease: options.keep_lease,
                replace_secret: options.replace_secret,
                ignore_schemas: self.ignores_schemas,
            };
            let call = self.write_call().carrying(request.encoded_len());
            let rpc = async |attempt: Attempt, request| attempt.kv().put(request).await;
            let response = self
                .send(call, &request, rpc)
                .await
                .map_err(|failure| conflict_or(failure, options.expected, || key.clone()))?;
            Ok(Written {
                revision: Revision::new(response.message.revision)
                    .ok_or(InvalidResponse("revision"))?,
                previous: response
                    .message
                    .previous
                    .map(Entry::from_wire)
                    .transpose()?,
            })
        })
    }

    /// Deletes a key.
    pub async fn delete<K>(&self, key: K) -> Result<Deleted, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        let range = KeyRange::single(&parse_key(key)?);
        self.delete_range(range, DeleteOptions::default()).await
    }

    /// Deletes all keys of a range in one revision.
    pub async fn delete_range(
        &self,
        range: KeyRange,
        options: DeleteOptions,
    ) -> Result<Deleted, WriteError> {
        if options.expected.is_some() && range.as_single().is_none() {
            return Err(WriteError::Invalid {
                message: "an expected revision requires a single key, not a range".to_owned(),
            });
        }
        let write = self.begin_write();
        let request = v1::DeleteRequest {
            request: Some(write.id().into()),
            range: Some(range.clone().into()),
            expected: options.expected.map(Expected::to_wire),
            previous: options.previous,
            note: options.note,
            ignore_schemas: self.ignores_schemas,
        };
        let rpc = async |attempt: Attempt, request| attempt.kv().delete(request).await;
        let response = self.send_write(&request, rpc).await;
        let response = match (response, range.as_single().map(|k| Key::new(k.clone()))) {
            (Ok(response), _) => response.message,
            (Err(failure), Some(Ok(key))) => {
                return Err(conflict_or(failure, options.expected, || key));
            }
            (Err(failure), _) => return Err(failure.into()),
        };
        Ok(Deleted {
            revision: Revision::new(response.revision),
            deleted: response.deleted,
            previous: entries(response.previous)?,
        })
    }

    /// Runs a transaction atomically. `note` is a comment for the history.
    pub async fn transact(
        &self,
        transaction: Transaction,
        note: impl Into<String>,
    ) -> Result<Transacted, WriteError> {
        let transaction = transaction.into_wire();
        if has_secrets(&transaction) {
            let what = "a secret in a transaction, proposal or rollout";
            self.secrets().check_version(what).await?;
        }
        let write = self.begin_write();
        let request = v1::TransactRequest {
            request: Some(write.id().into()),
            transaction: Some(transaction),
            note: note.into(),
            ignore_schemas: self.ignores_schemas,
        };
        let call = self.write_call().carrying(request.encoded_len());
        let rpc = async |attempt: Attempt, request| attempt.kv().transact(request).await;
        let response = self.send(call, &request, rpc).await?;
        Ok(Transacted::from_wire(response.message)?)
    }

    /// Describes the schemas and the rules of records that a transaction would break, without applying it. Requires the right
    /// to read its keys.
    pub async fn preview(&self, transaction: Transaction) -> Result<Vec<String>, ReadError> {
        let request = v1::CheckRequest {
            batches: Vec::new(),
            transaction: Some(transaction.into_wire()),
        };
        let call = self.read_call().carrying(request.encoded_len());
        let rpc = async |attempt: Attempt, request| attempt.kv().check(request).await;
        let response = self.send(call, &request, rpc);
        Ok(response.await?.message.problems)
    }
}

fn has_secrets(transaction: &v1::Transaction) -> bool {
    let mut steps = transaction.then.iter().chain(&transaction.otherwise);
    steps.any(|step| match &step.operation {
        Some(v1::operation::Operation::Put(put)) => put.secret.is_some(),
        Some(v1::operation::Operation::Transaction(inner)) => has_secrets(inner),
        _ => false,
    })
}

/// Rejects values that readers could not use.
fn check_value(value: &Value) -> Result<(), WriteError> {
    let message = match value {
        Value::Sealed(_) => {
            "a sealed value cannot be put; write the plaintext with `secrets`".to_owned()
        }
        Value::Json(text) => match serde_json::from_str::<serde::de::IgnoredAny>(text) {
            Ok(_) => return Ok(()),
            Err(error) => format!(
                "the value is not valid JSON (line {}, column {})",
                error.line(),
                error.column()
            ),
        },
        _ => return Ok(()),
    };
    Err(WriteError::Invalid { message })
}

pub(crate) fn conflict_or(
    failure: Failure,
    expected: Option<Expected>,
    key: impl FnOnce() -> Key,
) -> WriteError {
    match (failure, expected) {
        (Failure::Refused(status), Some(expected)) if Reason::of(&status) == Reason::Conflict => {
            WriteError::Conflict {
                key: key(),
                expected,
                found: reason::found(&status),
            }
        }
        (failure, _) => failure.into(),
    }
}

pub(crate) fn parse_key<K>(key: K) -> Result<Key, WriteError>
where
    K: TryInto<Key>,
    K::Error: fmt::Display,
{
    key.try_into().map_err(|error| WriteError::Invalid {
        message: error.to_string(),
    })
}

/// The write was applied, but its response cannot be decoded.
impl From<InvalidResponse> for WriteError {
    fn from(error: InvalidResponse) -> Self {
        Self::Unknown {
            waited: std::time::Duration::ZERO,
            last: error.to_string(),
        }
    }
}
