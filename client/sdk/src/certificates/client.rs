//! Reads and writes the certificates of a cluster.

use holdfast_proto::{Key, KeyRange, Revision, Timestamp, Value, v1};
use rustls_pki_types::CertificateDer;

use super::{
    CertificateChain, CertificateError, CertificateName, CertificatePart as Part,
    CertificatePurpose, CertificateSettings, KeyUri, KeyedCertificate,
};
use crate::{
    Client, Entry, RangeOptions, ReadError, Reason, RevealOptions, WriteError,
    client::{call::Call, unary::Rpc},
    kv::entry::InvalidResponse,
    transport::attempt::Attempt,
};

/// Issues, imports and reads the certificates of services. Created by [`Client::certificates`].
///
/// ```no_run
/// use holdfast_client::{Client, certificates::{CertificateName, IssueCertificate}};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let name: CertificateName = "web".parse()?;
/// let request = IssueCertificate {
///     names: vec!["shop.example.org".into()],
///     ..IssueCertificate::default()
/// };
/// client.certificates().issue(&name, request).await?;
/// for certificate in client.certificates().list().await? {
///     println!("{} of revision {}", certificate.name, certificate.modified);
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct CertificatesClient {
    pub(super) client: Client,
    pub(super) reuses_retired: bool,
}

/// A certificate as it is stored, without its private key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StoredCertificate {
    /// The name of the certificate.
    pub name: CertificateName,
    /// The purpose, the source and the names of the certificate; an error if the stored settings cannot be read.
    pub settings: Result<CertificateSettings, CertificateError>,
    /// The certificate with its chain; `None` while the first signing request is pending.
    pub chain: Option<Result<CertificateChain, CertificateError>>,
    /// The certificate as it is stored, in PEM. For a CA, the other CAs that clients should trust follow it.
    pub pem: Option<String>,
    /// Where the private key is, if a security module has it.
    pub key_uri: Option<String>,
    /// The pending signing request, in PEM.
    pub signing_request: Option<String>,
    /// Why the last renewal failed.
    pub problem: Option<String>,
    /// The next version, which replaces the one in use as soon as every service has its private key.
    pub next: Option<CertificateChain>,
    /// Older versions that are kept for decryption.
    pub previous: Vec<CertificateChain>,
    /// The revision of the certificate's newest change.
    pub modified: Revision,
    /// Who made the newest change: `client/NAME` or `node/NAME`.
    pub author: String,
    /// When the newest change was made, in cluster time.
    pub at: Timestamp,
}

/// The result of writing a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateWritten {
    /// The revision that the write has created.
    pub revision: Revision,
    /// The certificate and its chain, PEM; `None` after a signing request.
    pub certificate: Option<String>,
    /// The signing request for another CA, PEM.
    pub signing_request: Option<String>,
    /// Whether the previous certificate stays in use until every service has the new private key.
    pub is_next: bool,
    /// What the caller should know, such as names that the previous version had.
    pub warnings: Vec<String>,
}

impl Client {
    /// Returns the client that issues, imports and reads the certificates of services.
    pub fn certificates(&self) -> CertificatesClient {
        CertificatesClient {
            client: self.clone(),
            reuses_retired: false,
        }
    }
}

impl CertificatesClient {
    /// Lets imports and rollbacks encrypt again with a private key that was retired or destroyed, and may have leaked. By
    /// default, they fail with [`Reason::Destroyed`].
    #[must_use]
    pub fn danger_reuse_retired_keys(mut self, is_allowed: bool) -> Self {
        self.reuses_retired = is_allowed;
        self
    }

    /// Stores a certificate from elsewhere with its private key, as the new version under a name.
    ///
    /// Without a `purpose`, the certificate keeps its present one. The caller needs the rule `write:certificates/NAME/`.
    /// Show the [warnings](CertificateWritten::warnings) of the result to whoever imports the certificate.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Refused`] if the cluster does not accept the certificate, for example an expired one for TLS. The
    ///   reason is [`Reason::Destroyed`] if a retired private key would encrypt again.
    /// * [`WriteError::Denied`], [`WriteError::Unauthorized`] or [`WriteError::Unreachable`] if the cluster cannot be
    ///   written.
    /// * [`WriteError::Unknown`] if no response arrives in time. Only then may the certificate have been stored.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::certificates::KeyedCertificate;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let (chain, key) = (std::fs::read("web.crt")?, std::fs::read("web.key")?);
    /// let certificate = KeyedCertificate::from_pem(&chain, &key)?;
    /// let written = client.certificates().import(&"web".parse()?, &certificate, None, "new CA").await?;
    /// for warning in written.warnings {
    ///     eprintln!("{warning}");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn import(
        &self,
        name: &CertificateName,
        certificate: &KeyedCertificate,
        purpose: Option<CertificatePurpose>,
        note: &str,
    ) -> Result<CertificateWritten, WriteError> {
        let request = v1::CertificateImportRequest {
            key: certificate.key().to_pem().into_bytes(),
            ..import(name, certificate.chain(), purpose, note)
        };
        self.send_import(request).await
    }

    /// Stores the answer to a signing request, or a new certificate for the present private key.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`import`](Self::import). The cluster also refuses a certificate for a private key that it
    /// does not have.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::certificates::CertificateChain;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let answer = CertificateChain::from_pem(&std::fs::read("web.crt")?)?;
    /// client.certificates().complete(&"web".parse()?, &answer, None, "signed by our CA").await?;
    /// # Ok(()) }
    /// ```
    pub async fn complete(
        &self,
        name: &CertificateName,
        certificate: &CertificateChain,
        purpose: Option<CertificatePurpose>,
        note: &str,
    ) -> Result<CertificateWritten, WriteError> {
        self.send_import(import(name, certificate, purpose, note))
            .await
    }

    /// Stores a certificate whose private key is in a security module that every host can reach.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`import`](Self::import). The cluster also refuses every purpose except TLS and signing.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::certificates::{CertificateChain, KeyUri};
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let chain = CertificateChain::from_pem(&std::fs::read("web.crt")?)?;
    /// let key: KeyUri = "pkcs11:token=shop;object=web".parse()?;
    /// client.certificates().import_external(&"web".parse()?, &chain, &key, None, "new module").await?;
    /// # Ok(()) }
    /// ```
    pub async fn import_external(
        &self,
        name: &CertificateName,
        certificate: &CertificateChain,
        key: &KeyUri,
        purpose: Option<CertificatePurpose>,
        note: &str,
    ) -> Result<CertificateWritten, WriteError> {
        let request = v1::CertificateImportRequest {
            key_uri: key.to_string(),
            ..import(name, certificate, purpose, note)
        };
        self.send_import(request).await
    }

    /// Stores CAs that services trust, without a private key. If the name belongs to a CA with a key, they replace the
    /// other CAs that are trusted besides that one.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`import`](Self::import). The cluster also refuses the call if the list has no valid certificate
    /// of a CA, or if the name belongs to a certificate with another purpose.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::rustls::pki_types::CertificateDer;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let root = CertificateDer::from(std::fs::read("partner-ca.der")?);
    /// client.certificates().import_trusted(&"partners".parse()?, &[root], "new partner").await?;
    /// # Ok(()) }
    /// ```
    pub async fn import_trusted(
        &self,
        name: &CertificateName,
        certificates: &[CertificateDer<'_>],
        note: &str,
    ) -> Result<CertificateWritten, WriteError> {
        let pem: String = certificates
            .iter()
            .map(|one| holdfast_pki::pem("CERTIFICATE", one))
            .collect();
        let request = v1::CertificateImportRequest {
            name: name.to_string(),
            certificate: pem.into(),
            note: note.to_owned(),
            trust: true,
            ..v1::CertificateImportRequest::default()
        };
        self.send_import(request).await
    }

    async fn send_import(
        &self,
        mut request: v1::CertificateImportRequest,
    ) -> Result<CertificateWritten, WriteError> {
        let write = self.client.begin_write();
        request.request = Some(write.id().into());
        request.reuse_retired = self.reuses_retired;
        let call = self.client.write_call();
        let rpc = async |attempt: Attempt, request| attempt.certificates().import(request).await;
        self.write(call, request, rpc).await
    }

    pub(super) async fn write<M: Clone + Sync>(
        &self,
        call: Call,
        message: M,
        rpc: impl Rpc<M, v1::CertificateResponse>,
    ) -> Result<CertificateWritten, WriteError> {
        let response = self.client.send(call, &message, rpc).await?.message;
        let text = |text: String| (!text.is_empty()).then_some(text);
        Ok(CertificateWritten {
            revision: Revision::new(response.revision).ok_or(InvalidResponse("revision"))?,
            certificate: text(response.certificate),
            signing_request: text(response.signing_request),
            is_next: response.is_next,
            warnings: self.client.worded(response.warnings),
        })
    }

    /// Returns all certificates without their private keys, ordered by name.
    ///
    /// # Errors
    ///
    /// Returns [`ReadError::Denied`] without the rule `read:certificates/`, and [`ReadError::Unreachable`] if no majority
    /// answers.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// for stored in client.certificates().list().await? {
    ///     println!("{} was changed by {} at {}", stored.name, stored.author, stored.at);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn list(&self) -> Result<Vec<StoredCertificate>, ReadError> {
        self.list_below(CertificateName::PREFIX.as_bytes()).await
    }

    /// Those whose keys have this prefix, for a client that may not read all.
    #[doc(hidden)]
    pub async fn list_below(&self, prefix: &[u8]) -> Result<Vec<StoredCertificate>, ReadError> {
        let all = KeyRange::prefix(prefix);
        let page = self.client.range_all(all, RangeOptions::default()).await?;
        let mut found: Vec<StoredCertificate> = Vec::new();
        let of_one = |a: &Entry, b: &Entry| name_of(&a.key) == name_of(&b.key);
        for entries in page.entries.chunk_by(of_one) {
            found.extend(StoredCertificate::of(entries));
        }
        Ok(found)
    }

    /// Returns a certificate without its private key, or `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// Returns [`ReadError::Denied`] without the rule `read:certificates/NAME/`, and [`ReadError::Unreachable`] if no
    /// majority answers.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::Timestamp;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let stored = client.certificates().get(&"web".parse()?).await?;
    /// if let Some(chain) = stored.and_then(|stored| stored.chain) {
    ///     println!("valid until {}", Timestamp::from(chain?.info().not_after));
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn get(
        &self,
        name: &CertificateName,
    ) -> Result<Option<StoredCertificate>, ReadError> {
        let page = self
            .client
            .range_all(name.range(), RangeOptions::default())
            .await?;
        Ok(StoredCertificate::of(&page.entries))
    }

    /// Returns a certificate with its private key, or `None` if it does not exist. The audit log records the call with
    /// `reason`.
    ///
    /// A service that uses rustls takes [`Client::tls_certificate`] instead, which follows renewals.
    ///
    /// # Errors
    ///
    /// * [`ReadError::Denied`] without the rule `read,reveal:certificates/NAME/`.
    /// * [`ReadError::Refused`] if the cluster has no usable private key for the certificate.
    /// * [`ReadError::Unreachable`] if no server answers.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let found = client.certificates().reveal(&"web".parse()?, "start of the proxy").await?;
    /// let certificate = found.ok_or("no such certificate")?;
    /// let (chain, private_key) = (certificate.chain(), certificate.key());
    /// # Ok(()) }
    /// ```
    pub async fn reveal(
        &self,
        name: &CertificateName,
        reason: &str,
    ) -> Result<Option<KeyedCertificate>, ReadError> {
        let found = self.client.get(name.key(Part::Certificate)).await?;
        let Some(found) = found else {
            return Ok(None);
        };
        // As of the same revision, so that they belong together.
        let options = RevealOptions {
            revision: Revision::new(found.revision),
            reason: reason.to_owned(),
            ..RevealOptions::default()
        };
        let key = self
            .client
            .secrets()
            .reveal_with(name.key(Part::Key), options)
            .await?;
        let Value::Text(certificate) = found.value() else {
            return Err(InvalidResponse("certificate").into());
        };
        KeyedCertificate::from_pem(certificate.as_bytes(), key.secret.expose())
            .map(Some)
            .map_err(|error| ReadError::Refused {
                reason: Reason::Invalid,
                message: error.to_string(),
            })
    }
}

impl StoredCertificate {
    /// From the entries of one certificate; `None` if they have no settings.
    fn of(entries: &[Entry]) -> Option<Self> {
        let name = name_of(&entries.first()?.key)?;
        let text = |part| {
            let key = name.key(part);
            let entry = entries.iter().find(|entry| entry.key == key)?;
            match entry.value.as_ref()? {
                Value::Text(text) | Value::Json(text) => Some(text.as_str()),
                _ => None,
            }
        };
        let settings = CertificateSettings::from_json(text(Part::Settings)?);
        let chain = text(Part::Certificate);
        let is_ca = settings
            .as_ref()
            .is_ok_and(|it| it.purpose == CertificatePurpose::Ca);
        let chain = chain.map(|pem| {
            if is_ca {
                CertificateChain::first_in(pem.as_bytes())
            } else {
                CertificateChain::from_pem(pem.as_bytes())
            }
        });
        let previous = entries.iter().filter_map(|entry| {
            let (_, part) = CertificateName::of_key(&entry.key)?;
            let Some(Value::Text(pem)) = &entry.value else {
                return None;
            };
            let is_previous = part.starts_with("previous/");
            CertificateChain::from_pem(pem.as_bytes())
                .ok()
                .filter(|_| is_previous)
        });
        let next = entries
            .iter()
            .find(|entry| entry.key == name.next(Part::Certificate));
        let next = next.and_then(|entry| match &entry.value {
            Some(Value::Text(pem)) => CertificateChain::from_pem(pem.as_bytes()).ok(),
            _ => None,
        });
        let newest = entries.iter().max_by_key(|entry| entry.modified)?;
        Some(Self {
            settings,
            chain,
            pem: text(Part::Certificate).map(ToOwned::to_owned),
            key_uri: text(Part::KeyUri).map(ToOwned::to_owned),
            signing_request: text(Part::Request).map(ToOwned::to_owned),
            problem: text(Part::Problem).map(ToOwned::to_owned),
            next,
            previous: previous.collect(),
            modified: newest.modified,
            author: newest.author.clone(),
            at: newest.at,
            name,
        })
    }
}

fn name_of(key: &Key) -> Option<CertificateName> {
    CertificateName::of_key(key).map(|(name, _)| name)
}

/// The answer to a signing request, unless a key is added.
fn import(
    name: &CertificateName,
    certificate: &CertificateChain,
    purpose: Option<CertificatePurpose>,
    note: &str,
) -> v1::CertificateImportRequest {
    v1::CertificateImportRequest {
        name: name.to_string(),
        purpose: purpose.map_or("", CertificatePurpose::as_str).to_owned(),
        certificate: certificate.to_pem().into(),
        note: note.to_owned(),
        ..v1::CertificateImportRequest::default()
    }
}
