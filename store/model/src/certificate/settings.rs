//! What a certificate is for, and how it is renewed.

use std::str::FromStr;

use holdfast_pki::CertificateError;
use serde::{Deserialize, Serialize};

use crate::format;

/// The settings of a certificate. Stored as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CertificateSettings {
    /// What the certificate is for.
    pub purpose: CertificatePurpose,
    /// Where the certificate comes from.
    pub source: CertificateSource,
    /// The DNS names and IP addresses for the next certificate. Empty if the certificate was imported.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// How long the next certificate is valid, in seconds; 0 unless the cluster issues it.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub valid_seconds: u64,
    /// The algorithm of the next private key.
    #[serde(default)]
    pub algorithm: KeyAlgorithm,
    /// The command on the nodes that obtains the certificate from another CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The subject and the usages of the next certificate.
    #[serde(flatten)]
    pub profile: CertificateProfile,
}

fn is_zero(seconds: &u64) -> bool {
    *seconds == 0
}

/// What a certificate is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum CertificatePurpose {
    /// The certificate secures TLS connections, of servers and clients.
    #[default]
    Tls,
    /// The certificate encrypts data. Older versions stay available for decryption.
    Encryption,
    /// The certificate is for signatures.
    Signing,
    /// The certificate belongs to a CA that signs other certificates.
    Ca,
}

/// Where a certificate comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum CertificateSource {
    /// The certificate was imported with its private key.
    Import,
    /// The cluster's service CA issues and renews the certificate.
    Issue,
    /// Another CA has signed the certificate for a request of the cluster.
    Request,
}

/// The algorithm of a private key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KeyAlgorithm {
    /// ECDSA with the curve P-256.
    #[default]
    #[serde(rename = "p256")]
    EcdsaP256,
    /// ECDSA with the curve P-384.
    #[serde(rename = "p384")]
    EcdsaP384,
    /// RSA with 3072 bits, for old clients and for the encryption of data.
    #[serde(rename = "rsa3072")]
    Rsa3072,
    /// RSA with 2048 bits, which many corporate CAs expect.
    #[serde(rename = "rsa2048")]
    Rsa2048,
    /// RSA with 4096 bits.
    #[serde(rename = "rsa4096")]
    Rsa4096,
}

impl CertificateSettings {
    /// Creates the settings of a certificate without names or options.
    pub fn new(purpose: CertificatePurpose, source: CertificateSource) -> Self {
        Self {
            purpose,
            source,
            names: Vec::new(),
            valid_seconds: 0,
            algorithm: KeyAlgorithm::default(),
            issuer: None,
            profile: CertificateProfile::default(),
        }
    }

    /// Parses settings from the JSON that [`to_json`](Self::to_json) returns.
    pub fn from_json(json: &str) -> Result<Self, CertificateError> {
        format::read(json).map_err(|error| CertificateError::Settings(error.to_string()))
    }

    /// Whether the cluster obtains the next version by itself, from the service CA or from an issuer's command.
    pub fn renews_automatically(&self) -> bool {
        self.source == CertificateSource::Issue || self.issuer.is_some()
    }

    /// Returns the settings as JSON, as the cluster stores them.
    pub fn to_json(&self) -> String {
        format::write(self)
    }
}

/// The subject and the usages of a certificate, which a CA may expect besides names. They are stored with the settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CertificateProfile {
    /// The subject, as `OU=IT, O=Example Corp, C=DE` or `/C=DE/O=Example Corp/OU=IT`. Without a `CN`, the first DNS name
    /// is added as one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub subject: String,
    /// The extended key usages: `server`, `client`, `document-encryption`, `email`, `code-signing`, or an object
    /// identifier. Empty: for TLS `server` and `client`, otherwise none. An encryption certificate that is issued for the
    /// first time gets `document-encryption` and `email`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub usages: Vec<String>,
}

macro_rules! text {
    ($type:ty, $what:literal, $($value:path => $text:literal),+) => {
        impl $type {
            /// Returns the word for this value in settings and commands.
            pub fn as_str(self) -> &'static str {
                match self { $($value => $text),+ }
            }
        }

        impl FromStr for $type {
            type Err = CertificateError;

            fn from_str(text: &str) -> Result<Self, CertificateError> {
                match text {
                    $($text => Ok($value),)+
                    _ => Err(CertificateError::Settings(format!(
                        "{text:?} is not {}; use one of: {}", $what, [$($text),+].join(", ")
                    ))),
                }
            }
        }
    };
}

text!(CertificatePurpose, "a purpose", Self::Tls => "tls", Self::Encryption => "encryption", Self::Signing => "signing", Self::Ca => "ca");
text!(CertificateSource, "a source", Self::Import => "import", Self::Issue => "issue", Self::Request => "request");
text!(KeyAlgorithm, "a key algorithm", Self::EcdsaP256 => "p256", Self::EcdsaP384 => "p384", Self::Rsa2048 => "rsa2048", Self::Rsa3072 => "rsa3072", Self::Rsa4096 => "rsa4096");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_settings_are_written_back_byte_for_byte() {
        for json in [
            r#"{"purpose":"ca","source":"import","algorithm":"p256","format":1}"#,
            r#"{"purpose":"tls","source":"request","names":["a"],"valid_seconds":60,"algorithm":"rsa2048","issuer":"acme","subject":"O=Shop","usages":["server"],"format":1}"#,
        ] {
            assert_eq!(
                CertificateSettings::from_json(json).unwrap().to_json(),
                json
            );
        }
    }
}
