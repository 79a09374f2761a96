//! Encryption of secrets and backups: the keyring of a cluster, the envelopes of its secrets, the keys of its
//! nodes, and the shares from which the keyring can be recovered. `docs/internals/formats/seal.md` describes the bytes.
//!
//! The key hierarchy, from a node's disk to a secret:
//!
//! ```text
//! protector ─▶ NodeKey ─▶ EpochKey 7 ─▶ EpochKey 6 ─▶ … ─▶ EpochKey 1
//!  (file,       (X-Wing)    │ wrap: the data key of one version of one secret
//!   secrets,                │
//!   passphrase,             ▼
//!   systemd)              data key ─▶ payload: that version, padded
//!
//! m of n shares ─▶ RecoveryKey ─▶ any EpochKey, without any node
//! ```
//!
//! * A *payload* never changes. Its *wrap* is replaced after a rotation ([`envelope::rewrap`], which needs no
//!   plaintext), and deleted when the secret is destroyed. Without a wrap the payload cannot be decrypted.
//! * Ciphertext is bound to its context: lineage, key, version, kind and epoch. It does not open in another.
//! * Every blob starts with its format. A newer format is refused by name.
//! * Types that hold a secret have neither `Clone` nor `Display`, their `Debug` shows nothing, and they are
//!   wiped when dropped. Errors contain no secret bytes. Secrets are compared in constant time.
//!
//! Not here: disk, clock, threads, network, and signatures (nodes sign with their certificates). Randomness is
//! an argument: [`OsRandom`], or a deterministic generator in tests.

#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod envelope;
pub mod epoch;
pub mod keyring;
pub mod node_key;
pub mod recovery;
pub mod rewrap;
pub mod share;
pub mod spelling;
pub mod stream;
pub mod transit;

mod aead;
mod base32;
mod bind;
mod hybrid;
#[cfg(test)]
mod known_answers;
mod padding;
mod plaintext;
mod protector;
mod random;
mod secret;
mod secret_type;

pub use envelope::{Context, Kind, OpenError, PayloadDigest, SealError, Sealed};
pub use epoch::{Check, Epoch, EpochError, EpochKey, EscrowProof, Lineage, Recipient};
pub use hybrid::{KeyPairError, PUBLIC_KEY_LENGTH, PublicKey};
pub use keyring::{EpochRecord, Keyring, KeyringError};
pub use node_key::{NodeKey, NodeKeyError, Protect, Unlock};
#[doc(hidden)]
pub use plaintext::field;
pub use plaintext::{Secret, SecretError, field::SECRET_NEWTYPE};
pub use protector::{PassphraseCost, Protector};
pub use rand_core::CryptoRng;
pub use random::OsRandom;
pub use recovery::{RecoveryError, RecoveryKey, SetId, ShareCollector, Split};
pub use rewrap::RewrapPlan;
pub use secret::{SecretBytes, SymmetricKey};
pub use secret_type::SecretType;
pub use share::{Share, ShareTextError};
pub use stream::{StreamError, StreamOpener, StreamSealer};
