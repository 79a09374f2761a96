//! The CA for certificates of services. It is separate from the cluster CA, so no certificate that it signs gives
//! access to the cluster.

mod subject;

use std::time::{Duration, SystemTime};

use holdfast_model::certificate::KeyAlgorithm;
use holdfast_pki::{CertificateChain, KeyedCertificate, PrivateKey, RevocationList, Revoked};
use rcgen::{
    CertificateParams, CertificateRevocationListParams, DistinguishedName, Issuer, KeyIdMethod,
    KeyPair, RevokedCertParams, RsaKeySize, SerialNumber, SigningKey as _,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use x509_cert::der::{Any, Decode as _, Encode as _, asn1::BitString};
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo, X509Certificate};

pub(crate) use self::subject::Subject;
use holdfast_kernel::identity::{AuthorityError, authority};

/// Creates the CA of a cluster, valid for ten years.
pub(crate) fn create(
    cluster: &str,
    now: SystemTime,
) -> Result<(CertificateDer<'static>, PrivateKey), AuthorityError> {
    let key = generate(KeyAlgorithm::EcdsaP256)?;
    // Random, so that clients can tell the CAs of two clusters, or a new one from the old one, apart.
    let name = format!("{NAME}{:08x}", rand::random::<u32>());
    let certificate = authority::ca_parameters(cluster, &name, now)
        .self_signed(&pair(&key)?)
        .map_err(authority::signing)?;
    Ok((certificate.der().clone(), key))
}

/// The same CA with dates that include `now`. [`create`] must have made it.
pub(crate) fn sign_again(
    ca: &KeyedCertificate,
    now: SystemTime,
) -> Result<KeyedCertificate, AuthorityError> {
    let earlier = &ca.chain().certificates()[0];
    let certificate = authority::sign_ca_again(earlier, &pair(ca.key())?, now)?;
    let key = PrivateKey::from_der(ca.key().pkcs8()).map_err(unusable)?;
    let chain = CertificateChain::new(vec![certificate], None).map_err(unusable)?;
    KeyedCertificate::new(chain, key).map_err(unusable)
}

/// Whether [`create`] has made this CA.
pub(crate) fn is_own(ca: &CertificateChain) -> bool {
    ca.info().subject.starts_with(NAME) && ca.is_self_signed()
}

/// Signs a certificate for a service, valid from an hour before `now`, and not beyond the CA's chain.
pub(crate) fn sign(
    ca: &KeyedCertificate,
    cluster: &str,
    subject: &Subject<'_>,
    key: &PrivateKey,
    now: SystemTime,
    valid: Duration,
) -> Result<CertificateDer<'static>, AuthorityError> {
    let signer = Signer::of(ca)?;
    let left = ca
        .chain()
        .infos()
        .map(|info| info.not_after.duration_since(now).unwrap_or_default());
    let mut parameters = authority::parameters(cluster, "", now, left.fold(valid, Ord::min));
    parameters.use_authority_key_identifier_extension = signer.key_id.is_some();
    subject.describe(&mut parameters)?;
    let draft = parameters
        .signed_by(&pair(key)?, &signer.issuer())
        .map_err(authority::signing)?;
    let names = [
        (3, &signer.name[..]),
        (5, &subject.of_certificate(cluster)?),
    ];
    with_names(draft.der(), &names, &signer.key).map(Into::into)
}

/// A signing request (PKCS#10, PEM) for another CA.
pub(crate) fn signing_request(
    subject: &Subject<'_>,
    key: &PrivateKey,
) -> Result<String, AuthorityError> {
    let (mut parameters, key) = (CertificateParams::default(), pair(key)?);
    subject.describe(&mut parameters)?;
    let name = subject.of_request()?;
    if name == subject::EMPTY_NAME {
        // This makes rcgen mark the alternative names as critical (RFC 5280, 4.2.1.6).
        parameters.distinguished_name = DistinguishedName::new();
    }
    let draft = parameters
        .serialize_request(&key)
        .map_err(authority::signing)?;
    let request = with_names(draft.der(), &[(1, &name)], &key)?;
    Ok(holdfast_pki::pem("CERTIFICATE REQUEST", &request))
}

/// Whether clients accept revocation lists of this CA.
pub(crate) fn may_revoke(ca: &KeyedCertificate) -> bool {
    let parsed = X509Certificate::from_der(&ca.chain().certificates()[0]);
    parsed.is_ok_and(|(_, ca)| {
        ca.key_usage()
            .ok()
            .flatten()
            .is_none_or(|usage| usage.value.crl_sign())
    })
}

/// Signs a revocation list. It does not expire, or clients would refuse every certificate after a long outage.
pub(crate) fn revocation_list(
    ca: &KeyedCertificate,
    revoked: &[Revoked],
    number: u64,
    now: SystemTime,
) -> Result<RevocationList, AuthorityError> {
    let signer = Signer::of(ca)?;
    let times = authority::parameters("", "", now, LIST_LIFETIME);
    let revoked = revoked.iter().map(|one| RevokedCertParams {
        serial_number: SerialNumber::from_slice(&one.serial),
        revocation_time: rcgen::date_time_ymd(1970, 1, 1)
            + Duration::from_secs(one.at.unsigned_abs()),
        reason_code: None,
        invalidity_date: None,
    });
    let parameters = CertificateRevocationListParams {
        this_update: times.not_before,
        next_update: times.not_after,
        crl_number: number.into(),
        issuing_distribution_point: None,
        revoked_certs: revoked.collect(),
        key_identifier_method: signer.key_id_method(),
    };
    let draft = parameters
        .signed_by(&signer.issuer())
        .map_err(authority::signing)?;
    RevocationList::from_der(with_names(draft.der(), &[(2, &signer.name)], &signer.key)?)
        .map_err(unusable)
}

/// Generates a private key.
pub(crate) fn generate(algorithm: KeyAlgorithm) -> Result<PrivateKey, AuthorityError> {
    let rsa = |size| KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, size);
    let pair = match algorithm {
        KeyAlgorithm::EcdsaP384 => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384),
        KeyAlgorithm::Rsa2048 => rsa(RsaKeySize::_2048),
        KeyAlgorithm::Rsa3072 => rsa(RsaKeySize::_3072),
        KeyAlgorithm::Rsa4096 => rsa(RsaKeySize::_4096),
        _ => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256),
    };
    let der = zeroize::Zeroizing::new(pair.map_err(authority::signing)?.serialize_der());
    PrivateKey::from_der(&der).map_err(unusable)
}

/// The algorithm of a key that [`generate`] has made.
pub(crate) fn algorithm_of(key: &PrivateKey) -> Option<KeyAlgorithm> {
    Some(
        match SubjectPublicKeyInfo::from_der(key.public_key())
            .ok()?
            .1
            .parsed()
            .ok()?
            .key_size()
        {
            256 => KeyAlgorithm::EcdsaP256,
            384 => KeyAlgorithm::EcdsaP384,
            2048 => KeyAlgorithm::Rsa2048,
            3072 => KeyAlgorithm::Rsa3072,
            4096 => KeyAlgorithm::Rsa4096,
            _ => return None,
        },
    )
}

/// What a signature of a CA needs.
struct Signer {
    key: KeyPair,
    /// Its subject, DER.
    name: Vec<u8>,
    key_id: Option<Vec<u8>>,
}

impl Signer {
    fn of(ca: &KeyedCertificate) -> Result<Self, AuthorityError> {
        let (_, parsed) =
            X509Certificate::from_der(&ca.chain().certificates()[0]).map_err(unusable)?;
        Ok(Self {
            key: pair(ca.key())?,
            name: parsed.subject().as_raw().to_vec(),
            key_id: holdfast_pki::key_identifier(&parsed).map(<[u8]>::to_vec),
        })
    }

    fn key_id_method(&self) -> KeyIdMethod {
        self.key_id
            .clone()
            .map_or(KeyIdMethod::Sha256, KeyIdMethod::PreSpecified)
    }

    fn issuer(&self) -> Issuer<'_, &KeyPair> {
        let mut parameters = CertificateParams::default();
        parameters.key_identifier_method = self.key_id_method();
        Issuer::new(parameters, &self.key)
    }
}

/// Replaces the names at these positions in a signed structure, and signs it again. rcgen keeps only one value of each
/// attribute, which would change `DC=example,DC=corp`.
fn with_names(
    draft: &[u8],
    names: &[(usize, &[u8])],
    key: &KeyPair,
) -> Result<Vec<u8>, AuthorityError> {
    let mut signed = Vec::<Any>::from_der(draft).map_err(unusable)?;
    let mut fields: Vec<Any> = signed[0].decode_as().map_err(unusable)?;
    for &(position, name) in names {
        fields[position] = Any::from_der(name).map_err(unusable)?;
    }
    let content = fields.to_der().map_err(unusable)?;
    let signature = key.sign(&content).map_err(authority::signing)?;
    signed[0] = Any::from_der(&content).map_err(unusable)?;
    signed[2] = BitString::from_bytes(&signature)
        .and_then(|bits| Any::encode_from(&bits))
        .map_err(unusable)?;
    signed.to_der().map_err(unusable)
}

fn pair(key: &PrivateKey) -> Result<KeyPair, AuthorityError> {
    let der = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.pkcs8()));
    KeyPair::try_from(&der).map_err(authority::signing)
}

fn unusable(error: impl std::fmt::Display) -> AuthorityError {
    AuthorityError::Signing(error.to_string())
}

/// Begins the common name of a CA that a cluster has created.
const NAME: &str = "Holdfast services ";
const LIST_LIFETIME: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);
