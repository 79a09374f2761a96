//! The CA for certificates of services. It is separate from the cluster CA, so no certificate that it signs gives
//! access to the cluster.

use std::time::{Duration, SystemTime};

use holdfast_model::certificate::{CertificatePurpose, KeyAlgorithm};
use holdfast_pki::{CertificateError, KeyedCertificate, PrivateKey};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, RsaKeySize, SanType, string::Ia5String,
};
use rustls_pki_types::{CertificateDer, DnsName, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::{AuthorityError, authority};

/// What a certificate is issued for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Subject {
    pub(crate) purpose: CertificatePurpose,
    pub(crate) algorithm: KeyAlgorithm,
    /// The common name if there are no other names.
    pub(crate) name: String,
    /// DNS names and IP addresses.
    pub(crate) names: Vec<String>,
}

/// Creates the CA of a cluster, valid for ten years.
pub(crate) fn create(
    cluster: &str,
    now: SystemTime,
) -> Result<(CertificateDer<'static>, PrivateKey), AuthorityError> {
    let key = generate(KeyAlgorithm::EcdsaP256)?;
    // Random, so that clients can tell the CAs of two clusters, or a new one from the old one, apart.
    let name = format!("Holdfast services {:08x}", rand::random::<u32>());
    let mut parameters = authority::parameters(cluster, &name, now, LIFETIME);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = parameters
        .self_signed(&pair(&key)?)
        .map_err(authority::signing)?;
    Ok((certificate.der().clone(), key))
}

/// Signs a certificate for a service, valid from an hour before `now`.
pub(crate) fn sign(
    ca: &KeyedCertificate,
    cluster: &str,
    subject: &Subject,
    key: &PrivateKey,
    now: SystemTime,
    valid: Duration,
) -> Result<CertificateDer<'static>, AuthorityError> {
    let info = ca.chain().info();
    let end = info.not_after.duration_since(now).unwrap_or_default();
    let mut parameters = authority::parameters(cluster, subject.common_name(), now, valid.min(end));
    subject.describe(&mut parameters)?;
    let ca_key = pair(ca.key())?;
    let issuer = Issuer::from_ca_cert_der(&ca.chain().certificates()[0], &ca_key)
        .map_err(authority::signing)?;
    let certificate = parameters
        .signed_by(&pair(key)?, &issuer)
        .map_err(authority::signing)?;
    Ok(certificate.der().clone())
}

/// A signing request (PKCS#10, PEM) for another CA.
pub(crate) fn signing_request(
    subject: &Subject,
    key: &PrivateKey,
) -> Result<String, AuthorityError> {
    let mut parameters = CertificateParams::default();
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, subject.common_name());
    parameters.distinguished_name = name;
    parameters.subject_alt_names = subject.alternative_names()?;
    let request = parameters
        .serialize_request(&pair(key)?)
        .map_err(authority::signing)?;
    request.pem().map_err(authority::signing)
}

/// Generates a private key.
pub(crate) fn generate(algorithm: KeyAlgorithm) -> Result<PrivateKey, AuthorityError> {
    let pair = match algorithm {
        KeyAlgorithm::EcdsaP384 => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384),
        KeyAlgorithm::Rsa3072 => {
            KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, RsaKeySize::_3072)
        }
        _ => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256),
    };
    let der = zeroize::Zeroizing::new(pair.map_err(authority::signing)?.serialize_der());
    PrivateKey::from_der(&der).map_err(unusable)
}

fn pair(key: &PrivateKey) -> Result<KeyPair, AuthorityError> {
    let der = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.pkcs8()));
    KeyPair::try_from(&der).map_err(authority::signing)
}

fn unusable(error: CertificateError) -> AuthorityError {
    AuthorityError::Signing(error.to_string())
}

impl Subject {
    /// At most 64 characters, as X.520 allows; clients compare the alternative names only.
    fn common_name(&self) -> &str {
        let first = self.names.first().filter(|name| name.len() <= 64);
        first.unwrap_or(&self.name)
    }

    fn alternative_names(&self) -> Result<Vec<SanType>, AuthorityError> {
        self.names
            .iter()
            .map(|name| alternative_name(name))
            .collect()
    }

    fn describe(&self, parameters: &mut CertificateParams) -> Result<(), AuthorityError> {
        parameters.subject_alt_names = self.alternative_names()?;
        match self.purpose {
            CertificatePurpose::Encryption => {
                // RFC 5480, section 3, and RFC 3279, section 2.3.1.
                parameters.key_usages = vec![match self.algorithm {
                    KeyAlgorithm::Rsa3072 => KeyUsagePurpose::KeyEncipherment,
                    _ => KeyUsagePurpose::KeyAgreement,
                }];
            }
            CertificatePurpose::Signing => {
                parameters.key_usages = vec![
                    KeyUsagePurpose::DigitalSignature,
                    KeyUsagePurpose::ContentCommitment,
                ];
            }
            _ => {
                parameters.extended_key_usages = vec![
                    ExtendedKeyUsagePurpose::ServerAuth,
                    ExtendedKeyUsagePurpose::ClientAuth,
                ];
            }
        }
        Ok(())
    }
}

/// A DNS name, which may begin with `*.`, or an IP address.
fn alternative_name(name: &str) -> Result<SanType, AuthorityError> {
    if let Ok(address) = name.parse() {
        return Ok(SanType::IpAddress(address));
    }
    let unusable = || AuthorityError::HostName(name.to_owned());
    DnsName::try_from(name.strip_prefix("*.").unwrap_or(name)).map_err(|_| unusable())?;
    Ia5String::try_from(name)
        .map(SanType::DnsName)
        .map_err(|_| unusable())
}

const LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);
