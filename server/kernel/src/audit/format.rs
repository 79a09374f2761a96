//! Encodes and decodes segments: a header, then records in a hash chain. `docs/internals/formats/audit.md`
//! describes the format.

use holdfast_proto::{NodeId, v1::AuditRecord};
use prost::Message as _;

/// The hash of a chain up to one of its records.
pub(crate) type Hash = [u8; 32];

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// The node that owns the log.
    pub(crate) node: NodeId,
    /// The sequence number of its first record.
    pub(crate) first: u64,
    /// The first record of the log when this segment was created. Older ones may be deleted.
    pub(crate) oldest: u64,
    /// The hash of the chain before it; zeros for the first segment.
    pub(crate) previous: Hash,
}

/// Why a header is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeaderError {
    /// The data is shorter than a header.
    Short,
    /// The version is newer than this program.
    Newer(u32),
    /// The checksum does not match.
    Damaged,
}

impl Header {
    /// Returns the encoded header and the hash that the first record continues.
    pub(crate) fn encode(&self) -> ([u8; HEADER_BYTES], Hash) {
        let mut bytes = [0; HEADER_BYTES];
        let fields: [&[u8]; 6] = [
            &MAGIC,
            &VERSION.to_le_bytes(),
            &self.node.0.to_le_bytes(),
            &self.first.to_le_bytes(),
            &self.oldest.to_le_bytes(),
            &self.previous,
        ];
        let mut end = 0;
        for field in fields {
            bytes[end..end + field.len()].copy_from_slice(field);
            end += field.len();
        }
        let check = blake3::derive_key(SEGMENT_CONTEXT, &bytes[..end]);
        bytes[end..].copy_from_slice(&check);
        (bytes, check)
    }

    /// Decodes a header. Also returns the hash that the first record continues.
    pub(crate) fn decode(bytes: &[u8]) -> Result<(Self, Hash), HeaderError> {
        if bytes.len() >= MAGIC.len() && bytes[..MAGIC.len()] != MAGIC {
            return Err(HeaderError::Damaged);
        }
        if let Some(version) = number_at::<4>(bytes, 8).map(u32::from_le_bytes) {
            match version {
                VERSION => {}
                newer if newer > VERSION => return Err(HeaderError::Newer(newer)),
                _ => return Err(HeaderError::Damaged),
            }
        }
        let header = bytes.get(..HEADER_BYTES).ok_or(HeaderError::Short)?;
        let number = |at| number_at::<8>(header, at).map_or(0, u64::from_le_bytes);
        let check = number_at::<32>(header, HEADER_BYTES - 32).unwrap_or_default();
        if blake3::derive_key(SEGMENT_CONTEXT, &header[..HEADER_BYTES - 32]) != check {
            return Err(HeaderError::Damaged);
        }
        let header = Self {
            node: NodeId(number(12)),
            first: number(20),
            oldest: number(28),
            previous: number_at::<32>(header, 36).unwrap_or_default(),
        };
        Ok((header, check))
    }
}

/// Appends a record to `out` and returns the hash of the chain after it.
pub(crate) fn encode_record(record: &AuditRecord, previous: &Hash, out: &mut Vec<u8>) -> Hash {
    let body = record.encode_to_vec();
    let length = (body.len() as u32).to_le_bytes();
    let hash = record_hash(previous, &body);
    out.extend_from_slice(&length);
    out.extend(length.map(|byte| !byte));
    out.extend_from_slice(&body);
    out.extend_from_slice(&hash);
    hash
}

/// Computes the hash of the chain after a record.
pub(crate) fn record_hash(previous: &Hash, body: &[u8]) -> Hash {
    let mut hasher = blake3::Hasher::new_derive_key(RECORD_CONTEXT);
    hasher
        .update(previous)
        .update(&(body.len() as u32).to_le_bytes())
        .update(body);
    *hasher.finalize().as_bytes()
}

/// What data starts with.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame<'a> {
    /// No data.
    End,
    /// A complete record. Its content is not verified.
    Record {
        body: &'a [u8],
        hash: Hash,
        /// The length of the whole record in bytes.
        bytes: usize,
    },
    /// The start of a record whose write was interrupted.
    Torn,
    /// Not a record. The start of the next one is unknown.
    Invalid,
}

/// Reads the start of `bytes`.
pub(crate) fn frame(bytes: &[u8]) -> Frame<'_> {
    if bytes.is_empty() {
        return Frame::End;
    }
    let Some(length) = number_at::<4>(bytes, 0) else {
        return Frame::Torn;
    };
    let Some(inverse) = number_at::<4>(bytes, 4) else {
        return Frame::Torn;
    };
    let body_bytes = u32::from_le_bytes(length) as usize;
    if length.map(|byte| !byte) != inverse || body_bytes > RECORD_BYTES {
        // After a crash a file can be longer than its written content.
        return if bytes.iter().all(|byte| *byte == 0) {
            Frame::Torn
        } else {
            Frame::Invalid
        };
    }
    let end = FRAME_BYTES + body_bytes;
    match (bytes.get(FRAME_BYTES..end), number_at::<32>(bytes, end)) {
        (Some(body), Some(hash)) => Frame::Record {
            body,
            hash,
            bytes: end + 32,
        },
        _ => Frame::Torn,
    }
}

fn number_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at + N)?.try_into().ok()
}

/// The length of a header in bytes.
pub(crate) const HEADER_BYTES: usize = 100;
/// The maximum length of a record's body in bytes.
pub(crate) const RECORD_BYTES: usize = 64 * 1024;
/// A body's length, and its complement.
const FRAME_BYTES: usize = 8;
const MAGIC: [u8; 8] = *b"HFAUDIT\n";
/// The version that this program writes.
pub(crate) const VERSION: u32 = 1;
const SEGMENT_CONTEXT: &str = "holdfast 1 audit segment";
const RECORD_CONTEXT: &str = "holdfast 1 audit record";
