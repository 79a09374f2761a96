//! The records of the log as bytes: type (4), body, CRC-32 of type and body (8, as a `u64`).
//! Numbers are big-endian. `docs/internals/formats/disk.md` lists the bodies.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::{LogEntry, LogPosition, LogState};

/// One record of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Record {
    Vote(Bytes),
    Entry(LogEntry),
    Committed(LogPosition),
    /// Removes the entries after a position; `None`: all entries.
    TruncateAfter(Option<LogPosition>),
    /// Removes the entries up to and including a position.
    PurgeUpTo(LogPosition),
    Checkpoint(Checkpoint),
}

/// The state that results from all earlier records. Each segment begins with one, so that the
/// segments before it can be removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) state: LogState,
    /// Written at the end of each flush.
    pub(super) mark: Option<SyncMark>,
}

/// Tells recovery which part of the log was on disk before the flush that wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SyncMark {
    /// Offset in the log of the record that holds this mark. A copy of the record in the payload of
    /// an entry has another offset, so it is not taken for a mark.
    pub(super) offset: u64,
    /// Everything before this offset was synced.
    pub(super) synced: u64,
}

const VOTE: u32 = 0;
const ENTRY: u32 = 1;
const COMMITTED: u32 = 2;
const TRUNCATE_AFTER: u32 = 3;
const PURGE_UP_TO: u32 = 4;
const CHECKPOINT: u32 = 5;
const CHECKPOINT_VERSION: u8 = 1;

/// What every checkpoint begins with: its type and version.
pub(super) const CHECKPOINT_PREFIX: [u8; 5] = [0, 0, 0, CHECKPOINT as u8, CHECKPOINT_VERSION];

/// Bytes of an entry's record beside the payload.
pub(super) const ENTRY_OVERHEAD_BYTES: usize = 4 + 24 + 4 + 8;

impl Record {
    /// Appends the record to `to`.
    pub(super) fn encode(&self, to: &mut Vec<u8>) {
        let start = to.len();
        match self {
            Self::Vote(vote) => {
                to.put_u32(VOTE);
                put_bytes(to, vote);
            }
            Self::Entry(entry) => {
                to.put_u32(ENTRY);
                put_position(to, &entry.position);
                put_bytes(to, &entry.payload);
            }
            Self::Committed(position) => {
                to.put_u32(COMMITTED);
                put_position(to, position);
            }
            Self::TruncateAfter(position) => {
                to.put_u32(TRUNCATE_AFTER);
                put_option(to, position.as_ref(), put_position);
            }
            Self::PurgeUpTo(position) => {
                to.put_u32(PURGE_UP_TO);
                put_position(to, position);
            }
            Self::Checkpoint(Checkpoint { state, mark }) => {
                to.put_slice(&CHECKPOINT_PREFIX);
                put_option(to, state.vote.as_ref(), put_bytes);
                put_option(to, state.last.as_ref(), put_position);
                put_option(to, state.committed.as_ref(), put_position);
                put_option(to, state.purged.as_ref(), put_position);
                put_option(to, mark.as_ref(), |to, mark| {
                    to.put_u64(mark.offset);
                    to.put_u64(mark.synced);
                });
            }
        }
        let checksum = crc32fast::hash(&to[start..]);
        to.put_u64(u64::from(checksum));
    }

    /// The record that `bytes` begins with, and its length. `None` if it is incomplete, its type is
    /// unknown or its checksum is wrong.
    pub(super) fn decode(bytes: &[u8]) -> Option<(Self, usize)> {
        let mut rest = bytes;
        let record = Self::decode_body(&mut rest)?;
        let length = bytes.len() - rest.len();
        let checksum = rest.try_get_u64().ok()?;
        let is_valid = checksum == u64::from(crc32fast::hash(&bytes[..length]));
        is_valid.then_some((record, length + 8))
    }

    fn decode_body(from: &mut &[u8]) -> Option<Self> {
        Some(match from.try_get_u32().ok()? {
            VOTE => Self::Vote(take_bytes(from)?),
            ENTRY => Self::Entry(LogEntry {
                position: take_position(from)?,
                payload: take_bytes(from)?,
            }),
            COMMITTED => Self::Committed(take_position(from)?),
            TRUNCATE_AFTER => Self::TruncateAfter(take_option(from, take_position)?),
            PURGE_UP_TO => Self::PurgeUpTo(take_position(from)?),
            CHECKPOINT if from.try_get_u8().ok()? == CHECKPOINT_VERSION => {
                let vote = take_option(from, take_bytes)?;
                let last = take_option(from, take_position)?;
                let committed = take_option(from, take_position)?;
                let purged = take_option(from, take_position)?;
                let mark = take_option(from, |from| {
                    Some(SyncMark {
                        offset: from.try_get_u64().ok()?,
                        synced: from.try_get_u64().ok()?,
                    })
                })?;
                let state = LogState {
                    vote,
                    last,
                    purged,
                    committed,
                };
                Self::Checkpoint(Checkpoint { state, mark })
            }
            _ => return None,
        })
    }
}

fn put_bytes(to: &mut Vec<u8>, bytes: &Bytes) {
    let length = u32::try_from(bytes.len()).expect("votes are small, and `append` limits payloads");
    to.put_u32(length);
    to.put_slice(bytes);
}

fn take_bytes(from: &mut &[u8]) -> Option<Bytes> {
    let length = from.try_get_u32().ok()? as usize;
    let (bytes, rest) = from.split_at_checked(length)?;
    *from = rest;
    Some(Bytes::copy_from_slice(bytes))
}

fn put_position(to: &mut Vec<u8>, position: &LogPosition) {
    to.put_u64(position.term);
    to.put_u64(position.node);
    to.put_u64(position.index);
}

fn take_position(from: &mut &[u8]) -> Option<LogPosition> {
    Some(LogPosition {
        term: from.try_get_u64().ok()?,
        node: from.try_get_u64().ok()?,
        index: from.try_get_u64().ok()?,
    })
}

fn put_option<T>(to: &mut Vec<u8>, value: Option<&T>, put: impl FnOnce(&mut Vec<u8>, &T)) {
    to.put_u8(u8::from(value.is_some()));
    if let Some(value) = value {
        put(to, value);
    }
}

/// `None` if the bytes are invalid.
fn take_option<T>(
    from: &mut &[u8],
    take: impl FnOnce(&mut &[u8]) -> Option<T>,
) -> Option<Option<T>> {
    match from.try_get_u8().ok()? {
        0 => Some(None),
        1 => take(from).map(Some),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSITION: LogPosition = LogPosition {
        term: 3,
        node: 1,
        index: 9,
    };

    /// Existing logs must stay readable.
    #[test]
    fn records_have_the_documented_bytes() {
        let vote = Bytes::from_static(&[8, 7]);
        let purged = LogPosition {
            term: 2,
            node: 1,
            index: 4,
        };
        let checkpoint = Checkpoint {
            state: LogState {
                vote: Some(vote.clone()),
                last: Some(POSITION),
                purged: Some(purged),
                committed: None,
            },
            mark: Some(SyncMark {
                offset: 300,
                synced: 200,
            }),
        };
        let entry = LogEntry {
            position: POSITION,
            payload: "hello".into(),
        };
        let position = [
            [0, 0, 0, 0, 0, 0, 0, 3],
            [0, 0, 0, 0, 0, 0, 0, 1],
            [0, 0, 0, 0, 0, 0, 0, 9],
        ]
        .concat();
        let purged = [
            [0, 0, 0, 0, 0, 0, 0, 2],
            [0, 0, 0, 0, 0, 0, 0, 1],
            [0, 0, 0, 0, 0, 0, 0, 4],
        ]
        .concat();
        let cases: [(Record, Vec<&[u8]>, u32); 7] = [
            (
                Record::Vote(vote),
                vec![&[0, 0, 0, 0, 0, 0, 0, 2, 8, 7]],
                0xb6b3_a3b3,
            ),
            (
                Record::Entry(entry),
                vec![&[0, 0, 0, 1], &position, &[0, 0, 0, 5], b"hello"],
                0x41bc_9ea9,
            ),
            (
                Record::Committed(POSITION),
                vec![&[0, 0, 0, 2], &position],
                0x2d2b_a6d7,
            ),
            (
                Record::TruncateAfter(Some(POSITION)),
                vec![&[0, 0, 0, 3, 1], &position],
                0x61b5_4fb3,
            ),
            (
                Record::TruncateAfter(None),
                vec![&[0, 0, 0, 3, 0]],
                0xed0f_a4de,
            ),
            (
                Record::PurgeUpTo(POSITION),
                vec![&[0, 0, 0, 4], &position],
                0x46f0_ca71,
            ),
            (
                Record::Checkpoint(checkpoint),
                vec![
                    &[0, 0, 0, 5, 1],
                    &[1, 0, 0, 0, 2, 8, 7],
                    &[1],
                    &position,
                    &[0],
                    &[1],
                    &purged,
                    &[1, 0, 0, 0, 0, 0, 0, 1, 44, 0, 0, 0, 0, 0, 0, 0, 200],
                ],
                0xb6dc_8c9f,
            ),
        ];
        for (record, body, checksum) in cases {
            let mut expected = body.concat();
            expected.extend(u64::from(checksum).to_be_bytes());
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            assert_eq!(bytes, expected, "{record:?}");
            assert_eq!(Record::decode(&bytes), Some((record, bytes.len())));
            for length in 0..bytes.len() {
                assert_eq!(Record::decode(&bytes[..length]), None);
            }
        }
    }
}
