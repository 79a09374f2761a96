//! Streams records to clients, and whole files to a node that verifies them.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use holdfast_proto::{
    peer::v1::{AuditChainHead, AuditChainPart, audit_chain_part::Part},
    v1::AuditRecord,
};
use prost::Message as _;
use tokio::sync::watch;

use super::{
    Log,
    entry::expand,
    format::{Frame, HEADER_BYTES, frame},
    journal::Head,
    segment,
};

/// A reader's position in a log.
#[derive(Clone)]
pub(crate) struct Tail {
    folder: PathBuf,
    heads: watch::Receiver<Head>,
    /// The next record to return.
    next: u64,
    /// Segment and offset, or `None` if they have to be found.
    place: Option<(u64, u64)>,
}

impl Tail {
    pub(crate) fn new(log: Log, from: u64) -> Self {
        Self {
            folder: log.folder,
            heads: log.heads,
            next: from,
            place: None,
        }
    }

    /// Returns the next records. Without `follows`, none at the end of the log; otherwise only when the node stops.
    pub(crate) async fn next(&mut self, follows: bool) -> io::Result<Vec<AuditRecord>> {
        loop {
            let head = *self.heads.borrow_and_update();
            if self.next <= head.sequence {
                let mut tail = self.clone();
                let read = tokio::task::spawn_blocking(move || (tail.read(head), tail));
                let (records, tail) = read.await.map_err(io::Error::other)?;
                (self.next, self.place) = (tail.next, tail.place);
                if !records.as_ref().is_ok_and(Vec::is_empty) {
                    return records;
                }
            }
            if !follows || self.heads.changed().await.is_err() {
                return Ok(Vec::new());
            }
        }
    }

    /// Returns the next records up to `head`, or none if there are no more yet.
    pub(super) fn read(&mut self, head: Head) -> io::Result<Vec<AuditRecord>> {
        while self.next <= head.sequence {
            let segments = segment::list(&self.folder)?;
            let firsts = || segments.iter().map(|(first, _)| *first);
            let Some((segment, at)) = self.place.or_else(|| {
                let holds = firsts().rfind(|first| *first <= self.next);
                let first = holds.or_else(|| firsts().next())?;
                Some((first, HEADER_BYTES as u64))
            }) else {
                return Ok(Vec::new());
            };
            let end = if segment == head.segment {
                head.length
            } else {
                u64::MAX
            };
            let path = self.folder.join(segment::name_of(segment));
            let (records, read) = read_chunk(&path, at, end.saturating_sub(at), self.next)?;
            self.place = Some((segment, at + read));
            if read == 0 {
                // The end of the segment, or invalid data: continue with the next segment.
                let Some(following) = firsts().find(|first| *first > segment) else {
                    return Ok(Vec::new());
                };
                self.place = Some((following, HEADER_BYTES as u64));
            }
            if let Some(last) = records.last() {
                self.next = last.sequence + 1;
                return Ok(records);
            }
        }
        Ok(Vec::new())
    }
}

/// The records of one read_chunk of a file from number `from` on, and how many bytes they take.
fn read_chunk(path: &Path, at: u64, most: u64, from: u64) -> io::Result<(Vec<AuditRecord>, u64)> {
    let mut file = match File::open(path) {
        Ok(file) => file,
        // It was the oldest segment and has just been deleted.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((Vec::new(), 0)),
        Err(error) => return Err(error),
    };
    file.seek(SeekFrom::Start(at))?;
    let mut bytes = Vec::new();
    file.take(most.min(CHUNK_BYTES)).read_to_end(&mut bytes)?;
    let (mut records, mut end, mut expanded_bytes) = (Vec::new(), 0, 0);
    while let Frame::Record {
        body, bytes: all, ..
    } = frame(&bytes[end..])
        && expanded_bytes < CHUNK_BYTES as usize
    {
        // `verify` checks whether records were changed.
        let record = AuditRecord::decode(body).unwrap_or_default();
        if record.sequence >= from {
            let expanded = expand(record);
            expanded_bytes += expanded.iter().map(AuditRecord::encoded_len).sum::<usize>();
            records.extend(expanded);
        }
        end += all;
    }
    Ok((records, end as u64))
}

/// All files of the log up to `head`, in pieces. `give` says whether anybody wants more.
pub(crate) fn chain(folder: &Path, head: Head, mut give: impl FnMut(AuditChainPart) -> bool) {
    let mut give = |part| give(AuditChainPart { part: Some(part) });
    if !give(Part::Head(AuditChainHead {
        sequence: head.sequence,
        hash: Bytes::copy_from_slice(&head.hash),
    })) {
        return;
    }
    // Open all files now, because the oldest may be deleted meanwhile.
    let segments = segment::list(folder).unwrap_or_default().into_iter();
    let opened: Vec<_> = segments
        .filter(|(first, _)| *first <= head.segment)
        .map(|(first, path)| (first, File::open(path)))
        .collect();
    for (first, file) in opened {
        let most = if first == head.segment {
            head.length
        } else {
            u64::MAX
        };
        if !give(Part::Segment(segment::name_of(first))) {
            return;
        }
        let mut file = match file {
            Ok(file) => file.take(most),
            Err(error) => {
                give(Part::Unreadable(error.to_string()));
                continue;
            }
        };
        loop {
            let mut bytes = Vec::new();
            match (&mut file).take(CHUNK_BYTES).read_to_end(&mut bytes) {
                Ok(0) => break,
                Ok(_) if give(Part::Data(bytes.into())) => {}
                Ok(_) => return,
                Err(error) => {
                    give(Part::Unreadable(error.to_string()));
                    break;
                }
            }
        }
    }
}

/// Bytes per read, several times the size of the largest record.
pub(super) const CHUNK_BYTES: u64 = 256 * 1024;
