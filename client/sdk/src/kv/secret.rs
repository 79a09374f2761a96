//! Secrets: encrypted by the server that receives them, revealed on demand, and wiped from memory
//! after use.
//!
//! Reads, watches and [`Mirror`](crate::Mirror)s return only the metadata of a secret. The
//! plaintext comes from [`SecretsClient::reveal`], which the servers record in the audit log, or
//! from a mirror with [`crate::MirrorOptions::reveal`].
//!
//! Every [`Secret`] is wiped when dropped, and so are the request and response messages that
//! carried it. The transport's own buffers are not wiped.

mod expiry;
mod recipe;
mod reveal;

use std::{collections::BTreeMap, fmt, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use holdfast_model::secret;
use holdfast_proto::{Key, LeaseId, Revision, Timestamp, limits, v1};
use prost::Message as _;
use zeroize::Zeroize as _;

use crate::{
    Client, Entry, Origin, SecretPutOptions, Transacted, Transaction, WriteError,
    kv::{
        entry::InvalidResponse,
        if_absent::{create_unless, key_exists},
        write::{self, conflict_or},
    },
    transport::attempt::Attempt,
};

pub use holdfast_seal::{Secret, SecretError};
pub use recipe::{Alphabet, Recipe, RecipeError};

/// Stores, generates, reveals and destroys secrets. Created by [`Client::secrets`].
///
/// # Examples
///
/// ```no_run
/// use holdfast_client::kv::Recipe;
///
/// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let secrets = client.secrets();
/// secrets.generate_if_absent("shop/db/password", &Recipe::default()).await?;
///
/// let revealed = secrets.reveal("shop/db/password").await?;
/// let password: &str = revealed.secret.text()?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct SecretsClient {
    pub(crate) client: Client,
}

/// A revealed secret.
#[derive(Debug)]
pub struct Revealed {
    /// The plaintext of the secret.
    pub secret: Secret,
    /// The version that was revealed, without its value.
    pub entry: Entry,
    /// The store's revision at the time of the read.
    pub revision: u64,
    /// Where the response comes from.
    pub origin: Origin,
    /// An upper bound of the time since the secret was current: the duration of the call.
    pub age: Duration,
}

/// The result of writing a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SecretWritten {
    /// The revision that the write has created.
    pub revision: Revision,
    /// The number of puts since the key was created, including this one.
    pub version: u64,
}

/// How large a caller expects a secret to be. Its entry does not tell.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SecretSize {
    Unknown,
    Small,
    Large,
}

/// Who wants a secret.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requester {
    Caller,
    /// With `by_local_policy`, a node denies access without asking a quorum.
    Mirror {
        by_local_policy: bool,
    },
}

impl Client {
    /// Returns the client that stores, generates, reveals and destroys secrets.
    pub fn secrets(&self) -> SecretsClient {
        SecretsClient {
            client: self.clone(),
        }
    }
}

impl SecretsClient {
    /// Stores a secret of at most 1 MiB under a key, and replaces any earlier value.
    ///
    /// The server that receives the secret encrypts it before it enters the log.
    ///
    /// # Errors
    ///
    /// After [`WriteError::Unknown`], the write may have been applied. After any other error,
    /// nothing was written:
    ///
    /// * [`WriteError::Invalid`] if the key is invalid, or the secret is too large.
    /// * [`WriteError::Denied`] if the client may not write the key.
    /// * [`WriteError::Refused`] if the cluster has no verified recovery key yet
    ///   ([`Reason::NoKeyring`](crate::Reason::NoKeyring)), the write breaks a schema ([`Reason::Schema`](crate::Reason::Schema)), or the store is
    ///   full ([`Reason::StateFull`](crate::Reason::StateFull)).
    /// * [`WriteError::Unreachable`] if no server accepts the request in time, and
    ///   [`WriteError::Unauthorized`] if authentication fails.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let token = std::fs::read_to_string("/run/credentials/api_token")?;
    /// let written = client.secrets().put("billing/api_token", token).await?;
    /// println!("stored version {}", written.version);
    /// # Ok(()) }
    /// ```
    pub async fn put<K>(
        &self,
        key: K,
        secret: impl Into<Secret>,
    ) -> Result<SecretWritten, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.put_with(key, secret, SecretPutOptions::default())
            .await
    }

    /// Stores a secret under a key, with a condition, a lease or a comment for the history.
    ///
    /// An untyped secret gets the [type](crate::secret::SecretType) of the secret that it replaces, if it fits
    /// that type.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Conflict`] if the key is not in the state that
    ///   [`SecretPutOptions::expected`] requires.
    /// * [`WriteError::Refused`] with [`Reason::LeaseMissing`](crate::Reason::LeaseMissing) if the lease has ended.
    /// * The errors of [`SecretsClient::put`]. Only after [`WriteError::Unknown`] may the write
    ///   have been applied.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::kv::SecretPutOptions;
    ///
    /// # async fn example(client: holdfast_client::Client, token: String) -> Result<(), Box<dyn std::error::Error>> {
    /// let note = "yearly rotation".to_owned();
    /// let options = SecretPutOptions { note, ..SecretPutOptions::default() };
    /// client.secrets().put_with("billing/api_token", token, options).await?;
    /// # Ok(()) }
    /// ```
    pub async fn put_with<K>(
        &self,
        key: K,
        secret: impl Into<Secret>,
        options: SecretPutOptions,
    ) -> Result<SecretWritten, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.put_secret(write::parse_key(key)?, secret.into(), None, options)
            .await
    }

    fn put_secret(
        &self,
        key: Key,
        secret: Secret,
        expires: Option<Timestamp>,
        options: SecretPutOptions,
    ) -> BoxFuture<'_, Result<SecretWritten, WriteError>> {
        Box::pin(async move {
            let size = secret.expose().len();
            if size > limits::VALUE_BYTES {
                return Err(WriteError::Invalid {
                    message: format!(
                        "the secret has {size} bytes; at most {} are allowed",
                        limits::VALUE_BYTES
                    ),
                });
            }
            let write = self.client.begin_write();
            let request = v1::SecretPutRequest {
                secret_type: secret.secret_type().to_wire(),
                ignore_schemas: self.client.ignores_schemas,
                encrypt_overrides: self.client.encrypts_overrides,
                request: Some(write.id().into()),
                key: key.to_bytes(),
                // All attempts share these bytes. They are wiped when the last reference is dropped.
                plaintext: secret.into_bytes(),
                lease: options.lease.map_or(0, LeaseId::get),
                note: options.note,
                expires_at_ms: expires.map_or(0, Timestamp::as_millis),
                expected: options.expected.map(crate::Expected::to_wire),
            };
            let call = self.client.write_call().carrying(request.encoded_len());
            let rpc = async |attempt: Attempt, request| attempt.secrets().put(request).await;
            let response = self
                .client
                .send(call, &request, rpc)
                .await
                .map_err(|failure| conflict_or(failure, options.expected, || key.clone()))?
                .message;
            Ok(SecretWritten {
                revision: Revision::new(response.revision).ok_or(InvalidResponse("revision"))?,
                version: response.version,
            })
        })
    }

    /// Like [`Client::transact`], and also writes these secrets if the conditions hold.
    #[doc(hidden)]
    pub async fn transact(
        &self,
        transaction: Transaction,
        secrets: Vec<(Key, Secret)>,
        note: String,
    ) -> Result<Transacted, WriteError> {
        let write = self.client.begin_write();
        let secrets = secrets.into_iter().map(|(key, secret)| v1::SecretValue {
            secret_type: secret.secret_type().to_wire(),
            key: key.to_bytes(),
            plaintext: secret.into_bytes(),
        });
        let request = v1::SecretTransactRequest {
            plain: Some(v1::TransactRequest {
                request: Some(write.id().into()),
                transaction: Some(transaction.into_wire()),
                note,
                ignore_schemas: self.client.ignores_schemas,
            }),
            secrets: secrets.collect(),
            encrypt_overrides: self.client.encrypts_overrides,
        };
        let call = self.client.write_call().carrying(request.encoded_len());
        let rpc = async |attempt: Attempt, request| attempt.secrets().transact(request).await;
        let response = self.client.send(call, &request, rpc);
        Ok(Transacted::from_wire(response.await?.message)?)
    }

    /// Generates a random secret in this process, stores it under a key, and returns its plaintext.
    ///
    /// The secret replaces any earlier value. To keep an existing secret, use
    /// [`SecretsClient::generate_if_absent`].
    ///
    /// # Errors
    ///
    /// * [`WriteError::Invalid`] if the recipe's length is 0 or above 1 MiB, or the system's random
    ///   number generator fails.
    /// * The errors of [`SecretsClient::put_with`]. After [`WriteError::Unknown`], the new secret
    ///   may have been stored, so reveal the key to find out.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::kv::{Alphabet, Recipe, SecretPutOptions};
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let recipe = Recipe { length: 64, alphabet: Alphabet::Hex };
    /// let options = SecretPutOptions::default();
    /// let (token, written) = client.secrets().generate("shop/token", &recipe, options).await?;
    /// # Ok(()) }
    /// ```
    pub async fn generate<K>(
        &self,
        key: K,
        recipe: &Recipe,
        options: SecretPutOptions,
    ) -> Result<(Secret, SecretWritten), WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        let secret = recipe.make().map_err(|error| WriteError::Invalid {
            message: error.to_string(),
        })?;
        let copy = Secret::from(secret.expose().clone());
        let written = self.put_with(key, copy, options).await?;
        Ok((secret, written))
    }

    /// Generates and stores a random secret unless the key exists. Returns `true` if this call has
    /// created the key.
    ///
    /// Several clients can call this at once, and only one secret is stored. If the node that
    /// responds already has the key, the call needs no majority. If the write fails but the key
    /// exists afterwards, the result is `false`.
    ///
    /// # Errors
    ///
    /// Fails like [`SecretsClient::generate`], and with [`WriteError::Denied`] if the client may
    /// not read the key. After [`WriteError::Unknown`], the key may have been created, and you can
    /// repeat the call.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::kv::Recipe;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// // Every instance runs this at its start, and all get the same secret.
    /// client.secrets().generate_if_absent("shop/cookie_key", &Recipe::default()).await?;
    /// let cookie_key = client.secrets().reveal("shop/cookie_key").await?.secret;
    /// # Ok(()) }
    /// ```
    pub async fn generate_if_absent<K>(&self, key: K, recipe: &Recipe) -> Result<bool, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        let key = write::parse_key(key)?;
        let options = SecretPutOptions {
            expected: Some(crate::Expected::Absent),
            ..SecretPutOptions::default()
        };
        let exists = |consistency| key_exists(&self.client, &key, consistency);
        create_unless(exists, self.generate(key.clone(), recipe, options)).await
    }
}

/// Supplies the plaintexts for the staged secrets of a transaction. The error names a key that has none.
pub(crate) fn stage(
    transaction: Transaction,
    secrets: &[(Key, Secret)],
) -> Result<Transaction, String> {
    let secrets: BTreeMap<_, _> = secrets
        .iter()
        .map(|(key, secret)| (key.as_bytes(), secret))
        .collect();
    transaction.with_secrets(|staged| {
        let key = secret::final_key(staged);
        let missing = || {
            format!(
                "{} has a sealed value; pass its plaintext as a secret",
                key.escape_ascii()
            )
        };
        secrets.get(key).copied().cloned().ok_or_else(missing)
    })
}

/// Copies the plaintext into a [`Secret`] and wipes the response's buffer.
pub(crate) fn into_secret(plaintext: Bytes) -> Secret {
    let secret = Secret::from(plaintext.to_vec());
    // Succeeds if nothing else references the buffer, which is the case for a complete response.
    if let Ok(mut buffer) = plaintext.try_into_mut() {
        buffer.as_mut().zeroize();
    }
    secret
}
