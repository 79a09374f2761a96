//! A history that fails at run time is rebuilt while the store is in use.

use std::time::Duration;

use super::*;
use crate::faulty::{Fault, FaultyHistory, Switch};

/// Switches of all engines that a store has opened, the newest last.
#[derive(Clone, Default)]
struct Engines(Arc<Mutex<Vec<Switch>>>);

impl Engines {
    /// A store whose engines can be made to fail.
    fn open(&self, dir: &Path) -> Subject {
        let engines = self.clone();
        let open_history = move |_: &Path| -> Result<Box<dyn HistoryEngine>, EngineError> {
            let engine = FaultyHistory::default();
            engines.0.lock().push(engine.switch.clone());
            Ok(Box::new(engine))
        };
        let options = StoreOptions {
            whole_log_until: None,
            open_history: Arc::new(open_history),
        };
        Subject::with(Store::open(dir, options).unwrap().0)
    }

    fn fail(&self, fault: Fault) {
        self.0.lock().last().unwrap().set(fault);
    }

    fn opened(&self) -> usize {
        self.0.lock().len()
    }
}

/// Writing a snapshot flushes the history, so it notices a failing engine.
fn snapshot_fails(store: &Store) {
    let written = store.prepare_snapshot(Bytes::new()).write();
    assert!(matches!(written, Err(SnapshotError::HistoryNotReady)));
}

#[test]
fn the_rows_of_earlier_engines_are_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let mut subject = Subject::open(dir.path());
    subject.put_values(1..=20);
    subject.store.close();
    let past = dir.path().join("past");
    std::fs::create_dir(past.join("aside")).unwrap();
    std::fs::remove_file(past.join("CONDITION")).unwrap();
    subject.reopen(dir.path());
    let folders = past
        .read_dir()
        .unwrap()
        .filter(|it| it.as_ref().unwrap().path().is_dir());
    assert_eq!(folders.count(), 1);
    check_history(&subject.store, 20);
}

#[test]
fn a_cancelled_snapshot_leaves_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let mut subject = Subject::open(dir.path());
    subject.put_values(1..=5);
    let job = subject.store.prepare_snapshot(Bytes::new());
    subject.store.cancel_snapshots();
    assert!(matches!(job.write(), Err(SnapshotError::Cancelled)));
    assert_eq!(
        dir.path().join("archive").read_dir().unwrap().count(),
        1,
        "only FORMAT"
    );
}

#[test]
fn history_is_rebuilt_after_a_write_error() {
    let (dir, engines) = (tempfile::tempdir().unwrap(), Engines::default());
    let mut subject = engines.open(dir.path());
    subject.put_values(1..=20);
    write_snapshot(&subject.store);
    subject.put_values(21..=25);
    engines.fail(Fault::Writes);
    snapshot_fails(&subject.store);
    eventually(|| engines.opened() == 2 && is_ready(&subject.store));
    check_history(&subject.store, 25);

    subject.put_values(26..=30);
    write_snapshot(&subject.store);
    assert_eq!(subject.store.newest_snapshot().unwrap().index, 30);
    check_history(&subject.store, 30);
    subject.store.close();
    subject.reopen(dir.path());
    check_history(&subject.store, 30);
}

#[test]
fn history_is_rebuilt_after_a_read_error() {
    let (dir, engines) = (tempfile::tempdir().unwrap(), Engines::default());
    let mut subject = engines.open(dir.path());
    subject.put_values(1..=20);
    write_snapshot(&subject.store);
    engines.fail(Fault::Reads);
    let large = "x".repeat(900_000);
    // Fills the window of recent changes, so that the oldest values are only in the history.
    for _ in 0..25 {
        subject.apply(put("push", large.clone()));
    }
    subject.store.0.history.flush().unwrap();
    let read = subject.store.value(&version("key", 15));
    assert_eq!(read, Err(HistoryError::Damaged));
    eventually(|| engines.opened() == 2 && is_ready(&subject.store));
    check_history(&subject.store, 45);
}

#[test]
fn a_rebuild_is_repeated_until_the_log_can_be_read() {
    let (dir, engines) = (tempfile::tempdir().unwrap(), Engines::default());
    let mut subject = engines.open(dir.path());
    subject.put_values(1..=20);
    write_snapshot(&subject.store);
    subject.store.replay_from(Box::new(|_| {
        Box::new(std::iter::once(Err(std::io::Error::other(
            "the log is missing",
        ))))
    }));
    subject.put_values(21..=25);
    engines.fail(Fault::Writes);
    snapshot_fails(&subject.store);
    eventually(|| engines.opened() >= 2 && !is_ready(&subject.store));
    let status = subject.store.history_status().to_string();
    assert!(
        status.contains("the log is missing") || status.contains("rebuilding"),
        "{status}"
    );
    snapshot_fails(&subject.store);
    subject.share_log();
    eventually(|| is_ready(&subject.store));
    check_history(&subject.store, 25);
    write_snapshot(&subject.store);
}

#[test]
fn values_that_leave_memory_during_a_rebuild_are_kept() {
    let (dir, engines) = (tempfile::tempdir().unwrap(), Engines::default());
    let mut subject = engines.open(dir.path());
    subject.put_values(1..=25);
    let (go, wait) = std::sync::mpsc::channel::<()>();
    let (asked, was_asked) = std::sync::mpsc::channel();
    let (log, wait) = (subject.log.clone(), Mutex::new(wait));
    subject.store.replay_from(Box::new(move |range| {
        asked.send(range.clone()).unwrap();
        wait.lock().recv().unwrap();
        let log = log.lock().clone();
        Box::new(range.map(move |index| Ok((context(index), log[index as usize - 1].clone()))))
    }));
    engines.fail(Fault::Writes);
    snapshot_fails(&subject.store);
    let range = was_asked.recv_timeout(Duration::from_secs(10)).unwrap();
    assert_eq!(range, 1..26);
    let large = "x".repeat(900_000);
    for number in 26..=45 {
        subject.apply(put("key", format!("value {number}")));
        subject.apply(put("push", large.clone()));
    }
    go.send(()).unwrap();
    eventually(|| is_ready(&subject.store));
    for meta in subject.store.read(|state| state.history(b"key")) {
        subject
            .store
            .value(&version("key", meta.revision.get()))
            .unwrap();
    }
    write_snapshot(&subject.store);
}
