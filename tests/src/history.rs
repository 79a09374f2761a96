//! Histories: the requests of clients and their responses, as JSON lines.
//!
//! Invocations and returns are separate lines, so a checker sees which calls overlapped. A return is `ok`,
//! `fail` (not applied) or `unknown` (may have been applied, or may still be). Times are nanoseconds of a
//! monotonic clock since the start of the history.

use std::{
    fs::File,
    io::{BufRead, BufReader, BufWriter, Write},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use anyhow::Context as _;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Line {
    /// Nanoseconds since the history began.
    pub at_ns: u64,
    /// The number of the client.
    pub process: u64,
    /// What happened.
    #[serde(flatten)]
    pub event: Event,
}

/// The content of a line.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// A call starts. `operation` is unique in the history and becomes part of the write's note.
    Invoke {
        /// Its number.
        operation: u64,
        /// The request.
        call: Call,
    },
    /// A call succeeded.
    Ok {
        /// Its number.
        operation: u64,
        /// The response.
        answer: Answer,
    },
    /// A call was not applied.
    Fail {
        /// Its number.
        operation: u64,
        /// The reason for the failure.
        why: String,
    },
    /// A call may have been applied, or may still be.
    Unknown {
        /// Its number.
        operation: u64,
        /// The reason why the outcome is unknown.
        why: String,
    },
    /// A watcher starts at revision `from`.
    Watching {
        /// The first revision.
        from: u64,
    },
    /// A watcher received changes. Everything up to and including `revision` was delivered.
    Delivered {
        /// The last complete revision.
        revision: u64,
        /// In the order of delivery.
        changes: Vec<Change>,
    },
    /// A watcher received a snapshot.
    Reset {
        /// The snapshot's revision.
        revision: u64,
        /// Keys and their revisions.
        entries: Vec<(String, u64)>,
    },
    /// The holder of a lock was notified that it lost the lock.
    Lost {
        /// The lock.
        name: String,
        /// The hold's fencing token.
        token: u64,
    },
    /// A fault was injected.
    Fault {
        /// A description of the fault.
        what: String,
    },
}

/// A request. Values are unique within a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "call", rename_all = "snake_case")]
pub enum Call {
    /// A linearizable read.
    Get {
        /// The key to read.
        key: String,
    },
    /// An unconditional write.
    Put {
        /// The key to write.
        key: String,
        /// The value to write.
        value: String,
    },
    /// One transaction that writes the same value to several keys.
    PutMany {
        /// The keys to write.
        keys: Vec<String>,
        /// The value to write.
        value: String,
    },
    /// A write on the condition that the key is unchanged.
    CompareAndSet {
        /// The key to write.
        key: String,
        /// The expected value; none if the key must not exist.
        expected: Option<String>,
        /// The new value.
        value: String,
    },
    /// A deletion.
    Delete {
        /// The key to delete.
        key: String,
    },
    /// Waits for a lock.
    Lock {
        /// Its name.
        name: String,
    },
    /// Releases a lock.
    Release {
        /// Its name.
        name: String,
        /// The hold's token.
        token: u64,
    },
}

impl Call {
    /// The keys that it reads or writes.
    pub fn keys(&self) -> Vec<&str> {
        match self {
            Self::Get { key }
            | Self::Put { key, .. }
            | Self::CompareAndSet { key, .. }
            | Self::Delete { key } => vec![key],
            Self::PutMany { keys, .. } => keys.iter().map(String::as_str).collect(),
            Self::Lock { .. } | Self::Release { .. } => Vec::new(),
        }
    }

    /// Whether it reads or writes keys.
    pub fn is_of_the_keyspace(&self) -> bool {
        !self.keys().is_empty()
    }

    /// Whether it changes the keyspace.
    pub fn writes(&self) -> bool {
        !matches!(
            self,
            Self::Get { .. } | Self::Lock { .. } | Self::Release { .. }
        )
    }
}

/// A response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "snake_case")]
pub enum Answer {
    /// The answer to a get.
    Read {
        /// The value; none if the key does not exist.
        value: Option<String>,
        /// The revision of the last change of the key; 0 if it does not exist.
        modified: u64,
        /// The revision of the store.
        revision: u64,
    },
    /// Of a write that was applied.
    Written {
        /// The new revision.
        revision: u64,
    },
    /// Of a compare-and-set whose condition failed.
    Conflict {
        /// The revision found; 0 if the key does not exist.
        found: u64,
    },
    /// The answer to a delete.
    Deleted {
        /// Whether the key existed.
        existed: bool,
        /// The new revision; 0 if nothing was deleted.
        revision: u64,
    },
    /// Of a lock: held.
    Locked {
        /// The fencing token.
        token: u64,
    },
    /// The answer to a release.
    Released,
}

/// One changed key at one revision.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Change {
    /// The revision.
    pub revision: u64,
    /// The key.
    pub key: String,
    /// Its new value; none if it was deleted.
    pub value: Option<String>,
    /// The note of the write, which contains the number of the operation.
    pub note: String,
}

impl Change {
    /// The number of the operation that wrote it, if the load did.
    pub fn operation(&self) -> Option<u64> {
        self.note.strip_prefix(NOTE)?.parse().ok()
    }
}

/// The note of the write of operation `number`.
pub fn note(number: u64) -> String {
    format!("{NOTE}{number}")
}

/// A complete history, with the change log of the store.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// In order of time.
    pub lines: Vec<Line>,
    /// All committed changes by revision, read from the store at the end.
    pub changes: Vec<Change>,
}

impl History {
    /// Loads a history from JSON lines.
    pub fn load(path: &Path, changes: Vec<Change>) -> anyhow::Result<Self> {
        let file = File::open(path).with_context(|| format!("opening {}", path.display()))?;
        let lines = BufReader::new(file)
            .lines()
            .map(|line| Ok(serde_json::from_str(&line?)?))
            .collect::<anyhow::Result<_>>()?;
        Ok(Self { lines, changes })
    }

    /// Panics if a read or write did not succeed.
    #[track_caller]
    pub fn assert_no_request_failed(&self) {
        let mut failed = self.operations();
        failed.retain(|it| it.call.is_of_the_keyspace() && !matches!(it.outcome, Outcome::Ok(_)));
        if let Some(first) = failed.first() {
            panic!("{} requests failed, first {first:?}", failed.len());
        }
    }

    /// Every call with its outcome.
    pub fn operations(&self) -> Vec<Operation> {
        let mut operations: Vec<Operation> = Vec::new();
        let mut place = std::collections::HashMap::new();
        for line in &self.lines {
            match &line.event {
                Event::Invoke { operation, call } => {
                    place.insert(*operation, operations.len());
                    operations.push(Operation {
                        number: *operation,
                        process: line.process,
                        call: call.clone(),
                        invoked_ns: line.at_ns,
                        returned_ns: u64::MAX,
                        outcome: Outcome::Unknown("it never returned".into()),
                    });
                }
                Event::Ok { operation, .. }
                | Event::Fail { operation, .. }
                | Event::Unknown { operation, .. } => {
                    let Some(at) = place.get(operation) else {
                        continue;
                    };
                    let operation = &mut operations[*at];
                    (operation.returned_ns, operation.outcome) = match &line.event {
                        Event::Ok { answer, .. } => (line.at_ns, Outcome::Ok(answer.clone())),
                        Event::Fail { why, .. } => (line.at_ns, Outcome::Fail(why.clone())),
                        Event::Unknown { why, .. } => (u64::MAX, Outcome::Unknown(why.clone())),
                        _ => continue,
                    };
                }
                _ => {}
            }
        }
        operations
    }
}

/// A call with its outcome.
#[derive(Clone, Debug)]
pub struct Operation {
    /// Unique in the history.
    pub number: u64,
    /// The client that made the call.
    pub process: u64,
    /// What was asked.
    pub call: Call,
    /// When it began.
    pub invoked_ns: u64,
    /// When it returned; `u64::MAX` if the outcome is unknown.
    pub returned_ns: u64,
    /// How it ended.
    pub outcome: Outcome,
}

impl Operation {
    /// The new revision of an acknowledged write.
    pub fn revision(&self) -> Option<u64> {
        match &self.outcome {
            Outcome::Ok(Answer::Written { revision } | Answer::Deleted { revision, .. }) => {
                (*revision > 0).then_some(*revision)
            }
            _ => None,
        }
    }
}

/// How a call ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Succeeded.
    Ok(Answer),
    /// Not applied.
    Fail(String),
    /// May have been applied, or may still be.
    Unknown(String),
}

/// Records a history. Clones share it.
#[derive(Clone)]
pub struct Recorder(Arc<Inner>);

struct Inner {
    began: Instant,
    next: AtomicU64,
    acknowledged: AtomicU64,
    path: PathBuf,
    written: Mutex<Written>,
}

struct Written {
    file: BufWriter<File>,
    lines: Vec<Line>,
}

impl Recorder {
    /// Starts a history in a new file.
    pub fn create(path: &Path) -> anyhow::Result<Self> {
        let file = File::create(path).with_context(|| format!("creating {}", path.display()))?;
        Ok(Self(Arc::new(Inner {
            began: Instant::now(),
            next: AtomicU64::new(1),
            acknowledged: AtomicU64::new(0),
            path: path.to_path_buf(),
            written: Mutex::new(Written {
                file: BufWriter::new(file),
                lines: Vec::new(),
            }),
        })))
    }

    /// The number of the next operation.
    pub fn next_operation(&self) -> u64 {
        self.0.next.fetch_add(1, Ordering::Relaxed)
    }

    /// Records a line. The time is taken under the lock, so lines are ordered by time.
    pub fn record(&self, process: u64, event: Event) {
        if matches!(
            event,
            Event::Ok {
                answer: Answer::Written { .. },
                ..
            }
        ) {
            self.0.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        let mut written = self.0.written.lock();
        let at_ns = u64::try_from(self.0.began.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let line = Line {
            at_ns,
            process,
            event,
        };
        // If the file cannot be written, the history is checked from memory.
        if serde_json::to_writer(&mut written.file, &line).is_ok() {
            let _ = written.file.write_all(b"\n");
        }
        written.lines.push(line);
    }

    /// Records the start of a call and returns its number.
    pub fn invoke(&self, process: u64, call: Call) -> u64 {
        let operation = self.next_operation();
        self.record(process, Event::Invoke { operation, call });
        operation
    }

    /// Number of acknowledged writes.
    pub fn acknowledged(&self) -> u64 {
        self.0.acknowledged.load(Ordering::Relaxed)
    }

    /// The file of the history.
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// The lines so far. Flushes them to the file.
    pub fn lines(&self) -> Vec<Line> {
        let mut written = self.0.written.lock();
        let _ = written.file.flush();
        written.lines.clone()
    }
}

const NOTE: &str = "operation ";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recorded_history_loads_unchanged() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("history.jsonl");
        let recorder = Recorder::create(&path).unwrap();
        let call = Call::Put {
            key: "a".into(),
            value: "1".into(),
        };
        let first = recorder.invoke(7, call.clone());
        let second = recorder.invoke(8, Call::Get { key: "a".into() });
        let written = Answer::Written { revision: 1 };
        recorder.record(
            7,
            Event::Ok {
                operation: first,
                answer: written.clone(),
            },
        );
        recorder.record(
            8,
            Event::Unknown {
                operation: second,
                why: "gone".into(),
            },
        );
        let lines = recorder.lines();

        let history = History::load(&path, Vec::new()).unwrap();
        assert_eq!(history.lines, lines);
        let operations = history.operations();
        assert_eq!(operations[0].call, call);
        assert_eq!(operations[0].outcome, Outcome::Ok(written));
        assert!(operations[0].invoked_ns < operations[0].returned_ns);
        assert_eq!(operations[1].returned_ns, u64::MAX);
    }

    #[test]
    fn a_note_names_its_operation() {
        let change = |note: String| Change {
            revision: 1,
            key: "k".into(),
            value: None,
            note,
        };
        assert_eq!(change(note(42)).operation(), Some(42));
        assert_eq!(change("by hand".into()).operation(), None);
    }
}
