//! A certificate with the certificates that signed it.

use std::{
    fmt,
    net::IpAddr,
    time::{Duration, SystemTime},
};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use rustls_pki_types::{CertificateDer, ServerName, pem::PemObject as _};
use x509_parser::{
    prelude::{FromDer as _, GeneralName, X509Certificate},
    public_key::PublicKey,
};

use super::{CertificateError, key, path, pem::pem, signature::has_signed};

/// A certificate with the certificates that lead to its root: the service's first, then each issuer.
#[derive(Clone, PartialEq, Eq)]
pub struct CertificateChain {
    certificates: Vec<CertificateDer<'static>>,
    info: CertificateInfo,
}

/// The details of a certificate, such as its names and its validity.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateInfo {
    /// The subject for whom the certificate was issued.
    pub subject: String,
    /// The issuer that signed the certificate.
    pub issuer: String,
    /// The DNS names and IP addresses of the certificate.
    pub names: Vec<String>,
    /// The start of the certificate's validity.
    pub not_before: SystemTime,
    /// The end of the certificate's validity.
    pub not_after: SystemTime,
    /// The serial number of the certificate, hexadecimal.
    pub serial: String,
    /// SHA-256 of the certificate, hexadecimal.
    pub fingerprint: String,
    /// SHA-1 of the certificate, hexadecimal. Windows finds certificates by it.
    pub thumbprint: String,
    /// The id of the key pair: SHA-256 of the public key (SubjectPublicKeyInfo), hexadecimal.
    pub key_id: String,
    /// Whether the certificate belongs to a CA.
    pub is_ca: bool,
    /// The public key of the certificate, as SubjectPublicKeyInfo in DER.
    pub public_key: Vec<u8>,
}

impl CertificateChain {
    /// Reads a chain from certificates in PEM, in any order. Ignores everything else in the text.
    pub fn from_pem(pem: &[u8]) -> Result<Self, CertificateError> {
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        let certificates = certificates.map_err(|error| damaged(&error))?;
        Self::new(certificates, None)
    }

    /// Reads the first certificate in PEM, with those that signed it. Other certificates are ignored, because a list of trusted
    /// CAs can contain several.
    pub fn first_in(pem: &[u8]) -> Result<Self, CertificateError> {
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        let certificates = certificates.map_err(|error| damaged(&error))?;
        let first = certificates
            .first()
            .ok_or(CertificateError::NoCertificate)?;
        let public_key = parse(first)?.public_key().raw.to_vec();
        Self::with_rest(certificates, Some(&public_key)).map(|(chain, _)| chain)
    }

    /// Creates a chain by putting certificates into order. The first will be the one for `public_key` (SubjectPublicKeyInfo,
    /// DER), or the one that signed no other.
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
        let mut distinct: Vec<&CertificateDer<'static>> = Vec::new();
        for certificate in &certificates {
            if !distinct.contains(&certificate) {
                distinct.push(certificate);
            }
        }
        let all: Vec<_> = distinct
            .iter()
            .map(|one| parse(one))
            .collect::<Result<_, _>>()?;
        let other = all.first().ok_or(CertificateError::NoCertificate)?;
        let first = match public_key {
            Some(key) => all.iter().position(|one| one.public_key().raw == key),
            None => path::leaf(&all).or(Some(0)),
        };
        let first = first.ok_or_else(|| CertificateError::Mismatch {
            subject: subject(path::leaf(&all).map_or(other, |leaf| &all[leaf])),
        })?;
        let path = path::from(first, &all);
        let chain = Self {
            certificates: path
                .chain
                .iter()
                .map(|&one| distinct[one].clone())
                .collect(),
            info: CertificateInfo::of(distinct[first], &all[first]),
        };
        Ok((chain, path.unrelated.map(|one| subject(&all[one]))))
    }

    /// Returns this chain, continued with those of `others` that have signed it.
    pub fn continued(&self, others: &[CertificateDer<'static>]) -> Self {
        let all = [&self.certificates, others].concat();
        Self::with_rest(all, Some(&self.info.public_key))
            .map_or_else(|_| self.clone(), |(chain, _)| chain)
    }

    /// Removes expired certificates from its end, unless no CA would be left. Returns their subjects. Bundles keep the old
    /// root that once signed a CA, although clients trust that CA itself by now.
    #[doc(hidden)]
    pub fn drop_expired_roots(&mut self, now: SystemTime) -> Vec<String> {
        let mut infos: Vec<_> = self.infos().collect();
        let Some(last @ 1..) = infos.iter().rposition(|info| now < info.not_after) else {
            return Vec::new();
        };
        self.certificates.truncate(last + 1);
        infos.drain(last + 1..).map(|info| info.subject).collect()
    }

    /// Returns the details of each certificate in the chain, the service's first.
    pub fn infos(&self) -> impl Iterator<Item = CertificateInfo> {
        let all = self.certificates.iter();
        all.filter_map(|one| Some(CertificateInfo::of(one, &parse(one).ok()?)))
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

    /// Refuses a certificate whose kind of key the SDK cannot sign with. For the server, if it does not get the private key.
    #[doc(hidden)]
    pub fn check_key_type(&self) -> Result<(), CertificateError> {
        if key::is_supported(parse(&self.certificates[0])?.public_key()) {
            Ok(())
        } else {
            Err(CertificateError::UnknownKey)
        }
    }

    /// Refuses a certificate that lacks one of these DNS names or IP addresses.
    pub fn check_names<'n>(
        &self,
        names: impl IntoIterator<Item = &'n str>,
    ) -> Result<(), CertificateError> {
        let mut missing = Vec::new();
        for name in names {
            // A wildcard is covered by the same wildcard only.
            let wildcard = match ServerName::try_from(name) {
                Ok(ServerName::DnsName(_)) => name
                    .split_once('.')
                    .map(|(_, parent)| format!("*.{parent}")),
                Ok(_) => None,
                Err(_) if name.starts_with("*.") => None,
                Err(_) => return Err(CertificateError::HostName(name.to_owned())),
            };
            let plain = name
                .parse::<IpAddr>()
                .map_or_else(|_| name.to_owned(), |address| address.to_string());
            let mut covering = [plain].into_iter().chain(wildcard);
            if !covering.any(|one| {
                self.info
                    .names
                    .iter()
                    .any(|own| own.eq_ignore_ascii_case(&one))
            }) {
                missing.push(name);
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(CertificateError::Names {
            missing: missing.join(", "),
            names: if self.info.names.is_empty() {
                "no names".to_owned()
            } else {
                self.info.names.join(", ")
            },
        })
    }

    /// Returns the certificates of the chain, the service's first.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Returns the details of the service's certificate, which is the first of the chain.
    pub fn info(&self) -> &CertificateInfo {
        &self.info
    }

    /// Whether this CA has signed the first certificate.
    pub fn is_issued_by(&self, ca: &CertificateDer<'_>) -> bool {
        matches!((parse(ca), parse(&self.certificates[0])), (Ok(ca), Ok(leaf)) if has_signed(&ca, &leaf))
    }

    /// Whether the first certificate signed itself.
    pub fn is_self_signed(&self) -> bool {
        let parsed = parse(&self.certificates[0]);
        parsed.is_ok_and(|one| path::is_root(&one))
    }

    /// Returns the chain as PEM, the service's certificate first.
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
        Self {
            subject: subject(parsed),
            issuer: parsed.issuer().to_string(),
            names: host_names(parsed),
            not_before: time(parsed.validity().not_before.timestamp()),
            not_after: time(parsed.validity().not_after.timestamp()),
            serial: hex::encode(parsed.raw_serial()),
            fingerprint: sha256(der),
            thumbprint: hex::encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, der)),
            key_id: sha256(parsed.public_key().raw),
            is_ca: parsed.is_ca(),
            public_key: parsed.public_key().raw.to_vec(),
        }
    }
}

pub(crate) fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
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
pub(crate) fn subject(parsed: &X509Certificate<'_>) -> String {
    let common = parsed.subject().iter_common_name().next();
    if let Some(name) = common.and_then(|name| name.as_str().ok()) {
        return name.to_owned();
    }
    let whole = parsed.subject().to_string();
    if !whole.is_empty() {
        return whole;
    }
    if let Some(first) = host_names(parsed).into_iter().next() {
        return first;
    }
    let names = parsed.subject_alternative_name().ok().flatten();
    let first = names.and_then(|names| names.value.general_names.first());
    first.map_or_else(|| "an unnamed subject".to_owned(), ToString::to_string)
}

/// The DNS names and IP addresses among the alternative names.
fn host_names(parsed: &X509Certificate<'_>) -> Vec<String> {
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
    names.collect()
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
    hex::encode(digest(&SHA256, bytes))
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
