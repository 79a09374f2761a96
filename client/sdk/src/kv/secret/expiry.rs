//! Secrets whose value stops working at a known time, such as the tokens of providers.

use std::fmt;

use holdfast_proto::{Key, Timestamp, limits, v1};

use super::{Secret, SecretWritten, SecretsClient};
use crate::{
    Client, Entry, ReadError, Reason, SecretPutOptions, WriteError,
    error::Failure,
    kv::{entry::InvalidResponse, write},
    transport::attempt::Attempt,
};

impl SecretsClient {
    /// Like [`SecretsClient::put_with`], for a secret that stops working at a known time.
    ///
    /// The cluster reports the finding `secret-expiring` from 30 days before that time on, until the key gets another version.
    /// It keeps serving the secret. The expiry belongs to this value, so a rollback or a restore brings both back.
    ///
    /// # Errors
    ///
    /// Fails like [`SecretsClient::put_with`], and with [`WriteError::Refused`] below cluster version 6.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use std::time::{Duration, SystemTime};
    ///
    /// # async fn example(client: holdfast_client::Client, token: String) -> Result<(), Box<dyn std::error::Error>> {
    /// let expires = SystemTime::now() + Duration::from_hours(90 * 24);
    /// let secrets = client.secrets();
    /// secrets.put_expiring("billing/api_token", token, expires.into(), Default::default()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn put_expiring<K>(
        &self,
        key: K,
        secret: impl Into<Secret>,
        expires: Timestamp,
        options: SecretPutOptions,
    ) -> Result<SecretWritten, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        let (key, secret) = (write::parse_key(key)?, secret.into());
        self.client.check_expiry(expires).await?;
        self.put_secret(key, secret, Some(expires), options).await
    }

    /// Returns when each of these versions expires, in their order. Needs the right to list their keys.
    ///
    /// A version has no expiry if it was stored without one, was destroyed, or is no longer kept.
    pub async fn expiries(&self, versions: &[Entry]) -> Result<Vec<Option<Timestamp>>, ReadError> {
        let mut expiries = Vec::new();
        for batch in versions.chunks(limits::TRANSACTION_OPERATIONS) {
            let named = batch.iter().map(|entry| v1::SecretVersion {
                key: entry.key.to_bytes(),
                revision: entry.modified.get(),
            });
            let request = v1::ExpiriesRequest {
                versions: named.collect(),
            };
            let rpc = async |attempt: Attempt, request| attempt.secrets().expiries(request).await;
            let times = match self.client.send_read(&request, rpc).await {
                // A cluster with such a node has no expiries.
                Err(Failure::Refused(status)) if status.code() == tonic::Code::Unimplemented => {
                    return Ok(vec![None; versions.len()]);
                }
                response => response?.message.expires_at_ms,
            };
            if times.len() != batch.len() {
                return Err(InvalidResponse("expiry").into());
            }
            let time = |ms| (ms != 0).then(|| Timestamp::from_millis(ms));
            expiries.extend(times.into_iter().map(time));
        }
        Ok(expiries)
    }
}

impl Client {
    /// Refuses an expiry that would be lost. A node of an earlier release would store the secret without it.
    pub(crate) async fn check_expiry(&self, expires: Timestamp) -> Result<(), WriteError> {
        if expires.as_millis() == 0 {
            return Err(WriteError::Invalid {
                message: "the expiry of a secret must be after the start of 1970".to_owned(),
            });
        }
        // A client without a role learns no version, and its write is denied.
        let info = self.cluster().info().await;
        match info.map_err(WriteError::before_writing)?.version {
            version @ 1..6 => Err(WriteError::Refused {
                reason: Reason::NotPossible,
                message: format!(
                    "the expiry of a secret needs cluster version 6, and the cluster has version {version}; nothing was \
                     written; update every node first"
                ),
            }),
            _ => Ok(()),
        }
    }
}
