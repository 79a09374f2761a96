use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use holdfast_core::{
    Body, Command, Context, LeaseChoice, Put, PutOperation, Refusal, State, VersionId,
};
use holdfast_proto::{
    Key, Revision, Timestamp, Value,
    log::v1::{LogId, SnapshotMeta},
};
use parking_lot::Mutex;
use prost::Message as _;

use super::{Recovered, Store, StoreOptions};
use crate::{
    HistoryError, HistoryStatus, LogPosition, LogState, OpenError, SnapshotError,
    history::{EngineError, HistoryEngine, HistoryRow, sled::SledHistory},
    testing::eventually,
};

mod backlog;
mod damage;
mod pins;
mod rebuild;
mod state_hashes;

/// A store with the log that consensus would keep. The first command has index 1.
struct Subject {
    store: Store,
    log: Arc<Mutex<Vec<Bytes>>>,
}

/// Ends the store's writes before its folder is deleted.
impl Drop for Subject {
    fn drop(&mut self) {
        self.store.close();
    }
}

fn put(key: &str, value: impl Into<Value>) -> Bytes {
    let put = PutOperation {
        seal: None,
        replaces_secret: false,
        key: Key::try_from(key).unwrap(),
        value: Some(value.into()),
        lease: LeaseChoice::Unbound,
        previous: false,
    };
    let body = Body::Put(Put {
        put,
        expected: None,
    });
    let (author, note) = (Arc::from("client/test"), Arc::from(""));
    Command {
        request: None,
        author,
        note,
        guard: None,
        body,
    }
    .encode()
}

fn open(dir: &Path) -> Store {
    Store::open(dir, StoreOptions::default()).unwrap().0
}

impl Subject {
    fn open(dir: &Path) -> Self {
        Self::with(open(dir))
    }

    fn with(store: Store) -> Self {
        let subject = Self {
            store,
            log: Arc::default(),
        };
        subject.share_log();
        subject
    }

    fn apply(&mut self, command: Bytes) {
        let index = {
            let mut log = self.log.lock();
            log.push(command.clone());
            log.len() as u64
        };
        apply(&self.store, index, [command]);
    }

    /// Puts `value N` under one key for each N.
    fn put_values(&mut self, numbers: std::ops::RangeInclusive<u64>) {
        for number in numbers {
            self.apply(put("key", format!("value {number}")));
        }
    }

    /// Restarts the store. As consensus does, applies the log behind the snapshot again.
    fn reopen(&mut self, dir: &Path) {
        self.reopen_with(dir, StoreOptions::default());
    }

    fn reopen_with(&mut self, dir: &Path, options: StoreOptions) {
        let (store, recovered) = Store::open(dir, options).unwrap();
        self.store = store;
        self.share_log();
        self.replay(recovered.snapshot_index);
    }

    fn replay(&self, snapshot_index: u64) {
        let rest = self.log.lock()[snapshot_index as usize..].to_vec();
        apply(&self.store, snapshot_index + 1, rest);
    }

    /// Lets the store read the log.
    fn share_log(&self) {
        let log = self.log.clone();
        self.store.replay_from(Box::new(move |range| {
            let log = log.lock();
            let commands: Vec<_> = range
                .map(|index| Ok((context(index), log[index as usize - 1].clone())))
                .collect();
            Box::new(commands.into_iter())
        }));
    }
}

fn apply(store: &Store, from: u64, commands: impl IntoIterator<Item = Bytes>) {
    let batch = commands
        .into_iter()
        .enumerate()
        .map(|(offset, command)| (context(from + offset as u64), command));
    for reply in store.apply(batch) {
        assert_eq!(reply.refusal(), None::<&Refusal>);
    }
}

fn context(index: u64) -> Context {
    let at = Timestamp::from_millis(1_000 * index);
    Context { index, term: 1, at }
}

fn version(key: &str, revision: u64) -> VersionId {
    let key = Key::try_from(key).unwrap();
    VersionId {
        key,
        revision: Revision::new(revision).unwrap(),
    }
}

fn is_ready(store: &Store) -> bool {
    store.history_status() == HistoryStatus::Ready
}

fn write_snapshot(store: &Store) {
    eventually(|| is_ready(store));
    store
        .prepare_snapshot(Bytes::from_static(b"meta"))
        .write()
        .unwrap();
}

/// The text of a version, once the history is ready.
fn text(store: &Store, id: &VersionId) -> Result<String, HistoryError> {
    eventually(|| is_ready(store));
    match store.value(id)? {
        Value::Text(text) => Ok(text),
        other => panic!("{other:?}"),
    }
}

/// A store with 25 versions of a key, of which 20 are kept. The snapshot ends at the 20th.
fn with_history(dir: &Path) -> Subject {
    let mut subject = Subject::open(dir);
    subject.put_values(1..=20);
    write_snapshot(&subject.store);
    subject.put_values(21..=25);
    subject
}

/// Every version in the state has its value, and others have none.
fn check_history(store: &Store, newest: u64) {
    let known = store.read(|state| state.history(b"key"));
    assert!(known.len() >= 20);
    for meta in known {
        let number = meta.revision.get();
        assert_eq!(
            text(store, &version("key", number)),
            Ok(format!("value {number}"))
        );
    }
    assert_eq!(
        text(store, &version("key", newest + 1)),
        Err(HistoryError::Missing)
    );
}

fn rows_folder(dir: &Path) -> PathBuf {
    let entries = fs::read_dir(dir.join("past")).unwrap();
    let names = entries.map(|entry| entry.unwrap().path());
    let is_rows = |path: &PathBuf| path.to_str().unwrap().contains("/rows-");
    names.filter(is_rows).max().unwrap()
}

fn newest_snapshot(dir: &Path) -> PathBuf {
    open(dir).newest_snapshot().unwrap().path
}

#[test]
fn snapshot_and_log_restore_the_state() {
    let dir = tempfile::tempdir().unwrap();
    let mut subject = with_history(dir.path());
    let hash = subject.store.view().hash();
    let rows = rows_folder(dir.path());
    subject.store.close();
    let (second, recovered) = Store::open(dir.path(), StoreOptions::default()).unwrap();
    assert_eq!(recovered.meta.as_deref(), Some(&b"meta"[..]));
    assert_eq!(recovered.snapshot_index, 20);
    // The closed store still exists, but has released its files.
    assert_eq!(rows_folder(dir.path()), rows);
    drop(second);
    subject.reopen(dir.path());
    assert_eq!(subject.store.view().hash(), hash);
    assert_eq!(subject.store.applied(), 25);
    assert_eq!(subject.store.hash_at(25), Some(hash));
    check_history(&subject.store, 25);
}

#[test]
fn a_received_snapshot_replaces_state_and_history() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let subject = with_history(from.path());
    let mut other = Subject::open(to.path());
    other.apply(put("something", "else"));
    let file = subject.store.newest_snapshot().unwrap();
    let mut incoming = other.store.incoming_snapshot().unwrap();
    for chunk in fs::read(&file.path).unwrap().chunks(100) {
        incoming.write(chunk).unwrap();
    }
    let revisions = other.store.revisions();
    assert_eq!(&other.store.install(incoming).unwrap()[..], b"meta");
    assert_eq!(*revisions.borrow(), 20);
    other.log = subject.log.clone();
    other.share_log();
    other.replay(20);
    assert_eq!(other.store.view().hash(), subject.store.view().hash());
    check_history(&other.store, 25);
    other.store.close();
    other.reopen(to.path());
    check_history(&other.store, 25);
}

#[test]
fn a_damaged_received_snapshot_changes_nothing() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let file = with_history(from.path()).store.newest_snapshot().unwrap();
    let bytes = fs::read(file.path).unwrap();
    let other = open(to.path());
    let mut damaged: Vec<Vec<u8>> = Vec::new();
    for offset in (0..bytes.len()).step_by(7) {
        let mut flipped = bytes.clone();
        flipped[offset] ^= 4;
        damaged.push(flipped);
        damaged.push(bytes[..offset].to_vec());
    }
    for damaged in damaged {
        let mut incoming = other.incoming_snapshot().unwrap();
        incoming.write(&damaged).unwrap();
        let error = other.install(incoming).unwrap_err();
        let expected = matches!(
            error,
            SnapshotError::Damaged { .. } | SnapshotError::Newer { .. }
        );
        assert!(expected, "{error}");
        assert_eq!(other.view().revision(), 0);
    }
    assert_eq!(other.newest_snapshot(), None);
    let files = fs::read_dir(to.path().join("archive")).unwrap().count();
    assert_eq!(files, 1, "only the marker is left");
}

#[test]
fn a_damaged_snapshot_is_reported_with_its_path_and_advice() {
    let dir = tempfile::tempdir().unwrap();
    with_history(dir.path()).store.close();
    let path = newest_snapshot(dir.path());
    let mut bytes = fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let error = Store::open(dir.path(), StoreOptions::default())
        .map(drop)
        .unwrap_err();
    assert!(matches!(error, OpenError::Damaged { .. }), "{error}");
    let message = error.to_string();
    assert!(message.contains(path.to_str().unwrap()), "{message}");
}

#[test]
fn a_newer_format_is_refused_and_an_unfinished_snapshot_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    with_history(dir.path()).store.close();
    let path = newest_snapshot(dir.path());
    let unfinished = dir.path().join("archive/archive-7.new");
    fs::write(&unfinished, "HOLDARCH").unwrap();
    drop(open(dir.path()));
    assert!(!unfinished.exists());
    let mut bytes = fs::read(&path).unwrap();
    bytes[11] = 9;
    fs::write(&path, &bytes).unwrap();
    let error = Store::open(dir.path(), StoreOptions::default())
        .map(drop)
        .unwrap_err();
    assert!(
        matches!(error, OpenError::Newer { found: 9, .. }),
        "{error}"
    );
}

#[test]
fn history_survives_a_killed_process() {
    let dir = tempfile::tempdir().unwrap();
    let mut subject = with_history(dir.path());
    subject.store = open(tempfile::tempdir().unwrap().path());
    subject.reopen(dir.path());
    check_history(&subject.store, 25);
}

#[test]
fn history_is_kept_in_memory_when_opening_its_engine_panics() {
    let dir = tempfile::tempdir().unwrap();
    let mut subject = with_history(dir.path());
    subject.store.close();
    let options = StoreOptions {
        whole_log_until: None,
        open_history: Arc::new(|_: &Path| -> Result<Box<dyn HistoryEngine>, EngineError> {
            panic!("damaged")
        }),
    };
    subject.reopen_with(dir.path(), options);
    check_history(&subject.store, 25);
}

#[test]
fn values_are_readable_while_they_move_to_the_history() {
    let dir = tempfile::tempdir().unwrap();
    let mut subject = Subject::open(dir.path());
    let large = |number: u64| format!("{number}").repeat(900_000);
    for number in 1..=9 {
        subject.apply(put(&format!("key/{number}"), large(number)));
    }
    for number in 1..=9 {
        subject.apply(put(&format!("key/{number}"), "small"));
    }
    // Pushes the large values out of the window of recent changes.
    for number in 0..20 {
        subject.apply(put("push", large(number % 10)));
        for number in 1..=9 {
            let read = text(&subject.store, &version(&format!("key/{number}"), number));
            assert!(read == Ok(large(number)));
        }
    }
    assert!(is_ready(&subject.store));
}

#[test]
fn an_incomplete_received_snapshot_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let mut subject = with_history(dir.path());
    let before = subject.store.newest_snapshot().unwrap();
    subject.apply(put("key", "more"));
    let mut incoming = subject.store.incoming_snapshot().unwrap();
    let path = incoming.temporary.path().to_owned();
    incoming.temporary.write_all(b"half").unwrap();
    drop(incoming);
    assert!(!path.exists());
    assert_eq!(subject.store.newest_snapshot(), Some(before.clone()));
    assert!(before.path.exists());
}

#[test]
fn a_command_that_does_not_decode_is_refused_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let replies = store.apply([(context(1), Bytes::from_static(b"\xff\xff"))].into_iter());
    assert!(replies[0].refusal().is_some());
    assert_eq!(store.view().hash(), State::new().hash());
    assert_eq!(store.applied(), 1);
}

#[test]
fn a_gap_between_snapshot_and_log_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let last_applied = Some(LogId {
        term: 1,
        node: 1,
        index: 42,
    });
    let meta = SnapshotMeta {
        last_applied,
        ..SnapshotMeta::default()
    };
    let with_snapshot = Recovered {
        meta: Some(meta.encode_to_vec().into()),
        snapshot_index: 40,
    };
    let log = |index| LogState {
        purged: Some(LogPosition {
            term: 1,
            node: 1,
            index,
        }),
        ..LogState::default()
    };
    with_snapshot.check(dir.path(), &log(42)).unwrap();
    Recovered::default()
        .check(dir.path(), &LogState::default())
        .unwrap();
    for (recovered, purged) in [(with_snapshot, 43), (Recovered::default(), 0)] {
        let error = recovered.check(dir.path(), &log(purged)).unwrap_err();
        let message = error.to_string();
        assert!(message.contains(dir.path().to_str().unwrap()), "{message}");
        assert!(message.contains("the log begins at entry"), "{message}");
    }
}
