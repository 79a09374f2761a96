//! Data that is encrypted with a certificate, and decrypted with any version of it.
//!
//! ```
//! use holdfast_client::certificates::{
//!     CertificateChain, KeyedCertificate,
//!     envelope::{Decryptor, Encryptor, EnvelopeError},
//! };
//!
//! fn store(current: CertificateChain, iban: &str) -> Result<Vec<u8>, EnvelopeError> {
//!     Encryptor::new(current)?.seal_authenticated(iban.as_bytes())
//! }
//!
//! fn load(versions: Vec<KeyedCertificate>, column: &[u8]) -> Result<String, Box<dyn std::error::Error>> {
//!     let iban = Decryptor::new(versions).open_authenticated(column)?;
//!     Ok(iban.text()?.to_owned())
//! }
//! ```
//!
//! The format is CMS EnvelopedData (RFC 5652): DER that names the certificate, so the right version is
//! found again after renewals. The data is encrypted with AES-256, and the key for it with
//! RSA-OAEP (SHA-256) or ephemeral ECDH on P-256, P-384 or P-521. OpenSSL reads and writes it, too:
//!
//! ```text
//! openssl cms -decrypt -binary -inform DER -in data.p7m -recip certificate.pem -inkey key.pem
//! openssl cms -encrypt -binary -aes-256-gcm -outform DER -in data -out data.p7m certificate.pem
//! ```
//!
//! # Limits
//!
//! * [`seal_authenticated`] writes AuthEnvelopedData (RFC 5083) with AES-256-GCM, which .NET does not read. For such
//!   programs, [`seal_unauthenticated`] writes AES-256-CBC, and [`open_unauthenticated`] reads their data. Anyone who can
//!   change such an envelope can change its data, mostly without an error. Do not tell senders whether their data could be
//!   decrypted: from many such answers they could learn the data of others.
//! * Anyone with the certificate can encrypt data. If it matters who has written an envelope, sign it.
//! * A wrong RSA padding and a wrong padding of the content give the same error.
//! * For .NET (`EnvelopedCms`), use certificates with RSA keys: outside Windows it supports no others. There
//!   it also changes binary data that begins like an ASN.1 OCTET STRING, with the byte 4 and a length, and
//!   returns only the contents of that string. Text is not affected.
//! * An envelope is processed in memory and holds at most 1 GiB.
//! * Reading supports what `openssl cms -encrypt` writes with AES-CBC, AES-GCM or Triple DES, except
//!   AES-192 with elliptic curve keys, and RSA-OAEP with two different hashes or with others than SHA-1, SHA-256, SHA-384
//!   and SHA-512. The error names what is not supported.

mod agreement;
mod algorithm_name;
mod authenticated;
mod content;
mod decryptor;
mod encoding;
mod encryptor;
mod error;
mod key_wrap;
mod open;
mod recipient;
mod recipient_info;
mod seal;
#[cfg(test)]
mod tests;
mod transport;

pub use decryptor::Decryptor;
pub use encryptor::Encryptor;
pub use error::EnvelopeError;
pub(super) use open::{Accepted, open_by};
pub use open::{is_authenticated, open_authenticated, open_unauthenticated, recipients};
pub use recipient::Recipient;
pub use seal::{seal_authenticated, seal_unauthenticated};

/// The most data that an envelope holds, in bytes: 1 GiB.
pub const MAX_PLAINTEXT: usize = 1 << 30;
