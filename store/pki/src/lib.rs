//! Certificates, private keys and the files that contain them: PEM, DER, PKCS#7 and PKCS#12.
//!
//! The server and the SDK read them with the same code, so a file that one accepts works for the other. Services use
//! these types as `holdfast_client::certificates`.
//!
//! Invariants:
//!
//! * A [`CertificateChain`] is in order, the leaf first, and each certificate is signed by the next.
//! * The key of a [`KeyedCertificate`] belongs to its leaf.
//! * No error and no `Debug` output contains a private key.
//!
//! Not here: the keys of the store that hold a certificate (`holdfast-model`), signing (`holdfast-server`), files on
//! disk and the network.

#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod ber;
mod browser;
mod chain;
mod encryption;
mod error;
mod file;
mod key;
mod key_uri;
#[cfg(feature = "keystore")]
pub mod keystore;
mod message;
mod pair;
mod path;
#[cfg(feature = "keystore")]
mod pbmac1;
mod pem;
#[cfg(feature = "keystore")]
mod protected;
mod revocation;
mod signature;
mod verify;

pub use chain::{CertificateChain, CertificateInfo};
pub use encryption::{EncryptionProblem, encryption_problems};
pub use error::CertificateError;
pub use file::CertificateFile;
pub use key::PrivateKey;
pub use key_uri::KeyUri;
pub use message::message_to_der;
pub use pair::KeyedCertificate;
pub use pem::pem;
pub use revocation::{RevocationList, Revoked};
pub use signature::key_identifier;
pub use verify::Usage;
