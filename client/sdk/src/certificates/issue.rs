//! The writes for which a node generates a private key.

use std::time::Duration;

use holdfast_proto::v1;

use super::{
    CertificateName, CertificatePart as Part, CertificateProfile, CertificatePurpose,
    CertificateWritten, CertificatesClient, KeyAlgorithm,
};
use crate::{
    Consistency, WriteError,
    client::call::Call,
    kv::if_absent::{create_unless, key_exists},
    transport::attempt::Attempt,
};

/// What the cluster issues or requests a certificate for. Fields that are not set stay as they were.
#[derive(Clone, Debug, Default)]
pub struct IssueCertificate {
    /// What the certificate is for.
    pub purpose: Option<CertificatePurpose>,
    /// The DNS names and IP addresses for which the certificate is valid.
    pub names: Vec<String>,
    /// How long the certificate is valid: 10 seconds to 825 days, and 90 days by default. Another CA decides for itself.
    pub valid: Option<Duration>,
    /// The algorithm of the private key.
    pub algorithm: Option<KeyAlgorithm>,
    /// The command on the nodes that obtains the certificate for a signing request. An empty text removes the command.
    pub issuer: Option<String>,
    /// A comment for the history.
    pub note: String,
}

impl CertificatesClient {
    /// Issues a certificate with the cluster's service CA, as the new version under a name. The cluster generates the private
    /// key, and renews the certificate from then on.
    ///
    /// The caller needs the rules `write:certificates/NAME/` and `write:certificates/service-ca/`. The call may take two
    /// minutes, because the search for an RSA key takes a random time.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Refused`] if the request is not valid, for example without names for TLS.
    /// * [`WriteError::Denied`], [`WriteError::Unauthorized`] or [`WriteError::Unreachable`] if the cluster cannot be written.
    /// * [`WriteError::Unknown`] if no response arrives in time. Only then may the certificate have been issued.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::certificates::IssueCertificate;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let request = IssueCertificate {
    ///     names: vec!["shop.example.org".into(), "10.0.0.7".into()],
    ///     ..IssueCertificate::default()
    /// };
    /// client.certificates().issue(&"web".parse()?, request).await?;
    /// # Ok(()) }
    /// ```
    pub async fn issue(
        &self,
        name: &CertificateName,
        certificate: IssueCertificate,
    ) -> Result<CertificateWritten, WriteError> {
        self.issue_with(name, certificate, CertificateProfile::default())
            .await
    }

    /// Issues a certificate with a subject and usages from the cluster's service CA. Empty fields of `profile` stay as they
    /// were.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`issue`](Self::issue).
    pub async fn issue_with(
        &self,
        name: &CertificateName,
        certificate: IssueCertificate,
        profile: CertificateProfile,
    ) -> Result<CertificateWritten, WriteError> {
        let call = self.key_generation_call(name).await?;
        let write = self.client.begin_write();
        let request = certificate.into_wire(name, profile, write.id().into());
        let rpc = async |attempt: Attempt, request| attempt.certificates().issue(request).await;
        self.write(call, request, rpc).await
    }

    /// Issues a certificate under a name that is not taken yet.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`issue_with`](Self::issue_with), and [`WriteError::Refused`] if the certificate exists.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::certificates::{CertificateProfile, IssueCertificate};
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let request = IssueCertificate {
    ///     names: vec!["shop.example.org".into()],
    ///     ..IssueCertificate::default()
    /// };
    /// client.certificates().create(&"web".parse()?, request, CertificateProfile::default()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn create(
        &self,
        name: &CertificateName,
        certificate: IssueCertificate,
        profile: CertificateProfile,
    ) -> Result<CertificateWritten, WriteError> {
        let call = self.key_generation_call(name).await?;
        let write = self.client.begin_write();
        let request = v1::CertificateIssueRequest {
            only_new: true,
            ..certificate.into_wire(name, profile, write.id().into())
        };
        let rpc = async |attempt: Attempt, request| attempt.certificates().issue(request).await;
        self.write(call, request, rpc).await
    }

    /// Issues a certificate unless one has this name, and returns whether this call has issued it.
    ///
    /// A program can call it at each start: if the node that answers already has the certificate, the call needs no majority.
    /// The creation may take two minutes.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`issue`](Self::issue).
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::certificates::{CertificatePurpose, IssueCertificate};
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let request = IssueCertificate {
    ///     purpose: Some(CertificatePurpose::Encryption),
    ///     ..IssueCertificate::default()
    /// };
    /// client.certificates().create_if_absent(&"mail".parse()?, request).await?;
    /// # Ok(()) }
    /// ```
    pub async fn create_if_absent(
        &self,
        name: &CertificateName,
        certificate: IssueCertificate,
    ) -> Result<bool, WriteError> {
        let settings = name.key(Part::Settings);
        let exists = |consistency| key_exists(&self.client, &settings, consistency);
        let timeout = self.client.timeout().max(KEY_GENERATION_TIMEOUT);
        let patient = self.client.with_timeout(timeout).certificates();
        let create = patient.create(name, certificate, CertificateProfile::default());
        create_unless(exists, create).await
    }

    /// Creates a private key and a signing request for another CA. [`complete`](Self::complete) stores the answer. While a
    /// request is pending, the new one is for the same key. A request to an issuer that is already pending, or whose
    /// certificate is still valid, changes nothing and returns a warning.
    ///
    /// # Errors
    ///
    /// Returns the same kinds of errors as [`issue`](Self::issue).
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::certificates::IssueCertificate;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let request = IssueCertificate {
    ///     names: vec!["shop.example.org".into()],
    ///     ..IssueCertificate::default()
    /// };
    /// let written = client.certificates().request(&"web".parse()?, request).await?;
    /// std::fs::write("web.csr", written.signing_request.ok_or("there is no request")?)?;
    /// # Ok(()) }
    /// ```
    pub async fn request(
        &self,
        name: &CertificateName,
        certificate: IssueCertificate,
    ) -> Result<CertificateWritten, WriteError> {
        self.request_with(name, certificate, CertificateProfile::default())
            .await
    }

    /// Creates a private key and a [signing request](Self::request) with a subject and usages. Empty fields of `profile` stay
    /// as they were.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`request`](Self::request).
    pub async fn request_with(
        &self,
        name: &CertificateName,
        certificate: IssueCertificate,
        profile: CertificateProfile,
    ) -> Result<CertificateWritten, WriteError> {
        let call = self.key_generation_call(name).await?;
        let write = self.client.begin_write();
        let request = certificate.into_wire(name, profile, write.id().into());
        let rpc = async |attempt: Attempt, request| attempt.certificates().request(request).await;
        self.write(call, request, rpc).await
    }

    /// Renews a certificate before it is due, or creates the next signing request.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Refused`] with [`Reason::KeyMissing`](crate::Reason::KeyMissing) if there is no such certificate. The
    ///   reason is [`Reason::NotPossible`](crate::Reason::NotPossible) if the certificate was imported, if its settings were
    ///   changed since it was issued, or if the service CA cannot sign.
    /// * [`WriteError::Denied`] without the rule `write:certificates/NAME/`.
    /// * [`WriteError::Unauthorized`] or [`WriteError::Unreachable`] if the cluster cannot be written.
    /// * [`WriteError::Unknown`] if no response arrives in time. Only then may the certificate have been renewed.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let written = client.certificates().renew(&"web".parse()?, "before the holidays").await?;
    /// if let Some(request) = written.signing_request {
    ///     std::fs::write("web.csr", request)?; // another CA issues this certificate
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn renew(
        &self,
        name: &CertificateName,
        note: &str,
    ) -> Result<CertificateWritten, WriteError> {
        let call = self.key_generation_call(name).await?;
        let write = self.client.begin_write();
        let request = v1::CertificateRenewRequest {
            request: Some(write.id().into()),
            name: name.to_string(),
            note: note.to_owned(),
        };
        let rpc = async |attempt: Attempt, request| attempt.certificates().renew(request).await;
        self.write(call, request, rpc).await
    }

    /// The search for an RSA key takes a random time, often seconds, and a second node would only start its own. So the
    /// client's timeout limits the proof that the cluster works, and then one node gets the time that it needs.
    pub(super) async fn key_generation_call(
        &self,
        name: &CertificateName,
    ) -> Result<Call, WriteError> {
        let settings = name.key(Part::Settings);
        let read = key_exists(&self.client, &settings, Consistency::Linearizable).await;
        if let Err(error @ WriteError::Unreachable { .. }) = read {
            return Err(error);
        }
        Ok(self.client.write_call().patient(KEY_GENERATION_TIMEOUT))
    }
}

impl IssueCertificate {
    pub(super) fn into_wire(
        self,
        name: &CertificateName,
        profile: CertificateProfile,
        request: v1::RequestId,
    ) -> v1::CertificateIssueRequest {
        v1::CertificateIssueRequest {
            request: Some(request),
            name: name.to_string(),
            purpose: self
                .purpose
                .map_or("", CertificatePurpose::as_str)
                .to_owned(),
            names: self.names,
            valid_seconds: self.valid.map_or(0, |valid| valid.as_secs().max(1)),
            algorithm: self.algorithm.map_or("", KeyAlgorithm::as_str).to_owned(),
            note: self.note,
            without_issuer: self.issuer.as_deref() == Some(""),
            issuer: self.issuer.unwrap_or_default(),
            subject: profile.subject,
            usages: profile.usages,
            ..v1::CertificateIssueRequest::default()
        }
    }
}

const KEY_GENERATION_TIMEOUT: Duration = Duration::from_secs(120);
