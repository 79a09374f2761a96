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
    /// The revision that the put has created.
    pub revision: Revision,
    /// The entry that the put has replaced, if there was one and [`PutOptions::previous`] was set.
    pub previous: Option<Entry>,
}

/// The result of a delete.
#[derive(Clone, Debug, PartialEq)]
pub struct Deleted {
    /// The revision that the delete has created; `None`: there was nothing to delete.
    pub revision: Option<Revision>,
    /// The number of deleted keys.
    pub deleted: u64,
    /// The deleted entries, if [`DeleteOptions::previous`] was set.
    pub previous: Vec<Entry>,
}

impl Client {
    /// Stores a value under a key, and replaces any earlier value.
    ///
    /// A key has 1 to 1,024 bytes, and a value at most 1 MiB. To store a secret, use
    /// [`SecretsClient::put`](crate::SecretsClient::put).
    ///
    /// The value keeps its type; see [`Value`]. You can pass text (`&str`, `String`), an integer of
    /// up to 64 bits, an `f64`, a `bool`, bytes (`Vec<u8>`, `&[u8]`), a list of texts
    /// (`Vec<String>`, `Vec<&str>`), or JSON (a `serde_json::Value` or a reference to one). A
    /// `Duration` becomes text such as `30s`.
    ///
    /// # Errors
    ///
    /// After [`WriteError::Unknown`], the write may have been applied. After any other error,
    /// nothing was written:
    ///
    /// * [`WriteError::Invalid`] if the key is invalid, or the value is sealed or malformed JSON.
    /// * [`WriteError::Denied`] if the client may not write the key.
    /// * [`WriteError::Refused`] if the value is too large ([`Reason::TooLarge`]), is NaN
    ///   ([`Reason::Invalid`]) or breaks a schema ([`Reason::Schema`]), the key is a secret,
    ///   overrides one or was destroyed ([`Reason::IsSecret`]), or the store is full ([`Reason::StateFull`]).
    /// * [`WriteError::Unreachable`] if no server accepts the request in time, and
    ///   [`WriteError::Unauthorized`] if authentication fails.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// client.put("shop/greeting", "hello").await?;
    /// client.put("shop/pool", serde_json::json!({ "size": 4 })).await?;
    /// let written = client.put("shop/timeout_seconds", 30).await?;
    /// println!("stored at revision {}", written.revision);
    /// # Ok(()) }
    /// ```
    pub async fn put<K>(&self, key: K, value: impl Into<Value>) -> Result<Written, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.put_with(key, value, PutOptions::default()).await
    }

    /// Stores a value unless the key exists. Returns `true` if this call has created the key.
    ///
    /// Several clients can call this at once, and only one value is stored. If the node that
    /// responds already has the key, the call needs no majority. If the write fails but the key
    /// exists afterwards, the result is `false`.
    ///
    /// # Errors
    ///
    /// Fails like [`Client::put`], and with [`WriteError::Denied`] if the client may not read the
    /// key. After [`WriteError::Unknown`], the key may have been created, and you can repeat the
    /// call.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// if client.put_if_absent("shop/timeout_seconds", 30).await? {
    ///     println!("stored the default");
    /// }
    /// # Ok(()) }
    /// ```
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

    /// Stores a value under a key, with a condition, a lease or a comment for the history.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Conflict`] if the key is not in the state that [`PutOptions::expected`]
    ///   requires.
    /// * [`WriteError::Refused`] with [`Reason::LeaseMissing`] if the lease has ended, or with
    ///   [`Reason::TooLarge`] if the note is longer than 1,024 bytes.
    /// * The errors of [`Client::put`]. Only after [`WriteError::Unknown`] may the write have been
    ///   applied.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::{Expected, PutOptions, WriteError};
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let found = client.get("shop/mode").await?.ok_or("no mode")?;
    /// let expected = Some(Expected::At(found.entry.modified));
    /// let options = PutOptions { expected, ..PutOptions::default() };
    /// match client.put_with("shop/mode", "closed", options).await {
    ///     Ok(written) => println!("closed at revision {}", written.revision),
    ///     Err(WriteError::Conflict { .. }) => println!("another client has changed the mode"),
    ///     Err(error) => return Err(error.into()),
    /// }
    /// # Ok(()) }
    /// ```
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

    /// Deletes a key. If the key does not exist, the call succeeds and [`Deleted::deleted`] is 0.
    ///
    /// The history keeps the earlier versions. To make those of a secret unreadable, use
    /// [`SecretsClient::destroy`](crate::SecretsClient::destroy).
    ///
    /// # Errors
    ///
    /// After [`WriteError::Unknown`], the key may have been deleted. After any other error, nothing
    /// was deleted:
    ///
    /// * [`WriteError::Invalid`] if the key is invalid.
    /// * [`WriteError::Denied`] if the client may not delete the key.
    /// * [`WriteError::Refused`] with [`Reason::Schema`] if a published schema requires the key.
    /// * [`WriteError::Unreachable`] if no server accepts the request in time, and
    ///   [`WriteError::Unauthorized`] if authentication fails.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// if client.delete("shop/banner").await?.deleted == 0 {
    ///     println!("there was no banner");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn delete<K>(&self, key: K) -> Result<Deleted, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        let range = KeyRange::single(&parse_key(key)?);
        self.delete_range(range, DeleteOptions::default()).await
    }

    /// Deletes all keys of a range in one revision.
    ///
    /// One call deletes at most 100,000 keys. To delete a key only if it is unchanged, pass
    /// [`KeyRange::single`] and set [`DeleteOptions::expected`].
    ///
    /// # Errors
    ///
    /// * [`WriteError::Conflict`] if the key is not in the expected state.
    /// * [`WriteError::Invalid`] if an expected state is set and the range is not a single key.
    /// * [`WriteError::Refused`] with [`Reason::TooLarge`] if the range has too many keys.
    /// * The errors of [`Client::delete`]. Only after [`WriteError::Unknown`] may the keys have
    ///   been deleted.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::{KeyRange, kv::DeleteOptions};
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let offers = KeyRange::prefix("shop/offers/");
    /// let result = client.delete_range(offers, DeleteOptions::default()).await?;
    /// println!("deleted {} keys", result.deleted);
    /// # Ok(()) }
    /// ```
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
        let response = match (response, range.as_single().map(Key::new)) {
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

    /// Runs a transaction atomically, so that all its writes have one revision. `note` is a comment
    /// for the history.
    ///
    /// A condition that does not hold is no error: the operations of [`Transaction::otherwise`]
    /// run, and [`Transacted::succeeded`] is `false`. A transaction has at most 2,048 operations and
    /// 4 MiB.
    ///
    /// # Errors
    ///
    /// After [`WriteError::Unknown`], the whole transaction may have been applied. After any other
    /// error, nothing was written:
    ///
    /// * [`WriteError::Denied`] if the client lacks the right for a condition or an operation.
    /// * [`WriteError::Refused`] if the transaction writes a key twice ([`Reason::DuplicateKey`]),
    ///   exceeds a limit, or has a write that [`Client::put`] would refuse.
    /// * [`WriteError::Unreachable`] if no server accepts the request in time, and
    ///   [`WriteError::Unauthorized`] if authentication fails.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::{Key, kv::{Condition, Operation, Transaction}};
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let owner = Key::new("jobs/7/owner")?;
    /// let claim = Transaction::new()
    ///     .when(Condition::absent(&owner))
    ///     .then(Operation::put(&owner, "worker-3"))
    ///     .then(Operation::put(&Key::new("jobs/7/state")?, "running"));
    /// if !client.transact(claim, "claims job 7").await?.succeeded {
    ///     println!("another worker has the job");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn transact(
        &self,
        transaction: Transaction,
        note: impl Into<String>,
    ) -> Result<Transacted, WriteError> {
        let write = self.begin_write();
        let request = v1::TransactRequest {
            request: Some(write.id().into()),
            transaction: Some(transaction.into_wire()),
            note: note.into(),
            ignore_schemas: self.ignores_schemas,
        };
        let call = self.write_call().carrying(request.encoded_len());
        let rpc = async |attempt: Attempt, request| attempt.kv().transact(request).await;
        let response = self.send(call, &request, rpc).await?;
        Ok(Transacted::from_wire(response.message)?)
    }

    /// Checks a transaction without applying it, and describes each schema or rule for records that
    /// it would break. An empty list means that it breaks none.
    ///
    /// # Errors
    ///
    /// * [`ReadError::Invalid`] if the transaction is invalid, for example if it writes a key twice.
    /// * [`ReadError::Denied`] if the client may not read the keys of the transaction.
    /// * [`ReadError::Unreachable`] if no server responds in time, and [`ReadError::Unauthorized`]
    ///   if authentication fails.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::{Key, kv::{Operation, Transaction}};
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let change = Transaction::new().then(Operation::put(&Key::new("shop/port")?, "eighty"));
    /// for problem in client.preview(change).await? {
    ///     println!("{problem}");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn preview(&self, transaction: Transaction) -> Result<Vec<String>, ReadError> {
        let request = v1::CheckRequest {
            transaction: Some(transaction.into_wire()),
            encrypt_overrides: self.encrypts_overrides,
            ..v1::CheckRequest::default()
        };
        let call = self.read_call().carrying(request.encoded_len());
        let rpc = async |attempt: Attempt, request| attempt.kv().check(request).await;
        let response = self.send(call, &request, rpc);
        Ok(response.await?.message.problems)
    }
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
