//! Keys and certificates of new clients.

use bytes::Bytes;
use holdfast_pki::pem;
use rcgen::{CertificateParams, KeyPair};

use crate::{Context, IssuedCertificate, Secret};

/// The private key of a new client, and the request for its certificate. The key never leaves the program.
///
/// ```no_run
/// use holdfast_client::{Client, admin::ClientKey};
///
/// # async fn example(admin: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let key = ClientKey::generate();
/// let issued = admin.access().issue("billing", key.request(), None).await?;
/// let context = issued.context(&key, admin.cluster_name(), admin.endpoints());
/// let billing = Client::connect(&context).await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct ClientKey {
    pem: Secret<String>,
    request: Bytes,
}

impl ClientKey {
    /// Generates a key on the curve P-256, which all TLS libraries support.
    pub fn generate() -> Self {
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .expect("the system provides random numbers");
        Self::of(&pair)
    }

    pub(crate) fn from_pem(pem: &str) -> Option<Self> {
        KeyPair::from_pem(pem).ok().as_ref().map(Self::of)
    }

    fn of(pair: &KeyPair) -> Self {
        let request = CertificateParams::default()
            .serialize_request(pair)
            .expect("an empty request has a form");
        Self {
            pem: Secret::new(pair.serialize_pem()),
            request: Bytes::copy_from_slice(request.der()),
        }
    }

    /// The private key: PKCS #8, PEM.
    pub fn pem(&self) -> &Secret<String> {
        &self.pem
    }

    /// The certificate signing request for [`AccessClient::issue`](crate::AccessClient::issue): PKCS #10, DER.
    pub fn request(&self) -> Bytes {
        self.request.clone()
    }
}

impl IssuedCertificate {
    /// The issued certificate, PEM.
    pub fn certificate_pem(&self) -> String {
        pem("CERTIFICATE", &self.certificate)
    }

    /// The certificate of the CA that signed the issued certificate, PEM.
    pub fn authority_pem(&self) -> String {
        pem("CERTIFICATE", &self.authority)
    }

    /// Creates a context for the new client. Take `cluster` and `endpoints` from the client that
    /// issued the certificate.
    pub fn context(
        &self,
        key: &ClientKey,
        cluster: impl Into<String>,
        endpoints: Vec<String>,
    ) -> Context {
        Context {
            cluster: cluster.into(),
            endpoints,
            ca: self.authority_pem().into_bytes(),
            cert: self.certificate_pem().into_bytes(),
            key: key.pem.expose().clone().into_bytes(),
            ..Context::default()
        }
    }
}
