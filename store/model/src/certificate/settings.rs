//! What a certificate is for, and how it is renewed.

use std::str::FromStr;

use holdfast_pki::CertificateError;
use serde::{Deserialize, Serialize};

use crate::format;

/// The settings of a certificate. Stored as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateSettings {
    /// What it is for.
    pub purpose: CertificatePurpose,
    /// Where it comes from.
    pub source: CertificateSource,
    /// The DNS names and IP addresses for the next certificate. Empty for imported ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// Validity of the next certificate, seconds. 0 unless the cluster issues it.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub valid_seconds: u64,
    /// The algorithm of the next private key.
    #[serde(default)]
    pub algorithm: KeyAlgorithm,
    /// The command on the nodes that obtains the certificate from another CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
}

fn is_zero(seconds: &u64) -> bool {
    *seconds == 0
}

/// What a certificate is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum CertificatePurpose {
    /// Connections, of servers and clients.
    #[default]
    Tls,
    /// Encryption of data. Older versions stay available for decryption.
    Encryption,
    /// Signatures.
    Signing,
    /// A CA that signs other certificates.
    Ca,
}

/// Where a certificate comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum CertificateSource {
    /// Imported with its private key.
    Import,
    /// Issued and renewed by the cluster's service CA.
    Issue,
    /// Signed by another CA for a request of the cluster.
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
}

impl CertificateSettings {
    /// From the JSON that [`to_json`](Self::to_json) returns.
    pub fn from_json(json: &str) -> Result<Self, CertificateError> {
        format::read(json).map_err(|error| CertificateError::Settings(error.to_string()))
    }

    /// As JSON.
    pub fn to_json(&self) -> String {
        format::write(self)
    }
}

macro_rules! text {
    ($type:ty, $what:literal, $($value:path => $text:literal),+) => {
        impl $type {
            /// The name in settings and commands.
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
text!(KeyAlgorithm, "a key algorithm", Self::EcdsaP256 => "p256", Self::EcdsaP384 => "p384", Self::Rsa3072 => "rsa3072");
