//! A certificate with the certificates that signed it.

use std::{
    fmt,
    net::IpAddr,
    time::{Duration, SystemTime},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use rustls_pki_types::{CertificateDer, ServerName, pem::PemObject as _};
use x509_parser::{
    prelude::{FromDer as _, GeneralName, X509Certificate},
    public_key::PublicKey,
};

use super::CertificateError;

/// A certificate with the certificates that lead to its root: the service's first, then each issuer.
#[derive(Clone, PartialEq, Eq)]
pub struct CertificateChain {
    certificates: Vec<CertificateDer<'static>>,
    info: CertificateInfo,
}

/// What a certificate says.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateInfo {
    /// Whom it is for.
    pub subject: String,
    /// Who signed it.
    pub issuer: String,
    /// Its DNS names and IP addresses.
    pub names: Vec<String>,
    /// The start of its validity.
    pub not_before: SystemTime,
    /// The end of its validity.
    pub not_after: SystemTime,
    /// The serial number, hexadecimal.
    pub serial: String,
    /// SHA-256 of the certificate, hexadecimal.
    pub fingerprint: String,
    /// Identifies the key pair: SHA-256 of the public key (SubjectPublicKeyInfo), hexadecimal.
    pub key_id: String,
    /// Whether it is the certificate of a CA.
    pub is_ca: bool,
    /// SubjectPublicKeyInfo, DER.
    pub public_key: Vec<u8>,
}

impl CertificateChain {
    /// From PEM, in any order. Ignores everything else in the text.
    pub fn from_pem(pem: &[u8]) -> Result<Self, CertificateError> {
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        let certificates = certificates.map_err(|error| damaged(&error))?;
        Self::new(certificates, None)
    }

    /// The first certificate in PEM with those that signed it. Others are ignored: a list of trusted CAs can contain
    /// several.
    pub fn first_in(pem: &[u8]) -> Result<Self, CertificateError> {
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        let certificates = certificates.map_err(|error| damaged(&error))?;
        let first = certificates
            .first()
            .ok_or(CertificateError::NoCertificate)?;
        let public_key = parse(first)?.public_key().raw.to_vec();
        Self::with_rest(certificates, Some(&public_key)).map(|(chain, _)| chain)
    }

    /// Puts certificates into order. The first will be the one for `public_key`
    /// (SubjectPublicKeyInfo, DER), or the one that signed no other.
    pub fn new(
        certificates: Vec<CertificateDer<'static>>,
        public_key: Option<&[u8]>,
    ) -> Result<Self, CertificateError> {
        match Self::with_rest(certificates, public_key)? {
            (chain, None) => Ok(chain),
            (_, Some(subject)) => Err(CertificateError::Chain { subject }),
        }
    }

    /// Also returns the subject of a certificate that is not part of the chain.
    fn with_rest(
        certificates: Vec<CertificateDer<'static>>,
        public_key: Option<&[u8]>,
    ) -> Result<(Self, Option<String>), CertificateError> {
        let mut rest = Vec::new();
        for certificate in &certificates {
            let parsed = parse(certificate)?;
            let is_duplicate = |(known, _): &(&CertificateDer<'_>, _)| *known == certificate;
            if !rest.iter().any(is_duplicate) {
                rest.push((certificate, parsed));
            }
        }
        let first = match public_key {
            Some(key) => rest.iter().position(|(_, one)| one.public_key().raw == key),
            None => rest.iter().position(|(leaf, one)| {
                let signed_by_it = |other: &X509Certificate<'_>| other.issuer() == one.subject();
                !rest
                    .iter()
                    .any(|(der, other)| der != leaf && signed_by_it(other))
            }),
        };
        let first = match (first, rest.first()) {
            (Some(first), _) => first,
            (None, None) => return Err(CertificateError::NoCertificate),
            (None, Some((_, other))) => {
                return Err(CertificateError::Mismatch {
                    subject: subject(other),
                });
            }
        };
        let mut chain = vec![rest.remove(first)];
        while let Some((_, last)) = chain.last() {
            let issuer = rest.iter().position(|(_, one)| {
                one.subject() == last.issuer()
                    && last.verify_signature(Some(one.public_key())).is_ok()
            });
            match issuer {
                Some(issuer) => chain.push(rest.remove(issuer)),
                None => break,
            }
        }
        let unrelated = rest.first().map(|(_, one)| subject(one));
        let info = CertificateInfo::of(chain[0].0, &chain[0].1);
        let certificates = chain.into_iter().map(|(der, _)| der.clone()).collect();
        Ok((Self { certificates, info }, unrelated))
    }

    /// Refuses a certificate that is not valid at `now`, or too weak.
    pub fn check(&self, now: SystemTime) -> Result<(), CertificateError> {
        for certificate in &self.certificates {
            let parsed = parse(certificate)?;
            let info = CertificateInfo::of(certificate, &parsed);
            if now >= info.not_after {
                return Err(CertificateError::Expired {
                    subject: info.subject,
                    at: parsed.validity().not_after.to_string(),
                });
            }
            if now < info.not_before {
                return Err(CertificateError::NotYetValid {
                    subject: info.subject,
                    at: parsed.validity().not_before.to_string(),
                });
            }
            if let Some(why) = weakness(&parsed) {
                return Err(CertificateError::Weak {
                    subject: info.subject,
                    why,
                });
            }
        }
        Ok(())
    }

    /// Refuses a certificate that lacks one of these DNS names or IP addresses.
    pub fn check_names<'n>(
        &self,
        names: impl IntoIterator<Item = &'n str>,
    ) -> Result<(), CertificateError> {
        let leaf = webpki::EndEntityCert::try_from(&self.certificates[0]);
        let leaf = leaf.map_err(|error| damaged(&error))?;
        let mut missing = Vec::new();
        for name in names {
            // A wildcard is covered by the same wildcard only.
            let is_covered = match name.starts_with("*.") {
                true => self
                    .info
                    .names
                    .iter()
                    .any(|one| one.eq_ignore_ascii_case(name)),
                false => {
                    let host = ServerName::try_from(name)
                        .map_err(|_| CertificateError::HostName(name.to_owned()))?;
                    leaf.verify_is_valid_for_subject_name(&host).is_ok()
                }
            };
            if !is_covered {
                missing.push(name);
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(CertificateError::Names {
            missing: missing.join(", "),
            names: match self.info.names.is_empty() {
                true => "no names".to_owned(),
                false => self.info.names.join(", "),
            },
        })
    }

    /// The certificates, the service's first.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// What the service's certificate says.
    pub fn info(&self) -> &CertificateInfo {
        &self.info
    }

    /// Whether the first certificate signed itself.
    pub fn is_self_signed(&self) -> bool {
        let parsed = parse(&self.certificates[0]);
        parsed.is_ok_and(|one| one.subject() == one.issuer() && one.verify_signature(None).is_ok())
    }

    /// PEM, the service's certificate first.
    pub fn to_pem(&self) -> String {
        self.certificates
            .iter()
            .map(|one| pem("CERTIFICATE", one))
            .collect()
    }
}

impl fmt::Debug for CertificateChain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateChain")
            .field("certificates", &self.certificates.len())
            .field("info", &self.info)
            .finish()
    }
}

impl CertificateInfo {
    fn of(der: &[u8], parsed: &X509Certificate<'_>) -> Self {
        let names = parsed.subject_alternative_name().ok().flatten();
        let names = names
            .into_iter()
            .flat_map(|names| &names.value.general_names);
        let names = names.filter_map(|name| match name {
            GeneralName::DNSName(name) => Some((*name).to_owned()),
            GeneralName::IPAddress(bytes) => match bytes.len() {
                4 => <[u8; 4]>::try_from(*bytes).ok().map(IpAddr::from),
                _ => <[u8; 16]>::try_from(*bytes).ok().map(IpAddr::from),
            }
            .map(|address| address.to_string()),
            _ => None,
        });
        Self {
            subject: subject(parsed),
            issuer: parsed.issuer().to_string(),
            names: names.collect(),
            not_before: time(parsed.validity().not_before.timestamp()),
            not_after: time(parsed.validity().not_after.timestamp()),
            serial: parsed
                .raw_serial()
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect(),
            fingerprint: sha256(der),
            key_id: sha256(parsed.public_key().raw),
            is_ca: parsed.is_ca(),
            public_key: parsed.public_key().raw.to_vec(),
        }
    }
}

/// PEM with 64 characters in each line.
pub fn pem(label: &str, der: &[u8]) -> String {
    let encoded = BASE64_STANDARD.encode(der);
    // Reserved at once, so that no copy of a private key is left behind by growing.
    let mut pem = String::with_capacity(encoded.len() * 66 / 64 + 2 * label.len() + 40);
    pem.extend(["-----BEGIN ", label, "-----\n"]);
    for line in encoded.as_bytes().chunks(64) {
        pem.extend(line.iter().map(|&byte| char::from(byte)));
        pem.push('\n');
    }
    pem.extend(["-----END ", label, "-----\n"]);
    zeroize::Zeroize::zeroize(&mut encoded.into_bytes());
    pem
}

fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    match X509Certificate::from_der(certificate) {
        Ok(([], parsed)) => Ok(parsed),
        Ok(_) => Err(damaged(&"it has trailing bytes")),
        Err(error) => Err(damaged(&error)),
    }
}

fn damaged(error: &dyn fmt::Display) -> CertificateError {
    CertificateError::Damaged {
        what: "certificate",
        why: error.to_string(),
    }
}

/// The common name, or else the whole name or the first alternative one.
fn subject(parsed: &X509Certificate<'_>) -> String {
    let common = parsed.subject().iter_common_name().next();
    if let Some(name) = common.and_then(|name| name.as_str().ok()) {
        return name.to_owned();
    }
    let whole = parsed.subject().to_string();
    if !whole.is_empty() {
        return whole;
    }
    let names = parsed.subject_alternative_name().ok().flatten();
    let first = names.and_then(|names| names.value.general_names.first());
    first.map_or_else(|| "an unnamed subject".to_owned(), ToString::to_string)
}

fn weakness(parsed: &X509Certificate<'_>) -> Option<String> {
    if let Ok(PublicKey::RSA(key)) = parsed.public_key().parsed()
        && key.key_size() < 2048
    {
        return Some(format!(
            "its RSA key has {} bits instead of 2048",
            key.key_size()
        ));
    }
    // Nobody checks the signature of a root on itself.
    let algorithm = parsed.signature_algorithm.algorithm.to_id_string();
    (parsed.subject() != parsed.issuer() && OUTDATED_SIGNATURES.contains(&&algorithm[..]))
        .then(|| "its signature uses MD5 or SHA-1".to_owned())
}

fn sha256(bytes: &[u8]) -> String {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes);
    digest
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

fn time(seconds: i64) -> SystemTime {
    let distance = Duration::from_secs(seconds.unsigned_abs());
    let time = match seconds {
        0.. => SystemTime::UNIX_EPOCH.checked_add(distance),
        _ => SystemTime::UNIX_EPOCH.checked_sub(distance),
    };
    time.unwrap_or(SystemTime::UNIX_EPOCH)
}

/// RSA with MD5, RSA with SHA-1, ECDSA with SHA-1.
const OUTDATED_SIGNATURES: [&str; 3] = [
    "1.2.840.113549.1.1.4",
    "1.2.840.113549.1.1.5",
    "1.2.840.10045.4.1",
];
