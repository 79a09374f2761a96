//! Copies of other members' logs, byte for byte, so that they are verified like the originals.
//!
//! A copy only grows. If its source has other bytes at its end, it continues with the source's next segment.

use std::{
    collections::HashSet,
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
};

use holdfast_proto::{
    peer::v1::{AuditCopyPart, AuditCopyRequest},
    v1::AuditRecord,
};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::watch;

use super::{
    Head, Log,
    files::{self, SegmentFile},
    format::{Frame, HEADER_BYTES, Hash, Header, frame},
    read::CHUNK_BYTES,
    retention::{self, Retention},
    segment::{self, End},
};

/// The copy of one log. Its methods block on the disk.
pub(crate) struct LogCopy {
    folder: PathBuf,
    retention: Retention,
    /// The newest segment. Locked while the copy changes.
    open: Mutex<Option<SegmentFile>>,
    head: watch::Sender<Head>,
}

/// A position in a log that another node copies.
pub(crate) struct Source {
    folder: PathBuf,
    segment: u64,
    /// `None`: nothing more is sent of this segment.
    offset: Option<u64>,
    /// What must precede the offset, until that was checked.
    expected: Option<bytes::Bytes>,
}

impl LogCopy {
    pub(super) fn new(folder: PathBuf, retention: Retention) -> Self {
        Self {
            folder,
            retention,
            open: Mutex::default(),
            head: watch::Sender::default(),
        }
    }

    /// The copy as it is on the disk.
    pub(crate) fn log(&self) -> io::Result<Log> {
        self.reopen(&mut self.open.lock())?;
        Ok(Log {
            folder: self.folder.clone(),
            heads: self.head.subscribe(),
        })
    }

    /// Appends and syncs what the copy lacks of a part. Several sources may send the same.
    pub(crate) fn append(&self, part: &AuditCopyPart, now_ms: u64) -> io::Result<()> {
        let mut open = self.open.lock();
        self.reopen(&mut open)?;
        let mut head = *self.head.borrow();
        let records = if part.segment > head.segment && part.offset == 0 {
            let (_, hash) = Header::decode(&part.data).map_err(|_| unexpected())?;
            files::create_folder(&self.folder)?;
            let earlier = segment::list(&self.folder)?;
            let path = self.folder.join(segment::name_of(part.segment));
            *open = Some(SegmentFile::create(&path, &part.data[..HEADER_BYTES])?);
            retention::delete(&earlier[..self.retention.dispensable(&earlier, now_ms)]);
            head = Head {
                sequence: part.segment - 1,
                hash,
                segment: part.segment,
                length: HEADER_BYTES as u64,
            };
            &part.data[HEADER_BYTES..]
        } else if (part.segment, part.offset) <= (head.segment, head.length) {
            let known = (part.segment == head.segment).then(|| head.length - part.offset);
            known
                .and_then(|known| part.data.get(known as usize..))
                .unwrap_or_default()
        } else {
            return Err(unexpected());
        };
        if let Some((file, (end, last, hash))) = open.as_ref().zip(whole_records(records)) {
            let sequence = AuditRecord::decode(last).map_or(head.sequence, |last| last.sequence);
            let appended = file.append(&records[..end], head.length);
            appended.inspect_err(|_| *open = None)?;
            (head.sequence, head.hash, head.length) = (sequence, hash, head.length + end as u64);
        }
        self.head.send_replace(head);
        Ok(())
    }

    /// Stores a segment if it has all valid records of the present one, and more.
    pub(super) fn improve(&self, first: u64, bytes: &[u8]) -> io::Result<()> {
        let mut open = self.open.lock();
        let path = self.folder.join(segment::name_of(first));
        let present = segment::read(first, &fs::read(&path).unwrap_or_default()).records;
        let offered = segment::read(first, bytes).records;
        let hashes: HashSet<&Hash> = offered.iter().map(|(_, hash)| hash).collect();
        if offered.len() <= present.len() || present.iter().any(|(_, hash)| !hashes.contains(hash))
        {
            return Ok(());
        }
        files::create_folder(&self.folder)?;
        let new = self.folder.join("new");
        drop(fs::remove_file(&new));
        SegmentFile::create(&new, bytes)?;
        *open = None;
        fs::rename(new, path)
    }

    /// Deletes what has expired, of a log that begins no new segments. With `entirely`, everything.
    pub(crate) fn expire(&self, entirely: bool, now_ms: u64) -> io::Result<()> {
        let _open = self.open.lock();
        let segments = segment::list(&self.folder)?;
        let by_age = Retention {
            max_bytes: u64::MAX,
            ..self.retention
        };
        let gone = if entirely {
            segments.len()
        } else {
            by_age.dispensable(&segments, now_ms)
        };
        retention::delete(&segments[..gone]);
        if entirely {
            drop(fs::remove_dir_all(&self.folder));
        }
        Ok(())
    }

    /// Finds the end of the copy at first, after an error, and after a change from outside.
    fn reopen(&self, open: &mut Option<SegmentFile>) -> io::Result<()> {
        if open
            .as_ref()
            .is_some_and(|file| !file.is_short_of(self.head.borrow().length))
        {
            return Ok(());
        }
        let (mut segments, mut head) = (segment::list(&self.folder)?, Head::default());
        *open = None;
        while let Some((first, path)) = segments.pop() {
            let content = segment::read(first, &fs::read(&path)?);
            if content.header.is_none() && content.ends == End::Torn {
                fs::remove_file(&path)?;
                continue;
            }
            let file = SegmentFile::open(&path)?;
            if content.ends == End::Torn {
                file.cut(content.end as u64)?;
            }
            head = Head {
                sequence: content.last.max(first.saturating_sub(1)),
                hash: content.hash,
                segment: first,
                length: content.end as u64,
            };
            *open = Some(file);
            break;
        }
        self.head
            .send_if_modified(|known| std::mem::replace(known, head) != head);
        Ok(())
    }
}

impl Source {
    pub(crate) fn new(folder: &Path, request: &AuditCopyRequest) -> Self {
        Self {
            folder: folder.to_owned(),
            segment: request.segment,
            offset: request.length.checked_sub(size_of::<Hash>() as u64),
            expected: Some(request.hash.clone()),
        }
    }

    /// Whether the copy has other bytes in this segment, so that it can only continue with the next.
    pub(super) fn differs_in(&self, segment: u64) -> bool {
        self.segment == segment && self.offset.is_none() && self.expected.is_none()
    }

    /// The next part up to `head`, if there is one.
    pub(crate) fn read(&mut self, head: Head) -> io::Result<Option<AuditCopyPart>> {
        while self.segment <= head.segment {
            let end = if self.segment == head.segment {
                head.length
            } else {
                u64::MAX
            };
            if let Some(part) = self.read_segment(end)? {
                return Ok(Some(part));
            }
            if self.segment == head.segment {
                break;
            }
            let mut firsts = segment::list(&self.folder)?
                .into_iter()
                .map(|(first, _)| first);
            let Some(next) = firsts.find(|first| *first > self.segment) else {
                break;
            };
            (self.segment, self.offset, self.expected) = (next, Some(0), None);
        }
        Ok(None)
    }

    fn read_segment(&mut self, end: u64) -> io::Result<Option<AuditCopyPart>> {
        let Some(mut offset) = self.offset else {
            return Ok(None);
        };
        let mut file = match File::open(self.folder.join(segment::name_of(self.segment))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        file.seek(SeekFrom::Start(offset))?;
        let mut data = Vec::new();
        file.take(end.saturating_sub(offset).min(CHUNK_BYTES))
            .read_to_end(&mut data)?;
        if let Some(expected) = self
            .expected
            .take_if(|expected| data.len() >= expected.len())
        {
            if !data.starts_with(&expected) {
                self.offset = None;
                return Ok(None);
            }
            data.drain(..expected.len());
            offset += expected.len() as u64;
            self.offset = Some(offset);
        }
        let header = if offset == 0 { HEADER_BYTES } else { 0 };
        if self.expected.is_some() || (offset == 0 && Header::decode(&data).is_err()) {
            return Ok(None);
        }
        data.truncate(header + whole_records(&data[header..]).map_or(0, |(end, ..)| end));
        self.offset = Some(offset + data.len() as u64);
        Ok((!data.is_empty()).then(|| AuditCopyPart {
            segment: self.segment,
            offset,
            data: data.into(),
        }))
    }
}

/// The length of the complete records at the start of `bytes`, and the body and hash of the last one.
fn whole_records(bytes: &[u8]) -> Option<(usize, &[u8], Hash)> {
    let (mut end, mut last) = (0, None);
    while let Frame::Record { body, hash, bytes } = frame(&bytes[end..]) {
        end += bytes;
        last = Some((end, body, hash));
    }
    last
}

fn unexpected() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the received part does not continue the copy",
    )
}

#[cfg(test)]
mod tests;
