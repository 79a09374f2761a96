//! Reads the segments of a log, and fetches from other members those that are missing or damaged here.
//!
//! What is fetched is stored in the [copy](super::copy), also for the node's own log, whose files stay as evidence.

use std::{
    collections::VecDeque,
    fs::File,
    io::Read as _,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use futures::future::join_all;
use holdfast_proto::{NodeId, peer::v1::AuditCopyRequest};
use tokio::runtime::Handle;
use tonic::Status;

use super::{
    Head, Log, copy_folder,
    exchange::{self, PART_TIMEOUT},
    segment::{self, Content},
};
use crate::context::NodeContext;

/// The segments of a log up to its present end, oldest first. Blocks on the disk and the network.
pub(crate) struct Segments {
    context: Arc<NodeContext>,
    member: NodeId,
    pub(super) head: Head,
    pub(super) files: VecDeque<(u64, PathBuf)>,
    /// The other members were asked for the segments before this record.
    asked: u64,
}

pub(crate) struct Segment {
    pub(super) first: u64,
    pub(super) content: Content,
    /// Why its rest is missing.
    pub(super) unreadable: Option<String>,
}

impl Segments {
    pub(crate) fn new(context: Arc<NodeContext>, member: NodeId, log: &Log) -> Self {
        let head = *log.heads.borrow();
        let mut files = segment::list(&log.folder).unwrap_or_default();
        files.retain(|(first, _)| *first <= head.segment);
        let now_ms = context.replica.now_ms();
        let has_start = context.audit.retention.explains_start(&files, now_ms);
        let mut segments = Self {
            context,
            member,
            head,
            files: files.into(),
            asked: 1,
        };
        if !has_start {
            segments.mend(1..segments.next_first());
        }
        segments
    }

    fn next_first(&self) -> u64 {
        let next = self.files.front();
        next.map_or(self.head.sequence + 1, |(first, _)| *first)
    }

    fn read(&self, (first, path): (u64, &Path)) -> Segment {
        let end = if first == self.head.segment {
            self.head.length
        } else {
            u64::MAX
        };
        let mut bytes = Vec::new();
        let read = File::open(path).and_then(|file| file.take(end).read_to_end(&mut bytes));
        Segment {
            first,
            content: segment::read(first, &bytes),
            unreadable: read.err().map(|error| error.to_string()),
        }
    }

    /// Lets the best segments that begin in this range be the next files.
    fn mend(&mut self, firsts: Range<u64>) {
        if firsts.end <= self.asked {
            return;
        }
        self.asked = firsts.end;
        let (context, member) = (&self.context, self.member);
        let holders = exchange::holders(context).into_iter();
        let fetches = holders.map(|holder| fetch(context, member, holder, firsts.clone()));
        Handle::current().block_on(context.closing.run_until_cancelled(join_all(fetches)));
        let copied = segment::list(&copy_folder(&context.audit.folder, member));
        for file in copied.unwrap_or_default().into_iter().rev() {
            if firsts.contains(&file.0) {
                self.files.push_front(file);
            }
        }
    }
}

impl Iterator for Segments {
    type Item = Segment;

    fn next(&mut self) -> Option<Segment> {
        let (first, path) = self.files.pop_front()?;
        let (own, end) = (self.read((first, &path)), self.next_first());
        if own.content.flaws.is_empty() && own.content.records.len() as u64 >= end - first {
            return Some(own);
        }
        self.mend(first..end);
        let copied = self.files.pop_front_if(|(copied, _)| *copied == first);
        let copied = copied.map(|(_, path)| self.read((first, &path)));
        let is_better = |copied: &Segment| copied.content.records.len() > own.content.records.len();
        Some(copied.filter(is_better).unwrap_or(own))
    }
}

/// Offers the copy of `member`'s log those segments of `holder` that begin in this range.
async fn fetch(
    context: &NodeContext,
    member: NodeId,
    holder: NodeId,
    firsts: Range<u64>,
) -> Result<(), Status> {
    let request = AuditCopyRequest {
        member: member.0,
        segment: firsts.start.saturating_sub(1),
        ..AuditCopyRequest::default()
    };
    let mut parts = exchange::open(context, holder, request).await?;
    let (mut first, mut bytes) = (0, Vec::new());
    loop {
        let part = exchange::next_part(&mut parts, PART_TIMEOUT).await?;
        let part = part.filter(|part| firsts.contains(&part.segment));
        if !bytes.is_empty() && part.as_ref().is_none_or(|part| part.segment != first) {
            let (copy, bytes) = (context.audit.copy(member), std::mem::take(&mut bytes));
            exchange::blocking(move || copy.improve(first, &bytes)).await?;
        }
        let Some(part) = part.filter(|_| bytes.len() < segment::MAX_BYTES) else {
            return Ok(());
        };
        first = part.segment;
        bytes.extend_from_slice(&part.data);
    }
}
