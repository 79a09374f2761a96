//! The end of secrets, and of the plaintext that they had before.

use std::fmt;

use bytes::Bytes;
use holdfast_proto::{Key, Revision, v1};

use crate::{DestroyOptions, SecretsClient, WriteError, kv::write, transport::attempt::Attempt};

/// What the destruction of a secret does to the overrides of its key, such as `shop/password@node:web1`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OverrideChoice {
    /// Their versions with a destroyed value are destroyed too. The client must be allowed to reveal
    /// the key and its overrides, and the audit log records the comparison.
    #[default]
    SameValue,
    /// All their versions are destroyed.
    Destroy,
    /// They stay as they are.
    Keep,
}

/// The result of a destruction. It names only overrides that the client may list or reveal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Destroyed {
    /// The number of destroyed versions of the key itself.
    pub versions: u64,
    /// The overrides that have lost a version.
    pub destroyed_overrides: Vec<Key>,
    /// The overrides that still exist.
    pub kept_overrides: Vec<Key>,
}

/// The result of [`SecretsClient::forget_history`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Forgotten {
    /// The number of keys that had plain versions.
    pub keys: u64,
    /// The number of proposals that were removed.
    pub proposals: u64,
}

impl SecretsClient {
    /// Destroys versions of a secret irrevocably, by deleting their encryption keys. Returns the
    /// number of destroyed versions.
    ///
    /// By default, the call destroys all versions and deletes the key. [`DestroyOptions::revision`]
    /// selects a single version. Overrides of the key lose their versions with the same value, as
    /// [`OverrideChoice::SameValue`] says.
    ///
    /// # Errors
    ///
    /// After [`WriteError::Unknown`], the versions may have been destroyed. Repeat the call to
    /// complete it.
    ///
    /// * [`WriteError::Refused`] if there is no such secret ([`Reason::KeyMissing`](crate::Reason::KeyMissing)), or if a
    ///   certificate, a named key or an app still uses it. Remove those with their own functions.
    /// * [`WriteError::Refused`] with [`Reason::NotPossible`](crate::Reason::NotPossible) if the key has overrides that the
    ///   client may not reveal. Use [`SecretsClient::destroy_with_overrides`] then.
    /// * [`WriteError::Denied`] if the client may not delete the key, or an override that has to go.
    /// * [`WriteError::Invalid`] if the key is invalid.
    /// * [`WriteError::Unreachable`] if no server accepts the request in time, and
    ///   [`WriteError::Unauthorized`] if authentication fails.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::kv::DestroyOptions;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let count = client.secrets().destroy("shop/old_token", DestroyOptions::default()).await?;
    /// println!("destroyed {count} versions");
    /// # Ok(()) }
    /// ```
    pub async fn destroy<K>(&self, key: K, options: DestroyOptions) -> Result<u64, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        let destroyed = self.destroy_with_overrides(key, options, OverrideChoice::SameValue);
        Ok(destroyed.await?.versions)
    }

    /// Like [`SecretsClient::destroy`], with a choice for the overrides of the key. The result names
    /// them.
    ///
    /// # Errors
    ///
    /// Fails like [`SecretsClient::destroy`].
    pub async fn destroy_with_overrides<K>(
        &self,
        key: K,
        options: DestroyOptions,
        overrides: OverrideChoice,
    ) -> Result<Destroyed, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        let key = write::parse_key(key)?;
        self.send_destroy(key, options, v1::Intent::Ordinary, overrides)
            .await
    }

    /// Removes the plaintext that a secret had before: the history of the key and of each override
    /// that has a plain version, and the proposals with such plaintext. It stays in earlier backups.
    ///
    /// # Errors
    ///
    /// After [`WriteError::Unknown`], repeat the call to complete it.
    ///
    /// * [`WriteError::Denied`] without the capability `admin:history`.
    /// * [`WriteError::Refused`] if the key is no secret, or the cluster does not have version 6 yet.
    pub async fn forget_history<K>(&self, key: K) -> Result<Forgotten, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        let request = v1::ForgetHistoryRequest {
            key: write::parse_key(key)?.to_bytes(),
        };
        let rpc = async |attempt: Attempt, request| attempt.secrets().forget_history(request).await;
        let response = self.client.send_write(&request, rpc).await?.message;
        Ok(Forgotten {
            keys: response.keys,
            proposals: response.proposals,
        })
    }

    /// For the parts of records, which have no overrides.
    pub(crate) async fn destroy_with(
        &self,
        key: Key,
        options: DestroyOptions,
        intent: v1::Intent,
    ) -> Result<u64, WriteError> {
        let destroyed = self.send_destroy(key, options, intent, OverrideChoice::default());
        Ok(destroyed.await?.versions)
    }

    async fn send_destroy(
        &self,
        key: Key,
        options: DestroyOptions,
        intent: v1::Intent,
        overrides: OverrideChoice,
    ) -> Result<Destroyed, WriteError> {
        let write = self.client.begin_write();
        let overrides = match overrides {
            OverrideChoice::SameValue => v1::OverrideChoice::Compare,
            OverrideChoice::Destroy => v1::OverrideChoice::Destroy,
            OverrideChoice::Keep => v1::OverrideChoice::Keep,
        };
        let request = v1::SecretDestroyRequest {
            request: Some(write.id().into()),
            key: key.to_bytes(),
            intent: intent.into(),
            revision: options.revision.map_or(0, Revision::get),
            note: options.note,
            overrides: overrides.into(),
        };
        let rpc = async |attempt: Attempt, request| attempt.secrets().destroy(request).await;
        let response = self.client.send_write(&request, rpc).await?.message;
        let keys = |keys: Vec<Bytes>| keys.iter().flat_map(Key::new).collect();
        Ok(Destroyed {
            versions: response.destroyed,
            destroyed_overrides: keys(response.destroyed_overrides),
            kept_overrides: keys(response.kept_overrides),
        })
    }
}
