//! Merges the logs of several members by time, selects records, and verifies every segment that it reads.

use std::vec;

use holdfast_model::secret;
use holdfast_proto::v1::{AuditRecord, AuditReport, AuditSearchRequest, AuditSearchResponse};

use super::{
    RECOVER, RESTORE,
    entry::expand,
    format::Hash,
    mend::{Segment, Segments},
    retention::Retention,
    segment,
    verify::Checker,
};
use crate::dir::generation::utc;

/// A search in progress. Its methods block on the disk.
pub(crate) struct Search {
    filter: AuditSearchRequest,
    logs: Vec<Scan>,
    gaps: Vec<String>,
}

/// Reads one log, with one segment in memory.
pub(crate) struct Scan {
    member: u64,
    name: String,
    segments: Segments,
    records: vec::IntoIter<(AuditRecord, Hash)>,
    checker: Checker,
    /// Set if records from the requested time have been deleted.
    begins: Option<AuditRecord>,
    /// The oldest record that is kept.
    oldest: Option<AuditRecord>,
}

impl Scan {
    /// Leaves out segments that end before `since_ms`.
    pub(crate) fn new(
        (member, name): (u64, String),
        mut segments: Segments,
        mut checker: Checker,
        since_ms: u64,
        (retention, now_ms): (Retention, u64),
    ) -> Self {
        let firsts: Vec<_> = segments
            .files
            .iter()
            .map(|(_, path)| segment::first_record(path))
            .collect();
        let is_earlier = |pair: &&[Option<AuditRecord>]| match pair {
            // The order of the two shows that the clock was not set back.
            [Some(own), Some(next)] => own.at_ms <= next.at_ms && next.at_ms < since_ms,
            _ => false,
        };
        let skipped = firsts.windows(2).take_while(is_earlier).count();
        let first = firsts.into_iter().next().flatten();
        if skipped > 0
            || first
                .as_ref()
                .is_some_and(|first| retention.is_over(first.at_ms, now_ms))
        {
            checker.allow_later_start();
        }
        segments.files.drain(..skipped);
        Self {
            member,
            name,
            segments,
            records: Vec::new().into_iter(),
            checker,
            oldest: first.clone(),
            begins: first.filter(|first| {
                let is_expected = since_ms == 0 && retention.is_over(first.at_ms, now_ms);
                first.sequence > 1 && first.at_ms > since_ms && !is_expected
            }),
        }
    }

    /// The time of the next record.
    fn peek(&mut self) -> Option<u64> {
        while self.records.as_slice().is_empty() {
            let Segment {
                first,
                content,
                unreadable,
            } = self.segments.next()?;
            self.checker.content(first, &content, unreadable.as_deref());
            self.records = content.records.into_iter();
        }
        self.records
            .as_slice()
            .first()
            .map(|(record, _)| record.at_ms)
    }

    /// Verifies the rest.
    pub(crate) fn report(mut self) -> AuditReport {
        while self.peek().is_some() {
            self.records = Vec::new().into_iter();
        }
        let head = self.segments.head;
        self.checker.finish((head.sequence, head.hash))
    }

    fn gaps(self) -> Vec<String> {
        let name = self.name.clone();
        let begins = self.begins.as_ref().map(|first| {
            let (sequence, at) = (first.sequence, utc(first.at_ms));
            format!("records before {sequence} ({at}) are no longer kept")
        });
        let damages = self.report().damages.into_iter().take(MAX_GAPS);
        let gaps = begins
            .into_iter()
            .chain(damages.map(|damage| damage.message));
        gaps.map(|gap| format!("{name}: {gap}")).collect()
    }
}

impl Search {
    /// `gaps` are known beforehand.
    pub(crate) fn new(mut filter: AuditSearchRequest, logs: Vec<Scan>, gaps: Vec<String>) -> Self {
        filter.action.make_ascii_lowercase();
        Self { filter, logs, gaps }
    }

    /// The time from which on all logs are kept. A member that has joined later does not shorten that.
    pub(crate) fn reach_ms(&self) -> u64 {
        let oldest = || self.logs.iter().filter_map(|log| log.oldest.as_ref());
        let shortened = oldest().filter(|record| record.sequence > 1);
        let shortened = shortened.map(|record| record.at_ms).max();
        let earliest = oldest().map(|record| record.at_ms).min();
        shortened.or(earliest).unwrap_or(0)
    }

    /// The next response, and the rest of the search unless it is the last.
    pub(crate) fn next(mut self) -> (AuditSearchResponse, Option<Self>) {
        let mut response = AuditSearchResponse::default();
        for _ in 0..MAX_READ {
            let waiting = self
                .logs
                .iter_mut()
                .filter_map(|log| Some((log.peek()?, log)));
            let oldest = waiting.min_by_key(|(at_ms, _)| *at_ms);
            let Some(((record, _), member)) =
                oldest.and_then(|(_, log)| Some((log.records.next()?, log.member)))
            else {
                self.gaps.extend(self.logs.into_iter().flat_map(Scan::gaps));
                response.gaps = self.gaps;
                return (response, None);
            };
            if [RESTORE, RECOVER].contains(&&*record.act) && record.at_ms >= self.filter.since_ms {
                let (act, at) = (record.act.replace('/', " "), utc(record.at_ms));
                self.gaps.push(format!("{act} at {at}: {}", record.reason));
            }
            for record in expand(record).into_iter().filter(|it| self.matches(it)) {
                response.records.push(record);
                response.members.push(member);
            }
            if response.records.len() >= MAX_RECORDS {
                break;
            }
        }
        (response, Some(self))
    }

    fn matches(&self, record: &AuditRecord) -> bool {
        let filter = &self.filter;
        record.at_ms >= filter.since_ms
            && (filter.until_ms == 0 || record.at_ms < filter.until_ms)
            && (filter.identity.is_empty() || record.identity == filter.identity)
            && [&record.target[..], secret::final_key(&record.target)]
                .iter()
                .any(|key| key.starts_with(&filter.prefix))
            && (filter.action.is_empty()
                || record.act.to_ascii_lowercase().contains(&filter.action))
    }
}

/// For each response.
const MAX_RECORDS: usize = 1_000;
const MAX_READ: usize = 100_000;
/// For each log.
const MAX_GAPS: usize = 100;
