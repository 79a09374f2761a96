//! Returns to earlier versions of a certificate, revokes them, and destroys private keys.

use holdfast_model::certificate::{CertificatePurpose, CertificateSettings, is_private_key};
use holdfast_proto::{KeyRange, Revision, v1};

use super::{
    CertificateName, CertificatePart as Part, CertificateWritten, CertificatesClient,
    removal::Removal,
};
use crate::{RangeOptions, Reason, WriteError, transport::attempt::Attempt};

/// Selects a version of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CertificateVersion {
    /// The version whose [fingerprint](super::CertificateInfo::fingerprint) begins with this text.
    Fingerprint(String),
    /// The version that was in use at this revision.
    At(Revision),
}

impl CertificatesClient {
    /// Puts an earlier version of a certificate into use again, by default the one before the present one. The keys of all
    /// versions of an encryption certificate stay.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Refused`] if no such version is kept ([`Reason::NotPossible`]), if the fingerprint matches several
    ///   versions ([`Reason::Invalid`]), or if a retired private key would encrypt again ([`Reason::Destroyed`]).
    /// * [`WriteError::Denied`] without the rule `write:certificates/NAME/`. A version with other names also needs
    ///   `write:certificates/service-ca/`.
    /// * [`WriteError::Unauthorized`] or [`WriteError::Unreachable`] if the cluster cannot be written.
    /// * [`WriteError::Unknown`] if no response arrives in time. Only then may the version have been put into use.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// client.certificates().rollback(&"web".parse()?, None, "clients reject the new chain").await?;
    /// # Ok(()) }
    /// ```
    pub async fn rollback(
        &self,
        name: &CertificateName,
        to: Option<CertificateVersion>,
        note: &str,
    ) -> Result<CertificateWritten, WriteError> {
        let write = self.client.begin_write();
        let mut request = version_request(name, to, note, write.id().into());
        request.reuse_retired = self.reuses_retired;
        let call = self.client.write_call();
        let rpc = async |attempt: Attempt, request| attempt.certificates().rollback(request).await;
        self.write(call, request, rpc).await
    }

    /// Adds a version of a certificate to the revocation list of the service CA, by default all versions that the history
    /// knows. If the version in use is among them, a new one replaces it in the same revision. You cannot undo this.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Refused`] with [`Reason::NotPossible`] if no such version is kept, or if no valid version is from a
    ///   service CA that can sign revocation lists. The reason is [`Reason::Invalid`] if the fingerprint matches several versions.
    /// * [`WriteError::Denied`] without the rules `write:certificates/NAME/` and `write:certificates/service-ca/`.
    /// * [`WriteError::Unauthorized`] or [`WriteError::Unreachable`] if the cluster cannot be written.
    /// * [`WriteError::Unknown`] if no response arrives in time. Only then may the version have been revoked.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::certificates::CertificateVersion;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let leaked = CertificateVersion::Fingerprint("3fa94c07".into());
    /// client.certificates().revoke(&"web".parse()?, Some(leaked), "the key has leaked").await?;
    /// # Ok(()) }
    /// ```
    pub async fn revoke(
        &self,
        name: &CertificateName,
        version: Option<CertificateVersion>,
        note: &str,
    ) -> Result<CertificateWritten, WriteError> {
        let write = self.client.begin_write();
        let request = version_request(name, version, note, write.id().into());
        let call = self.client.write_call();
        let rpc = async |attempt: Attempt, request| attempt.certificates().revoke(request).await;
        self.write(call, request, rpc).await
    }

    /// Discards a pending signing request and destroys its private key. Returns whether there was one.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Denied`] without the rule `read,delete:certificates/NAME/`.
    /// * [`WriteError::Unauthorized`] or [`WriteError::Unreachable`] if the cluster cannot be written.
    /// * [`WriteError::Unknown`] if no response arrives in time, or if the call fails after it has removed a part of the request.
    ///   Repeat the call to finish.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// if !client.certificates().cancel(&"web".parse()?, "wrong names").await? {
    ///     println!("no request was pending");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn cancel(&self, name: &CertificateName, note: &str) -> Result<bool, WriteError> {
        let found = self.get(name).await.map_err(WriteError::before_writing)?;
        let Some(found) = found.filter(|found| found.signing_request.is_some()) else {
            return Ok(false);
        };
        let mut removal = Removal::new(&self.client, note);
        removal.destroy_key(name.key(Part::RequestKey)).await?;
        let ranges = match found.pem {
            Some(_) => vec![
                KeyRange::single(&name.key(Part::Problem)),
                KeyRange::single(&name.key(Part::Request)),
            ],
            // Settings cannot stay alone.
            None => vec![name.range()],
        };
        for range in ranges {
            removal.delete(range).await?;
        }
        let is_manual = |settings: CertificateSettings| {
            settings.issuer.is_none() && settings.purpose != CertificatePurpose::Ca
        };
        if let Some(Ok(chain)) = found.chain
            && found.next.is_none()
            && found.settings.is_ok_and(is_manual)
        {
            // The settings from before the request return, and with them automatic renewals. This needs more rights.
            let present = CertificateVersion::Fingerprint(chain.info().fingerprint.clone());
            drop(self.rollback(name, Some(present), note).await);
        }
        Ok(true)
    }

    /// Destroys the private key of an older version, by the certificate's fingerprint, with its copies in the history.
    /// What was encrypted for it can never be decrypted again, unless another version has the same key.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Refused`] while a service may still encrypt with an older version, if the version is in use
    ///   ([`Reason::NotPossible`]), or if no older version has this whole fingerprint ([`Reason::KeyMissing`]).
    /// * [`WriteError::Denied`] without the rule `read,delete:certificates/NAME/`.
    /// * [`WriteError::Unauthorized`] or [`WriteError::Unreachable`] if the cluster cannot be written.
    /// * [`WriteError::Unknown`] if no response arrives in time, or if the call fails after it has destroyed the key. Repeat the
    ///   call to finish.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let (certificates, name) = (client.certificates(), "mail".parse()?);
    /// let stored = certificates.get(&name).await?.ok_or("no such certificate")?;
    /// for old in stored.previous {
    ///     certificates.retire(&name, &old.info().fingerprint, "all mail was encrypted again").await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn retire(
        &self,
        name: &CertificateName,
        fingerprint: &str,
        note: &str,
    ) -> Result<u64, WriteError> {
        let mut removal = Removal::new(&self.client, note);
        removal
            .destroy_key(name.previous(fingerprint, Part::Key))
            .await?;
        let destroyed = removal.removed();
        let certificate = KeyRange::single(&name.previous(fingerprint, Part::Certificate));
        removal.delete(certificate).await?;
        // A rollback may have copied the key meanwhile.
        let after = self.get(name).await.map_err(|error| WriteError::Unknown {
            waited: self.client.timeout(),
            last: error.to_string(),
        })?;
        let used = after.into_iter();
        let mut used = used.flat_map(|it| it.chain.into_iter().flatten().chain(it.next));
        if used.any(|chain| chain.info().fingerprint == fingerprint) {
            return Err(WriteError::Refused {
                reason: Reason::NotPossible,
                message: format!(
                    "version {fingerprint} of {name} is in use, so its private key still exists; renew {name}, then \
                     retire it again"
                ),
            });
        }
        match removal.removed() {
            0 => Err(WriteError::Refused {
                reason: Reason::KeyMissing,
                message: format!(
                    "{name} has no older version {fingerprint}; nothing was destroyed"
                ),
            }),
            _ => Ok(destroyed),
        }
    }

    /// Destroys all private keys of a certificate irrevocably, and deletes it. Returns the number of keys deleted or
    /// destroyed; 0 if it does not exist.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Refused`] if the cluster rejects the removal.
    /// * [`WriteError::Denied`] without the rule `read,delete:certificates/NAME/`.
    /// * [`WriteError::Unauthorized`] or [`WriteError::Unreachable`] if the cluster cannot be written.
    /// * [`WriteError::Unknown`] if no response arrives in time, or if the call fails after it has removed a part of the
    ///   certificate. Repeat the call to finish.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// client.certificates().destroy(&"web".parse()?, "the shop has closed").await?;
    /// # Ok(()) }
    /// ```
    pub async fn destroy(&self, name: &CertificateName, note: &str) -> Result<u64, WriteError> {
        let keys = RangeOptions::keys_only();
        let page = self.client.range_all(name.range(), keys).await;
        let page = page.map_err(WriteError::before_writing)?;
        let mut removal = Removal::new(&self.client, note);
        for entry in page
            .entries
            .into_iter()
            .filter(|entry| is_private_key(&entry.key))
        {
            removal.destroy_key(entry.key).await?;
        }
        removal.delete(name.range()).await?;
        // The certificate may have been deleted before. With this, the node destroys all that the history has of it.
        for key in [name.key(Part::Key), name.key(Part::RequestKey)] {
            removal.destroy_key(key).await?;
        }
        Ok(removal.removed())
    }
}

fn version_request(
    name: &CertificateName,
    version: Option<CertificateVersion>,
    note: &str,
    id: v1::RequestId,
) -> v1::CertificateVersionRequest {
    let (fingerprint, revision) = match version {
        Some(CertificateVersion::Fingerprint(start)) => (start, 0),
        Some(CertificateVersion::At(revision)) => (String::new(), revision.get()),
        None => (String::new(), 0),
    };
    v1::CertificateVersionRequest {
        request: Some(id),
        name: name.to_string(),
        fingerprint,
        revision,
        note: note.to_owned(),
        reuse_retired: false,
    }
}
