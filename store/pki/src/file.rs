//! Certificates and private keys in files, in any usual format.

use rustls_pki_types::CertificateDer;

use super::{
    CertificateChain, CertificateError, KeyedCertificate, PrivateKey,
    ber::{CONTEXT_0, Element, SEQUENCE},
    pem::{self, Section},
};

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
/// client.certificates().import(&"web".parse()?, &certificate, None, "from the old server").await?;
/// # Ok(()) }
/// ```
#[derive(Debug, Default)]
pub struct CertificateFile {
    /// The certificates, in the order of the file.
    pub certificates: Vec<CertificateDer<'static>>,
    /// The private key, if the file has one.
    pub key: Option<PrivateKey>,
}

impl CertificateFile {
    /// Reads PEM, DER and PKCS#7, and with the feature `keystore` PKCS#12 and encrypted private keys.
    pub fn read(bytes: &[u8], password: Option<&str>) -> Result<Self, CertificateError> {
        if JAVA_KEYSTORES.iter().any(|start| bytes.starts_with(start)) {
            return Err(CertificateError::Unknown);
        }
        let mut found = Found::default();
        let (mut rest, mut is_first) = (bytes, true);
        // Joined files may be partly text and partly binary.
        while !rest.is_empty() {
            let binary = (0..rest.len()).find(|&at| match rest[at..] {
                [SEQUENCE, 0x80..=0xFF, ..] if is_first && at == 0 => true,
                [SEQUENCE, 0x82, _, _, SEQUENCE | 2 | 6, ..] => true,
                _ => false,
            });
            let (text, binary) = rest.split_at(binary.unwrap_or(rest.len()));
            found.add_text(text, password)?;
            (rest, is_first) = (found.add(binary, password)?, false);
        }
        let Found {
            certificates,
            mut keys,
        } = found;
        keys.sort_by(|one, other| one.public_key().cmp(other.public_key()));
        keys.dedup_by(|one, other| one.public_key() == other.public_key());
        match keys.len() {
            0 if certificates.is_empty() => Err(nothing_in(&pem::ascii(bytes))),
            0 | 1 => Ok(Self {
                certificates,
                key: keys.pop(),
            }),
            several => Err(CertificateError::SeveralKeys(several)),
        }
    }

    /// Returns the file's certificate with its private key and its chain.
    pub fn into_certificate(self) -> Result<KeyedCertificate, CertificateError> {
        if self.certificates.is_empty() {
            return Err(CertificateError::NoCertificate);
        }
        let key = self.key.ok_or(CertificateError::NoKey)?;
        let chain = CertificateChain::new(self.certificates, Some(key.public_key()))?;
        KeyedCertificate::new(chain, key)
    }

    /// Returns the file's private key alone.
    pub fn into_key(self) -> Result<PrivateKey, CertificateError> {
        self.key.ok_or(CertificateError::NoKey)
    }
}

/// The content of the parts of a file.
#[derive(Default)]
pub(crate) struct Found {
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    pub(crate) keys: Vec<PrivateKey>,
}

impl Found {
    fn add_text(&mut self, bytes: &[u8], password: Option<&str>) -> Result<(), CertificateError> {
        let text = pem::ascii(bytes);
        let sections = pem::sections(&text)?;
        if sections.is_empty() {
            // Windows also writes base64 without the lines around it, and short keys in DER look like text.
            let decoded = pem::base64(&text);
            self.add(decoded.as_ref().map_or(bytes, |decoded| decoded), password)?;
        }
        sections
            .iter()
            .try_for_each(|section| self.add_section(section, password))
    }

    fn add_section(
        &mut self,
        section: &Section<'_>,
        password: Option<&str>,
    ) -> Result<(), CertificateError> {
        if section.body.contains("Proc-Type:") {
            return Err(CertificateError::Password(
                "the private key is encrypted in OpenSSL's outdated format (\"Proc-Type: 4,ENCRYPTED\"), which is not \
                 supported with any password; ask whoever gave you the key for a .pfx file with the certificate and \
                 the key, or convert the key on your own computer with `openssl pkcs8 -topk8 -in FILE -out new.key`",
            ));
        }
        match section.label {
            // AD CS gives this label to PKCS#7, too. OpenSSL appends its settings to a trusted certificate.
            "CERTIFICATE"
            | "X509 CERTIFICATE"
            | "TRUSTED CERTIFICATE"
            | "PKCS7"
            | "PKCS #7 SIGNED DATA"
            | "CMS" => {
                let der = section.decode()?;
                let first = Element::first(&der).map_or(&der[..], |(first, _)| first.raw);
                match signed_data(first) {
                    Some(certificates) => self.certificates.extend(certificates),
                    None => self.certificates.push(first.to_vec().into()),
                }
            }
            "ENCRYPTED PRIVATE KEY" | "PKCS12" => {
                self.add(&section.decode()?, password)?;
            }
            label if label.ends_with("PRIVATE KEY") => {
                self.keys.push(PrivateKey::from_der(&section.decode()?)?)
            }
            _ => {}
        }
        Ok(())
    }

    /// Adds the binary values that follow each other in `bytes`, and returns the rest.
    fn add<'a>(
        &mut self,
        mut bytes: &'a [u8],
        password: Option<&str>,
    ) -> Result<&'a [u8], CertificateError> {
        while bytes.first() == Some(&SEQUENCE) {
            let Some((element, rest)) = Element::first(bytes) else {
                return match bytes {
                    [_, 0x80..=0xFF, ..] => Err(CertificateError::Damaged {
                        what: "file",
                        why: "it is incomplete, or was copied as text; copy it again".to_owned(),
                    }),
                    _ => Ok(bytes),
                };
            };
            bytes = rest;
            self.add_element(element, password)?;
        }
        Ok(bytes)
    }

    #[cfg_attr(not(feature = "keystore"), allow(unused_variables))]
    fn add_element(
        &mut self,
        element: Element<'_>,
        password: Option<&str>,
    ) -> Result<(), CertificateError> {
        #[cfg(feature = "keystore")]
        if let Some(read) = super::protected::read(element, password) {
            let found = read?;
            self.certificates.extend(found.certificates);
            self.keys.extend(found.keys);
            return Ok(());
        }
        if x509_parser::parse_x509_certificate(element.raw).is_ok() {
            self.certificates.push(element.raw.to_vec().into());
        } else if let Some(certificates) = signed_data(element.raw) {
            self.certificates.extend(certificates);
        } else if matches!(element.content, [2, 1, 0 | 1, ..]) {
            // Every format of private keys begins with its version.
            self.keys.push(PrivateKey::from_der(element.raw)?);
        }
        Ok(())
    }
}

/// The certificates in PKCS#7 (RFC 5652, 5.1), byte for byte. `None` for other values.
fn signed_data(bytes: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    let [kind, content] = Element::first(bytes)?.0.children()?[..] else {
        return None;
    };
    (kind.content == SIGNED_DATA).then_some(())?;
    let fields = content.children()?.first()?.children()?;
    let certificates = fields
        .iter()
        .find(|field| field.tag == CONTEXT_0)?
        .children()?;
    let certificates = certificates.iter().filter(|one| one.tag == SEQUENCE);
    Some(certificates.map(|one| one.raw.to_vec().into()).collect())
}

fn nothing_in(text: &str) -> CertificateError {
    if text.contains("CERTIFICATE REQUEST-----") {
        CertificateError::IsRequest
    } else {
        CertificateError::Unknown
    }
}

/// JKS and JCEKS, whose certificates would be found without their keys.
const JAVA_KEYSTORES: [[u8; 4]; 2] = [[0xFE, 0xED, 0xFE, 0xED], [0xCE; 4]];
/// 1.2.840.113549.1.7.2
const SIGNED_DATA: &[u8] = &[0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 7, 2];
