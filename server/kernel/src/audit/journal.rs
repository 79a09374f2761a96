//! Writes the log's segments. A record is acknowledged only after it is synced.
//!
//! An incomplete record at the end of the log is removed at the next start, and a notice is recorded.
//! Any other damage stays as evidence: the chain continues in a new segment, whose first record is a
//! notice about it.
//!
//! After an error the state of the file is unknown, so it is read again. The last acknowledged position
//! is kept in memory, so lost records are detected.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use holdfast_os::reserve::is_shortage;
use holdfast_proto::{
    NodeId,
    v1::{AuditRecord, audit_damage::Kind},
};

use super::{
    entry::Entry,
    files::{self, SegmentFile},
    format::{Hash, Header, encode_record},
    retention::{self, Retention},
    segment::{self, Content, End},
};

/// The newest record on disk, and the end of its segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// 0 for an empty log.
    pub(crate) sequence: u64,
    pub(crate) hash: Hash,
    /// The first record of its segment.
    pub(crate) segment: u64,
    /// The length of its segment in bytes.
    pub(crate) length: u64,
}

/// Why nothing was recorded.
#[derive(Debug, thiserror::Error)]
pub(super) enum JournalError {
    /// The disk failed or is full.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A newer program wrote the log.
    #[error(
        "segment {segment} is of a newer version; start the newer program, or set the folder aside"
    )]
    Newer { segment: String },
}

/// The files of a node's audit log, owned by its writer thread.
pub(super) struct Journal {
    folder: PathBuf,
    node: NodeId,
    retention: Retention,
    /// Records expire by this time if the clock is later.
    pub(super) settled_ms: Arc<AtomicU64>,
    /// The newest segment, or `None` if it has to be opened first.
    open: Option<SegmentFile>,
    head: Head,
    /// Where the records of earlier processes end. `None` until the log was read.
    inherited: Option<Head>,
    /// A segment to which nothing more is appended.
    closed: Option<u64>,
    /// The time of the first record in the newest segment.
    begun_ms: Option<u64>,
    /// Entries about the log itself, to be written with the next append.
    notices: Vec<Entry>,
}

impl Journal {
    pub(super) fn new(folder: PathBuf, node: NodeId, retention: Retention) -> Self {
        Self {
            folder,
            node,
            retention,
            settled_ms: Arc::default(),
            open: None,
            head: Head::default(),
            inherited: None,
            closed: None,
            begun_ms: None,
            notices: Vec::new(),
        }
    }

    pub(super) fn head(&self) -> Head {
        self.head
    }

    /// Opens the log and records notices about damage, if any.
    pub(super) fn open(&mut self, at_ms: u64) -> Result<(), JournalError> {
        self.reopen()?;
        if self.notices.is_empty() {
            Ok(())
        } else {
            self.append(Vec::new(), at_ms)
        }
    }

    /// Appends and syncs records. After an error none of them counts.
    pub(super) fn append(&mut self, entries: Vec<Entry>, at_ms: u64) -> Result<(), JournalError> {
        let records = entries.into_iter().map(|entry| entry.into_record(at_ms));
        self.write(records, at_ms)
    }

    /// Appends the notices and these records under the next sequence numbers.
    fn write(
        &mut self,
        records: impl Iterator<Item = AuditRecord>,
        at_ms: u64,
    ) -> Result<(), JournalError> {
        // The file may have been deleted or truncated from outside.
        self.open.take_if(|file| file.is_short_of(self.head.length));
        self.reopen()?;
        let age = self.begun_ms.map_or(0, |begun| at_ms.abs_diff(begun));
        let is_full =
            self.head.length >= self.retention.segment_bytes || age >= self.retention.segment_ms;
        let has_ended = self.open.is_none()
            || self.closed == Some(self.head.segment)
            || self.head.length >= 2 * self.retention.segment_bytes;
        if has_ended || is_full {
            match self.start_segment(at_ms) {
                // The present segment grows until there is space or a descriptor for the next one.
                Err(JournalError::Io(error)) if is_shortage(&error) && !has_ended => {}
                started => started?,
            }
        }
        let mut bytes = Vec::new();
        let mut head = self.head;
        let notices = self.notices.iter().cloned();
        for mut record in notices.map(|entry| entry.into_record(at_ms)).chain(records) {
            head.sequence += 1;
            record.sequence = head.sequence;
            head.hash = encode_record(&record, &head.hash, &mut bytes);
        }
        let Some(file) = &self.open else {
            return Err(io::Error::from(io::ErrorKind::NotFound).into());
        };
        if let Err(error) = file.append(&bytes, head.length) {
            // These records were not acknowledged. If truncating fails, the next reopen does it.
            drop(file.cut(self.head.length));
            self.open = None;
            return Err(error.into());
        }
        head.length += bytes.len() as u64;
        self.head = head;
        self.begun_ms.get_or_insert(at_ms);
        self.notices.clear();
        Ok(())
    }

    /// Lets the next record begin a new segment, if this is the newest one and has records.
    pub(super) fn close(&mut self, segment: u64) {
        if self.head.sequence >= segment {
            self.closed = Some(segment);
        }
    }

    /// Continues after an anchored record that the log lacks, and records a notice.
    ///
    /// What was recorded since `confirmed`, the last anchor of this process, or else since its start, has the numbers of
    /// lost records. Copies refuse it, and it would hide their originals from reports. So it is moved behind the notice.
    pub(super) fn continue_after(
        &mut self,
        (anchored, hash): (u64, Hash),
        confirmed: Option<Head>,
        at_ms: u64,
    ) -> Result<(), JournalError> {
        self.reopen()?;
        let sound = confirmed.or(self.inherited);
        let Some(sound) = sound.filter(|head| head.sequence < anchored) else {
            return Ok(());
        };
        let mut misplaced = segment::list(&self.folder)?;
        misplaced.retain(|(first, _)| *first >= sound.segment);
        let message = format!(
            "the cluster has an anchor of record {anchored}, but the newest record here was {}; the \
             records in between are lost",
            sound.sequence
        );
        (self.head.sequence, self.head.hash) = (anchored.max(self.head.sequence), hash);
        self.notice(LOST, message);
        self.start_segment(at_ms)?;
        self.append(Vec::new(), at_ms)?;
        self.inherited = Some(Head {
            sequence: anchored,
            ..sound
        });
        for (first, path) in misplaced {
            let records = segment::read(first, &fs::read(&path)?).records.into_iter();
            let records = records.map(|(record, _)| record);
            let mut own = records
                .filter(|record| record.sequence > sound.sequence)
                .peekable();
            if own.peek().is_none() {
                continue;
            }
            self.write(own, at_ms)?;
            if first == sound.segment {
                SegmentFile::open(&path)?.cut(sound.length)?;
            } else {
                fs::remove_file(path)?
            }
        }
        Ok(())
    }

    /// Opens the newest segment. If it is damaged, the next append starts a new one.
    fn reopen(&mut self) -> Result<(), JournalError> {
        if self.open.is_some() {
            return Ok(());
        }
        let known = self.head;
        self.head = Head::default();
        if let Err(error) = self.open_newest() {
            self.head = known;
            return Err(error);
        }
        self.inherited.get_or_insert(self.head);
        if self.head.sequence < known.sequence {
            let message = format!(
                "records up to {} were written, but the newest record here was {}; the records in \
                 between are lost",
                known.sequence, self.head.sequence
            );
            self.notice(LOST, message);
            (self.head.sequence, self.head.hash) = (known.sequence, known.hash);
            self.open = None;
        }
        Ok(())
    }

    fn open_newest(&mut self) -> Result<(), JournalError> {
        let mut segments = segment::list(&self.folder)?;
        while let Some((first, path)) = segments.pop() {
            let content = segment::read(first, &fs::read(&path)?);
            if content.flaws.iter().any(|flaw| flaw.kind == Kind::Newer) {
                return Err(JournalError::Newer {
                    segment: segment::name_of(first),
                });
            }
            if content.header.is_none() && content.ends == End::Torn {
                // The process was killed while it created the segment, so it contains no records.
                fs::remove_file(&path)?;
                continue;
            }
            return self.resume(first, &path, &content);
        }
        Ok(())
    }

    /// Continues after the last record of a segment.
    fn resume(&mut self, first: u64, path: &Path, content: &Content) -> Result<(), JournalError> {
        self.head = Head {
            sequence: content.last.max(first.saturating_sub(1)),
            hash: content.hash,
            segment: first,
            length: content.end as u64,
        };
        self.begun_ms = content.records.first().map(|(record, _)| record.at_ms);
        if let Some(flaw) = content.damage() {
            let name = segment::name_of(first);
            let message = format!("segment {name}, record {}: {}", flaw.sequence, flaw.message);
            self.notice(DAMAGED, message);
            return Ok(());
        }
        let file = SegmentFile::open(path)?;
        if content.ends == End::Torn {
            let left = file.cut(content.end as u64)?;
            let message = format!(
                "removed {left} bytes of an incomplete record, which was never acknowledged"
            );
            self.notice(CUT, message);
        }
        self.open = Some(file);
        Ok(())
    }

    /// Starts a segment and deletes the oldest ones.
    fn start_segment(&mut self, at_ms: u64) -> Result<(), JournalError> {
        files::create_folder(&self.folder)?;
        let segments = segment::list(&self.folder)?;
        let settled_ms = self.settled_ms.load(Ordering::Relaxed).min(at_ms);
        let gone = self.retention.dispensable(&segments, settled_ms);
        let first = self.head.sequence + 1;
        let header = Header {
            node: self.node,
            first,
            oldest: segments.get(gone).map_or(first, |(oldest, _)| *oldest),
            previous: self.head.hash,
        };
        let (bytes, hash) = header.encode();
        let path = self.folder.join(segment::name_of(first));
        self.open = Some(SegmentFile::create(&path, &bytes)?);
        self.head = Head {
            sequence: self.head.sequence,
            hash,
            segment: first,
            length: bytes.len() as u64,
        };
        self.begun_ms = None;
        // The new header contains the start of the log, so these can be deleted.
        retention::delete(&segments[..gone]);
        Ok(())
    }

    /// Adds a notice, once per kind until it can be recorded.
    fn notice(&mut self, act: &'static str, message: String) {
        if !self.notices.iter().any(|notice| notice.is_act(act)) {
            self.notices.push(Entry::of_the_log(act, message));
        }
    }
}

/// Notice: an incomplete record was removed.
pub(super) const CUT: &str = "audit/cut";
/// Notice: the log was changed or is damaged.
pub(super) const DAMAGED: &str = "audit/damaged";
/// Notice: records are lost.
pub(super) const LOST: &str = "audit/lost";

#[cfg(test)]
mod tests;
