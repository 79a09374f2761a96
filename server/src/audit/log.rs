//! A log that can be read: the node's own, or its copy of another.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use tokio::sync::watch;

use super::{
    Head,
    format::{HEADER_BYTES, Hash, Header},
    journal::{DAMAGED, LOST},
    segment,
};

#[derive(Clone)]
pub(crate) struct Log {
    pub(crate) folder: PathBuf,
    /// Its newest record on disk.
    pub(crate) heads: watch::Receiver<Head>,
}

impl Log {
    /// Whether no segment is missing or has been found damaged. Reads only their ends, and blocks.
    pub(super) fn seems_complete(&self) -> io::Result<bool> {
        let (segments, head) = (segment::list(&self.folder)?, *self.heads.borrow());
        let mut before = None;
        for (_, path) in &segments {
            let Some((header, end)) = ends(path) else {
                return Ok(false);
            };
            let first = segment::first_record(path);
            if before.is_some_and(|before| before != header.previous)
                || header.oldest < segments[0].0 && header.first == head.segment
                || first.is_some_and(|first| [LOST, DAMAGED].contains(&first.act.as_str()))
            {
                return Ok(false);
            }
            before = Some(end);
        }
        let newest = self.folder.join(segment::name_of(head.segment)).metadata();
        Ok(head.sequence == 0 || newest.is_ok_and(|newest| newest.len() >= head.length))
    }
}

/// The header of a segment, and the hash with which it ends.
fn ends(path: &Path) -> Option<(Header, Hash)> {
    let (file, mut header, mut end) = (File::open(path).ok()?, [0; HEADER_BYTES], Hash::default());
    file.read_exact_at(&mut header, 0).ok()?;
    let at = file.metadata().ok()?.len().checked_sub(end.len() as u64)?;
    file.read_exact_at(&mut end, at).ok()?;
    Some((Header::decode(&header).ok()?.0, end))
}
