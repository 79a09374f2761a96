//! The writer thread. Records that arrive during a sync share the next one.

use std::{
    sync::Arc,
    thread::{self, JoinHandle},
};

use holdfast_os::reserve::Reserve;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    entry::Entry,
    format::Hash,
    journal::{Head, Journal, JournalError},
};

/// A job for the writer thread.
pub(super) enum Job {
    /// Records an entry and reports whether it is on disk.
    Record { entry: Entry, done: Done },
    /// The same, in reserved space if the disk is full.
    RecordInReserve { entry: Entry, done: Done },
    /// Records an entry if possible.
    Note(Entry),
    /// Continues after an anchored record, and reports whether the log contains it or the notice of its loss.
    ContinueAfter {
        anchor: (u64, Hash),
        confirmed: Option<Head>,
        done: Done,
    },
    /// Appends nothing more to this segment.
    Close(u64),
}

/// Takes the result of a job.
pub(super) type Done = oneshot::Sender<Result<(), Refused>>;

/// Why an entry was not recorded.
pub(super) type Refused = Arc<str>;

/// The published state of the writer thread.
#[derive(Clone)]
pub(super) struct WriterStatus {
    /// The newest record on disk.
    pub(super) head: Arc<watch::Sender<Head>>,
    /// The error of the last write, if it failed.
    pub(super) problem: Arc<Mutex<Option<Refused>>>,
}

/// Starts the thread. It ends when all senders of jobs are dropped.
pub(super) fn start(
    journal: Journal,
    reserve: Reserve,
    jobs: mpsc::Receiver<Job>,
    status: WriterStatus,
    now_ms: impl Fn() -> u64 + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    let writer = Writer {
        journal,
        reserve,
        status,
    };
    thread::Builder::new()
        .name("audit".to_owned())
        .spawn(move || writer.run(jobs, now_ms))
}

struct Writer {
    journal: Journal,
    reserve: Reserve,
    status: WriterStatus,
}

impl Writer {
    fn run(mut self, mut jobs: mpsc::Receiver<Job>, now_ms: impl Fn() -> u64) {
        let opened = self.journal.open(now_ms());
        drop(self.settle(opened));
        let mut batch = Vec::with_capacity(MAX_BATCH);
        while jobs.blocking_recv_many(&mut batch, MAX_BATCH) > 0 {
            let (mut entries, mut waiting) = (Vec::new(), Vec::new());
            let (mut vital_entries, mut vital_waiting) = (Vec::new(), Vec::new());
            for job in batch.drain(..) {
                match job {
                    Job::Record { entry, done } => {
                        entries.push(entry);
                        waiting.push(done);
                    }
                    Job::RecordInReserve { entry, done } => {
                        vital_entries.push(entry);
                        vital_waiting.push(done);
                    }
                    Job::Note(entry) => entries.push(entry),
                    Job::ContinueAfter {
                        anchor,
                        confirmed,
                        done,
                    } => {
                        let before = self.journal.head();
                        let went_on = self.journal.continue_after(anchor, confirmed, now_ms());
                        // Only a write shows that the disk works again.
                        drop(done.send(match went_on {
                            Ok(()) if self.journal.head() == before => Ok(()),
                            went_on => self.settle(went_on),
                        }));
                    }
                    Job::Close(segment) => self.journal.close(segment),
                }
            }
            if !entries.is_empty() {
                let appended = self.journal.append(entries, now_ms());
                self.answer(waiting, appended);
            }
            if !vital_entries.is_empty() {
                let appended = self.append_in_reserve(&vital_entries, now_ms());
                self.answer(vital_waiting, appended);
            }
        }
    }

    fn append_in_reserve(&mut self, entries: &[Entry], at_ms: u64) -> Result<(), JournalError> {
        let append = || match self.journal.append(entries.to_vec(), at_ms) {
            Err(JournalError::Io(error)) => Err(error),
            other => Ok(other),
        };
        self.reserve.spend(append)?
    }

    fn answer(&self, waiting: Vec<Done>, result: Result<(), JournalError>) {
        let answer = self.settle(result);
        for done in waiting {
            // A caller that no longer waits had a timeout.
            drop(done.send(answer.clone()));
        }
    }

    /// Publishes the result of a write.
    fn settle(&self, result: Result<(), JournalError>) -> Result<(), Refused> {
        let head = self.journal.head();
        self.status
            .head
            .send_if_modified(|known| std::mem::replace(known, head) != head);
        let refused = result.err().map(|error| Refused::from(error.to_string()));
        let mut problem = self.status.problem.lock();
        match (&*problem, &refused) {
            (None, Some(why)) => {
                tracing::error!(%why, "cannot write the audit log: reading secrets and administration are refused");
            }
            (Some(_), None) => tracing::info!("the audit log works again"),
            _ => {}
        }
        problem.clone_from(&refused);
        refused.map_or(Ok(()), Err)
    }
}

/// Records per sync.
const MAX_BATCH: usize = 256;
