//! Names and content of the log's files.

use std::{
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use holdfast_proto::v1::{AuditRecord, audit_damage::Kind};
use prost::Message as _;

use super::format::{Frame, HEADER_BYTES, Hash, Header, HeaderError, VERSION, frame, record_hash};

/// Lists the segments of a folder, oldest first, with the first sequence number from their name.
pub(crate) fn list(folder: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut segments = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        if let Some(first) = name.and_then(first_of) {
            segments.push((first, path));
        }
    }
    segments.sort_unstable();
    Ok(segments)
}

/// Returns the name of the segment that starts with this sequence number.
pub(crate) fn name_of(first: u64) -> String {
    format!("{first:020}{SUFFIX}")
}

/// Parses the first sequence number from a segment's name.
pub(crate) fn first_of(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(SUFFIX)?;
    (digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit()))
        .then(|| digits.parse().ok())
        .flatten()
}

/// Reads the first record of a segment without verifying it.
pub(super) fn first_record(path: &Path) -> Option<AuditRecord> {
    let mut bytes = Vec::new();
    let mut file = fs::File::open(path).ok()?.take(FIRST_BYTES);
    file.read_to_end(&mut bytes).ok()?;
    match frame(bytes.get(HEADER_BYTES..)?) {
        Frame::Record { body, .. } => AuditRecord::decode(body).ok(),
        _ => None,
    }
}

/// A defect in a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Flaw {
    pub(crate) kind: Kind,
    /// The first affected record.
    pub(crate) sequence: u64,
    pub(crate) message: String,
}

/// How a segment ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// After a complete record or the header.
    Whole,
    /// Within a record.
    Torn,
    /// With invalid data: nothing can be appended.
    Closed,
}

/// The content of a segment.
#[derive(Debug)]
pub(crate) struct Content {
    pub(crate) header: Option<Header>,
    /// The valid records in order.
    pub(crate) records: Vec<(AuditRecord, Hash)>,
    pub(crate) flaws: Vec<Flaw>,
    /// The highest sequence number of a record, valid or not; 0 if there is none.
    pub(crate) last: u64,
    /// The hash of the chain after that record.
    pub(crate) hash: Hash,
    /// The end of the last complete record.
    pub(crate) end: usize,
    pub(crate) ends: End,
}

/// Reads a segment whose name says that it starts with `first`. An edited record invalidates only
/// itself: later records are checked against the stored hash.
pub(crate) fn read(first: u64, bytes: &[u8]) -> Content {
    let mut content = Content {
        header: None,
        records: Vec::new(),
        flaws: Vec::new(),
        last: 0,
        hash: Hash::default(),
        end: 0,
        ends: End::Closed,
    };
    let (header, start) = match Header::decode(bytes) {
        Ok((header, _)) if header.first != first => {
            let found = header.first;
            let message = format!("its name says record {first}, its header {found}");
            content.flaw(Kind::Edited, first, message);
            content.last = first.saturating_add(frames(&bytes[HEADER_BYTES..]));
            return content;
        }
        Ok(found) => found,
        Err(HeaderError::Newer(version)) => {
            let message = format!(
                "its format version is {version}, this program supports {VERSION}; use a newer program"
            );
            content.flaw(Kind::Newer, first, message);
            return content;
        }
        Err(HeaderError::Short) => {
            content.ends = End::Torn;
            content.flaw(
                Kind::Truncated,
                first,
                "its header is incomplete".to_owned(),
            );
            return content;
        }
        Err(HeaderError::Damaged) => {
            if bytes.iter().all(|byte| *byte == 0) {
                content.ends = End::Torn
            } else {
                let records = bytes.get(HEADER_BYTES..).map_or(0, frames);
                content.last = first.saturating_add(records);
            }
            let message = "its header was changed".to_owned();
            content.flaw(Kind::Edited, first, message);
            return content;
        }
    };
    content.header = Some(header);
    content.end = HEADER_BYTES;
    content.hash = start;
    content.records_of(first, bytes);
    content
}

impl Content {
    fn records_of(&mut self, first: u64, bytes: &[u8]) {
        let mut next = first;
        // The correct hash of the previous record, if that record is invalid.
        let mut expected_before: Option<Hash> = None;
        self.ends = loop {
            match frame(&bytes[self.end..]) {
                Frame::End => break End::Whole,
                Frame::Torn => {
                    let left = bytes.len() - self.end;
                    let message = format!("it ends within record {next}, after {left} bytes of it");
                    self.flaw(Kind::Truncated, next, message);
                    break End::Torn;
                }
                Frame::Invalid => {
                    let message = format!(
                        "invalid data from byte {}; the start of the next record is unknown",
                        self.end
                    );
                    self.flaw(Kind::Edited, next, message);
                    // There was a record, whatever it contained.
                    self.last = next;
                    break End::Closed;
                }
                Frame::Record {
                    body,
                    hash,
                    bytes: all,
                } => {
                    let expected = record_hash(&self.hash, body);
                    let is_good = expected == hash
                        || expected_before.is_some_and(|before| record_hash(&before, body) == hash);
                    let record = AuditRecord::decode(body)
                        .ok()
                        .filter(|record| is_good && record.sequence == next);
                    expected_before = None;
                    match record {
                        Some(record) => self.records.push((record, hash)),
                        None => {
                            expected_before = Some(expected);
                            let message = format!("record {next} at byte {} was changed", self.end);
                            self.flaw(Kind::Edited, next, message);
                        }
                    }
                    (self.hash, self.last) = (hash, next);
                    self.end += all;
                    next += 1;
                }
            }
        };
    }

    fn flaw(&mut self, kind: Kind, sequence: u64, message: String) {
        self.flaws.push(Flaw {
            kind,
            sequence,
            message,
        });
    }

    /// Returns the first defect other than an incomplete write.
    pub(crate) fn damage(&self) -> Option<&Flaw> {
        let unfinished = usize::from(self.ends == End::Torn);
        self.flaws[..self.flaws.len() - unfinished].first()
    }
}

/// Counts the records after an invalid header.
fn frames(mut bytes: &[u8]) -> u64 {
    let mut count = 0;
    while let Frame::Record { bytes: all, .. } = frame(bytes) {
        bytes = &bytes[all..];
        count += 1;
    }
    count
}

/// Enough for a header and any record that this program writes.
const FIRST_BYTES: u64 = 8 * 1024;
const SUFFIX: &str = ".audit";
/// The maximum size of a segment: 8 MiB and one more sync.
pub(crate) const MAX_BYTES: usize = 64 * 1024 * 1024;
