//! The queue of a reporter: the latest report on each subject, and when to send it. Uses no clock
//! and no network.
//!
//! Invariants:
//! 1. Only the latest report on each subject is kept.
//! 2. A first report is due at once, a changed one after a short delay, and an unchanged one with
//!    the next repetition.
//! 3. A report that is queued while another one is being sent stays due, whatever the outcome.
//! 4. Reports on the same subject are at least [`MIN_INTERVAL`] apart. This limits the load if a
//!    thousand instances see the same change, or a subject changes often.

use std::{
    collections::BTreeMap,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use holdfast_proto::v1;

use super::{
    Report, Subject,
    report::{cut, millis},
};

pub(super) struct ReportQueue {
    instance: String,
    program: String,
    /// A random id of this process.
    run: u64,
    /// Shared by all reporters of the process, so that a later report always has a higher number.
    sequence: &'static AtomicU64,
    subjects: BTreeMap<Subject, QueuedReport>,
}

struct QueuedReport {
    report: Report,
    /// The time to which the report's age refers.
    received_at: Instant,
    /// Since when the report is unchanged.
    since: Instant,
    due: Instant,
    /// The earliest time for the next report.
    not_before: Instant,
    is_unsent: bool,
    /// Incremented with each changed report.
    version: u64,
    refused: Option<String>,
}

/// Reports to send.
pub(super) struct Batch {
    /// The versions of the reports.
    pub(super) versions: Vec<(Subject, u64)>,
    pub(super) reports: Vec<v1::FleetReport>,
}

impl ReportQueue {
    pub(super) fn new(instance: &str, program: &str) -> Self {
        let name = |text| cut(text, holdfast_proto::limits::FLEET_NAME_BYTES);
        Self {
            instance: name(instance),
            program: name(program),
            run: *PROCESS_ID.get_or_init(rand::random),
            sequence: &SEQUENCE,
            subjects: BTreeMap::new(),
        }
    }

    /// Queues a report. Returns whether it differs from the previous one; it is then due after
    /// `delay` at the earliest.
    pub(super) fn push(&mut self, report: Report, now: Instant, delay: Duration) -> bool {
        match self.subjects.get_mut(&report.subject) {
            Some(entry) if entry.report.is_unchanged(&report) => {
                entry.report = report;
                entry.received_at = now;
                false
            }
            Some(entry) => {
                let soon = entry.not_before.max(now + delay);
                *entry = QueuedReport {
                    version: entry.version + 1,
                    not_before: entry.not_before,
                    // Further changes do not postpone a pending report.
                    due: if entry.is_unsent {
                        entry.due.min(soon)
                    } else {
                        soon
                    },
                    ..QueuedReport::new(report, now)
                };
                true
            }
            None => {
                let subject = report.subject.clone();
                self.subjects
                    .insert(subject, QueuedReport::new(report, now));
                true
            }
        }
    }

    /// Removes a subject.
    pub(super) fn drop_subject(&mut self, subject: &Subject) {
        self.subjects.remove(subject);
    }

    /// When the next report is due.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.subjects.values().map(|entry| entry.due).min()
    }

    /// Returns the due reports, and those to be repeated soon; at most `max_reports`.
    pub(super) fn next_batch(&mut self, now: Instant, max_reports: usize) -> Batch {
        let mut batch = Batch {
            versions: Vec::new(),
            reports: Vec::new(),
        };
        if self.next_due().is_none_or(|next| next > now) {
            return batch;
        }
        let mut ready: Vec<_> = self
            .subjects
            .iter()
            .filter(|(_, entry)| entry.due <= now + BATCH_WINDOW)
            .collect();
        ready.sort_by_key(|(_, entry)| (!entry.is_unsent, entry.due));
        for (subject, entry) in ready.into_iter().take(max_reports) {
            batch.versions.push((subject.clone(), entry.version));
            batch.reports.push(v1::FleetReport {
                instance: self.instance.clone(),
                program: self.program.clone(),
                version: env!("CARGO_PKG_VERSION").to_owned(),
                run: self.run,
                sequence: self.sequence.fetch_add(1, Ordering::Relaxed),
                held_ms: millis(now.saturating_duration_since(entry.since)),
                age_ms: entry.report.age.map_or(0, |age| {
                    millis(age.saturating_add(now.saturating_duration_since(entry.received_at)))
                }),
                ..entry.report.to_wire()
            });
        }
        batch
    }

    /// Marks reports as delivered, and schedules their repetition at `again`.
    pub(super) fn mark_sent(&mut self, versions: &[(Subject, u64)], now: Instant, again: Instant) {
        for (subject, version) in versions {
            let Some(entry) = self.subjects.get_mut(subject) else {
                continue;
            };
            entry.not_before = now + MIN_INTERVAL;
            if entry.version == *version {
                (entry.due, entry.is_unsent, entry.refused) = (again, false, None);
            } else {
                entry.due = entry.due.max(entry.not_before);
            }
        }
    }

    /// Makes all unsent reports due now.
    pub(super) fn flush(&mut self, now: Instant) {
        let new = self.subjects.values_mut().filter(|entry| entry.is_unsent);
        new.for_each(|entry| entry.due = entry.due.min(now));
    }

    /// Marks a report as rejected. Returns whether the reason is new.
    pub(super) fn mark_refused(
        &mut self,
        version: &(Subject, u64),
        why: &str,
        again: Instant,
    ) -> bool {
        let Some(entry) = self.current(&version.0, version.1) else {
            return false;
        };
        let is_known = entry.refused.as_deref() == Some(why);
        (entry.due, entry.is_unsent) = (again, false);
        entry.refused = Some(why.to_owned());
        !is_known
    }

    /// Schedules another attempt for these reports.
    pub(super) fn mark_failed(&mut self, versions: &[(Subject, u64)], again: Instant) {
        for (subject, version) in versions {
            if let Some(entry) = self.current(subject, *version) {
                entry.due = again;
            }
        }
    }

    /// The number of subjects whose latest report was not delivered.
    pub(super) fn unsent(&self) -> usize {
        self.subjects
            .values()
            .filter(|entry| entry.is_unsent)
            .count()
    }

    /// The reason for a rejection, if there is one.
    pub(super) fn refusal(&self) -> Option<String> {
        let refused = self
            .subjects
            .values()
            .find_map(|entry| entry.refused.as_ref());
        refused.cloned()
    }

    pub(super) fn run(&self) -> u64 {
        self.run
    }

    pub(super) fn instance(&self) -> &str {
        &self.instance
    }

    /// The queued report, unless a newer version replaced it.
    fn current(&mut self, subject: &Subject, version: u64) -> Option<&mut QueuedReport> {
        let entry = self.subjects.get_mut(subject)?;
        (entry.version == version).then_some(entry)
    }
}

impl Batch {
    /// The reports with their durations extended by `passed`.
    pub(super) fn reports_after(&self, passed: Duration) -> Vec<v1::FleetReport> {
        let mut reports = self.reports.clone();
        for report in &mut reports {
            report.held_ms += millis(passed);
            report.age_ms += millis(passed);
        }
        reports
    }
}

impl QueuedReport {
    fn new(report: Report, now: Instant) -> Self {
        Self {
            report,
            received_at: now,
            since: now,
            due: now,
            not_before: now,
            is_unsent: true,
            version: 0,
            refused: None,
        }
    }
}

static PROCESS_ID: OnceLock<u64> = OnceLock::new();
static SEQUENCE: AtomicU64 = AtomicU64::new(1);
/// The minimum time between two reports on a subject.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Repetitions due within this time are sent with the current batch.
const BATCH_WINDOW: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(prefix: &str, revision: u64) -> Report {
        Report::applied(Subject::config(prefix), revision)
    }

    fn later(start: Instant, seconds: u64) -> Instant {
        start + Duration::from_secs(seconds)
    }

    fn revisions(batch: &Batch) -> Vec<u64> {
        batch.reports.iter().map(|report| report.revision).collect()
    }

    #[test]
    fn only_the_latest_report_on_a_subject_is_sent() {
        let (mut queue, start) = (ReportQueue::new("i", "p"), Instant::now());
        for revision in 1..=50 {
            assert!(queue.push(applied("a/", revision), start, Duration::ZERO));
        }
        queue.push(applied("b/", 3), start, Duration::ZERO);
        let batch = queue.next_batch(start, 100);
        assert_eq!(revisions(&batch), [50, 3]);
        assert_eq!(queue.unsent(), 2);
        queue.mark_sent(&batch.versions, later(start, 0), later(start, 60));
        assert_eq!(queue.unsent(), 0);
        assert!(queue.next_batch(start, 100).reports.is_empty());
    }

    #[test]
    fn an_unchanged_report_waits_for_its_repetition_and_updates_its_age() {
        let (mut queue, start) = (ReportQueue::new("i", "p"), Instant::now());
        let aged = |seconds| Report {
            age: Some(Duration::from_secs(seconds)),
            ..applied("a/", 1)
        };
        queue.push(aged(1), start, Duration::ZERO);
        let batch = queue.next_batch(start, 100);
        let first = batch.reports[0].sequence;
        queue.mark_sent(&batch.versions, later(start, 0), later(start, 60));
        assert!(!queue.push(aged(2), later(start, 30), Duration::ZERO));
        assert!(queue.next_batch(later(start, 59), 100).reports.is_empty());
        let batch = queue.next_batch(later(start, 70), 100);
        assert_eq!(
            batch.reports[0].held_ms, 70_000,
            "unchanged since the start"
        );
        assert_eq!(batch.reports[0].age_ms, 42_000, "the age was 2 s, 40 s ago");
        assert!(batch.reports[0].sequence > first);
    }

    #[test]
    fn a_report_queued_during_a_send_stays_due() {
        let (mut queue, start) = (ReportQueue::new("i", "p"), Instant::now());
        queue.push(applied("a/", 1), start, Duration::ZERO);
        let first = queue.next_batch(start, 100);
        queue.push(applied("a/", 2), start, Duration::ZERO);
        queue.mark_sent(&first.versions, later(start, 0), later(start, 60));
        assert_eq!(queue.unsent(), 1);
        assert_eq!(queue.next_due(), Some(start + MIN_INTERVAL));
        // The failure of the previous report does not delay it.
        queue.mark_failed(&first.versions, later(start, 60));
        assert_eq!(revisions(&queue.next_batch(start + MIN_INTERVAL, 100)), [2]);
    }

    #[test]
    fn a_frequently_changing_subject_is_rate_limited_but_not_postponed() {
        let (mut queue, start) = (ReportQueue::new("i", "p"), Instant::now());
        let delay = Duration::from_millis(300);
        let mut sent = Vec::new();
        for tick in 0..1_000 {
            let now = start + Duration::from_millis(tick * 10);
            queue.push(applied("a/", tick + 1), now, delay);
            let batch = queue.next_batch(now, 100);
            sent.extend(revisions(&batch));
            queue.mark_sent(&batch.versions, now, later(now, 60));
        }
        assert!((8..=11).contains(&sent.len()), "{sent:?} in ten seconds");
    }

    #[test]
    fn flush_makes_unsent_reports_due_at_once() {
        let (mut queue, start) = (ReportQueue::new("i", "p"), Instant::now());
        queue.push(applied("a/", 1), start, Duration::ZERO);
        let batch = queue.next_batch(start, 100);
        queue.mark_sent(&batch.versions, start, later(start, 60));
        queue.push(applied("a/", 2), start, Duration::ZERO);
        assert!(queue.next_batch(start, 100).reports.is_empty());
        queue.flush(start);
        assert_eq!(revisions(&queue.next_batch(start, 100)), [2]);
    }

    #[test]
    fn a_failed_report_is_retried_with_its_original_start_time() {
        let (mut queue, start) = (ReportQueue::new("i", "p"), Instant::now());
        queue.push(applied("a/", 1), start, Duration::ZERO);
        let batch = queue.next_batch(start, 100);
        queue.mark_failed(&batch.versions, later(start, 5));
        assert!(queue.next_batch(later(start, 4), 100).reports.is_empty());
        assert_eq!(queue.unsent(), 1);
        let batch = queue.next_batch(later(start, 900), 100);
        assert_eq!(batch.reports[0].held_ms, 900_000);
    }

    #[test]
    fn a_rejection_is_reported_once_and_kept() {
        let (mut queue, start) = (ReportQueue::new("i", "p"), Instant::now());
        queue.push(applied("a/", 1), start, Duration::ZERO);
        let batch = queue.next_batch(start, 100);
        assert!(queue.mark_refused(&batch.versions[0], "not yours", later(start, 60)));
        let batch = queue.next_batch(later(start, 60), 100);
        assert!(!queue.mark_refused(&batch.versions[0], "not yours", later(start, 120)));
        assert_eq!(queue.refusal().as_deref(), Some("not yours"));
        let batch = queue.next_batch(later(start, 120), 100);
        queue.mark_sent(&batch.versions, later(start, 120), later(start, 180));
        assert_eq!(queue.refusal(), None);
    }

    #[test]
    fn new_reports_are_sent_before_repetitions() {
        let (mut queue, start) = (ReportQueue::new("i", "p"), Instant::now());
        queue.push(applied("a/", 1), start, Duration::ZERO);
        queue.push(applied("b/", 1), start, Duration::ZERO);
        let batch = queue.next_batch(start, 100);
        queue.mark_sent(&batch.versions, later(start, 0), later(start, 60));
        queue.push(applied("c/", 9), later(start, 61), Duration::ZERO);
        assert_eq!(revisions(&queue.next_batch(later(start, 61), 1)), [9]);
    }
}
