//! The text of tokens: what a new node or client needs to find a cluster, to trust it, and to be admitted.
//!
//! A prefix, followed by the unpadded URL-safe base64 of: the length of the cluster id (1 byte), the id, the secret
//! (16 bytes), the pins of cluster CAs (32 bytes each), fields joined by commas, and the CRC-32 (big-endian) of
//! everything before it. The checksum tells a truncated token from an invalid one.
//!
//! | token | prefix | pins | fields |
//! |---|---|---|---|
//! | of a node | `hf1-` | the CA | the endpoints |
//! | of a client | `hfe1-` | the CA, and the next one or the same again | the pattern of names, then the endpoints |

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use zeroize::Zeroizing;

/// The content of a token.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenText<const PINS: usize> {
    /// The id of the cluster.
    pub cluster: String,
    /// The cluster stores only its digest.
    pub secret: Zeroizing<[u8; 16]>,
    /// SHA-256 of the SubjectPublicKeyInfo of each CA.
    pub pins: [[u8; 32]; PINS],
    /// At least one, and none is empty.
    pub fields: Vec<String>,
}

/// The prefix of a node's token.
pub const JOIN: &str = "hf1-";
/// The prefix of a client's token.
pub const ENROLMENT: &str = "hfe1-";
/// Metadata of a refused enrolment: the machine waits for an administrator, and should repeat it with the same key.
pub const WAITING: &str = "holdfast-waiting";
/// Metadata of a refused sign-in: the identity of the account was revoked.
pub const REVOKED: &str = "holdfast-revoked";

impl<const PINS: usize> TokenText<PINS> {
    /// The text with this prefix.
    pub fn encode(&self, prefix: &str) -> Zeroizing<String> {
        let mut bytes = Zeroizing::new(Vec::with_capacity(1024));
        bytes.push(u8::try_from(self.cluster.len()).expect("a cluster id is 32 digits"));
        bytes.extend_from_slice(self.cluster.as_bytes());
        bytes.extend_from_slice(&*self.secret);
        bytes.extend_from_slice(self.pins.as_flattened());
        bytes.extend_from_slice(self.fields.join(",").as_bytes());
        let checksum = crc32fast::hash(&bytes);
        bytes.extend_from_slice(&checksum.to_be_bytes());
        Zeroizing::new(format!("{prefix}{}", URL_SAFE_NO_PAD.encode(&*bytes)))
    }

    /// Reads the text after the prefix. `None`: it is damaged.
    pub fn decode(body: &str) -> Option<Self> {
        let bytes = Zeroizing::new(URL_SAFE_NO_PAD.decode(body).ok()?);
        let (content, checksum) = bytes.split_last_chunk::<4>()?;
        let (&length, rest) = content.split_first()?;
        let (cluster, rest) = rest.split_at_checked(usize::from(length))?;
        let (secret, rest) = rest.split_first_chunk()?;
        let (pins, rest) = rest.split_at_checked(32 * PINS)?;
        let fields: Vec<String> = str::from_utf8(rest)
            .ok()?
            .split(',')
            .map(From::from)
            .collect();
        let is_valid = crc32fast::hash(content).to_be_bytes() == *checksum
            && !cluster.is_empty()
            && !fields.iter().any(String::is_empty);
        is_valid.then_some(Self {
            cluster: str::from_utf8(cluster).ok()?.to_owned(),
            secret: Zeroizing::new(*secret),
            pins: pins.as_chunks().0.try_into().ok()?,
            fields,
        })
    }
}
