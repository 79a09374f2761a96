//! Versions of named keys and encryption certificates that data may need and the cluster lacks: it has lost them, as in a
//! restore, or a client has encrypted with them after their retirement.
//!
//! | key of the record | the version |
//! |---|---|
//! | `holdfast/transit/NAME/lost/NUMBER-DIGEST` | of a named key. The digest tells two versions with one number apart |
//! | `certificates/NAME/lost/SHA-256` | of a certificate |
//!
//! A node writes the record when a client offers the version. An administrator then asks for the version or discards it.
//! The record stays, because a holder that is switched off needs that decision later.

use std::fmt;

use holdfast_proto::{Key, KeyRange, Value};
use serde::{Deserialize, Serialize};

use crate::{
    certificate::{CertificateName, CertificatePart},
    format,
    transit::{self, TransitName},
};

/// Identifies a version by its content, whichever history has written it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyId {
    /// A named key, the number of the version, and the digest of its secret.
    Named(TransitName, u32, String),
    /// A certificate, and the fingerprint of the version.
    Certificate(CertificateName, String),
}

/// The record of a lost version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LostKey {
    /// What was decided.
    pub state: LossState,
    /// The first identity that has offered the version, or else one that has used it.
    pub holder: String,
    /// Whether only clients have reported it that cannot return it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_secret: bool,
    /// Whether it is a version of a derived named key.
    pub derived: bool,
    /// Whether it was retired, and not lost with a part of the history.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retired: bool,
    /// The numbers or fingerprints of the older versions that must not go on encrypting.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub supersedes: Vec<String>,
}

/// What was decided about a lost version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LossState {
    /// No decision was made yet.
    Lost,
    /// The next holder that offers it returns it.
    Wanted,
    /// The cluster got it back. If it is absent now, it was retired since.
    Returned,
    /// Holders delete it.
    Discarded,
}

impl KeyId {
    /// The version that a key is the record of.
    pub fn of_record(key: &Key) -> Option<Self> {
        let is_digest = |text: &str| {
            text.len() <= MAX_DIGEST_BYTES
                && !text.is_empty()
                && text.bytes().all(|byte| byte.is_ascii_hexdigit())
        };
        let (owner, id) = key.as_str()?.rsplit_once("/lost/")?;
        if let Some(name) = owner.strip_prefix(CertificateName::PREFIX) {
            return is_digest(id).then_some(Self::Certificate(name.parse().ok()?, id.to_owned()));
        }
        let name = owner.strip_prefix(transit::FOLDER)?.parse().ok()?;
        let (number, digest) = id.split_once('-')?;
        let number = transit::parse_version(number)?;
        is_digest(digest).then(|| Self::Named(name, number, digest.to_owned()))
    }

    /// The key of its record.
    pub fn record(&self) -> Key {
        let id = match self {
            Self::Named(_, number, digest) => format!("{number}-{digest}"),
            Self::Certificate(_, fingerprint) => fingerprint.clone(),
        };
        Key::new(format!("{}lost/{id}", self.prefix())).expect("names and digests are short")
    }

    /// The secret that has the version after its return.
    pub fn place(&self) -> Key {
        match self {
            Self::Named(name, number, _) => name.version_key(*number),
            Self::Certificate(name, fingerprint) => {
                name.previous(fingerprint, CertificatePart::Key)
            }
        }
    }

    /// The beginning of the keys of its named key or certificate.
    pub fn prefix(&self) -> String {
        match self {
            Self::Named(name, ..) => name.prefix(),
            Self::Certificate(name, _) => name.prefix(),
        }
    }

    /// The range of all keys that begin with [`Self::prefix`].
    pub fn range(&self) -> KeyRange {
        KeyRange::prefix(self.prefix())
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(name, number, _) => write!(f, "version {number} of the key {name}"),
            Self::Certificate(name, fingerprint) => {
                write!(f, "version {fingerprint} of the certificate {name}")
            }
        }
    }
}

impl LostKey {
    /// `None` if the value is no such record.
    pub fn read(value: &Value) -> Option<Self> {
        format::read(value.as_str()?).ok()
    }

    /// Whether only clients have the version.
    pub fn is_open(&self) -> bool {
        matches!(self.state, LossState::Lost | LossState::Wanted)
    }

    /// The value of the record with another state.
    pub fn in_state(self, state: LossState) -> Value {
        Value::Json(format::write(&Self { state, ..self }))
    }
}

const MAX_DIGEST_BYTES: usize = 64;
