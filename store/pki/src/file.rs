//! Certificates and private keys in files, in any usual format.

use rustls_pki_types::{
    CertificateDer,
    pem::{self, SectionKind},
};
use zeroize::Zeroizing;

use super::{CertificateChain, CertificateError, KeyedCertificate, PrivateKey};

/// The certificates and the private key in a file.
///
/// ```no_run
/// use std::time::SystemTime;
///
/// use holdfast_client::{Client, certificates::CertificateFile};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let file = CertificateFile::read(&std::fs::read("shop.pfx")?, Some("password"))?;
/// let certificate = file.into_certificate()?;
/// certificate.chain().check(SystemTime::now())?;
/// client.certificates().import(&"shop/web".parse()?, &certificate, None, "from the old server").await?;
/// # Ok(()) }
/// ```
#[derive(Debug, Default)]
pub struct CertificateFile {
    /// In the order of the file.
    pub certificates: Vec<CertificateDer<'static>>,
    /// The private key, if there is one.
    pub key: Option<PrivateKey>,
}

impl CertificateFile {
    /// Reads PEM or DER, and with the feature `keystore` PKCS#12 and encrypted private keys.
    pub fn read(bytes: &[u8], password: Option<&str>) -> Result<Self, CertificateError> {
        if let Some(text) = as_ascii(bytes)
            && text.windows(BEGIN.len()).any(|part| part == BEGIN)
        {
            return Self::read_pem(&text, password);
        }
        if x509_parser::parse_x509_certificate(bytes).is_ok_and(|(rest, _)| rest.is_empty()) {
            return Ok(Self {
                certificates: vec![CertificateDer::from(bytes.to_vec())],
                key: None,
            });
        }
        #[cfg(feature = "keystore")]
        if let Some(read) = super::keystore::read(bytes, password) {
            return read;
        }
        match PrivateKey::from_der(bytes) {
            Ok(key) => Ok(Self {
                certificates: Vec::new(),
                key: Some(key),
            }),
            Err(_) => Err(CertificateError::Unknown),
        }
    }

    fn read_pem(text: &[u8], password: Option<&str>) -> Result<Self, CertificateError> {
        let mut file = Self::default();
        let mut keys = Vec::new();
        for section in pem::SliceIter::new(text) {
            let (kind, der) = section.map_err(|error| CertificateError::Damaged {
                what: "PEM text",
                // Some of its errors quote the text.
                why: match error {
                    pem::Error::MissingSectionEnd { .. } => "a section has no end".to_owned(),
                    pem::Error::Base64Decode(_) => "a section is not valid base64".to_owned(),
                    _ => "a section is not valid".to_owned(),
                },
            })?;
            match kind {
                SectionKind::Certificate => file.certificates.push(CertificateDer::from(der)),
                SectionKind::PrivateKey
                | SectionKind::RsaPrivateKey
                | SectionKind::EcPrivateKey => {
                    keys.push(Zeroizing::new(der));
                }
                _ => {}
            }
        }
        #[cfg(feature = "keystore")]
        keys.extend(super::keystore::encrypted_keys(text, password)?);
        #[cfg(not(feature = "keystore"))]
        let _ = password;
        keys.dedup();
        file.key = match &keys[..] {
            [] => None,
            [key] => Some(PrivateKey::from_der(key)?),
            _ => return Err(CertificateError::SeveralKeys(keys.len())),
        };
        if file.key.is_none() && file.certificates.is_empty() {
            return Err(CertificateError::Unknown);
        }
        Ok(file)
    }

    /// The certificate with its key and chain.
    pub fn into_certificate(self) -> Result<KeyedCertificate, CertificateError> {
        if self.certificates.is_empty() {
            return Err(CertificateError::NoCertificate);
        }
        let key = self.key.ok_or(CertificateError::NoKey)?;
        let chain = CertificateChain::new(self.certificates, Some(key.public_key()))?;
        KeyedCertificate::new(chain, key)
    }

    /// The private key alone.
    pub fn into_key(self) -> Result<PrivateKey, CertificateError> {
        self.key.ok_or(CertificateError::NoKey)
    }
}

/// Text files as ASCII: some programs save PEM as UTF-16.
fn as_ascii(bytes: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let decode = |units: &[u8], of: fn([u8; 2]) -> u16| {
        let units = units.chunks_exact(2).map(|unit| of([unit[0], unit[1]]));
        // Other characters can only be comments.
        units
            .map(|unit| u8::try_from(unit).unwrap_or(b'?'))
            .collect()
    };
    Some(Zeroizing::new(match bytes {
        [0xFF, 0xFE, rest @ ..] => decode(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => decode(rest, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] => rest.to_vec(),
        // DER begins with a sequence, which text hardly does: `0` and a length.
        [0x30, length, ..] if *length >= 0x80 => return None,
        _ => bytes.to_vec(),
    }))
}

const BEGIN: &[u8] = b"-----BEGIN ";
