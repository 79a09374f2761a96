mod recovery;

use std::{
    path::{Path, PathBuf},
    sync::mpsc,
};

use super::{
    Log, LogEntry, LogError, LogOptions,
    suite::{self, Subject, append, at, entry},
};
use crate::error::OpenError;

fn small_segments() -> LogOptions {
    LogOptions {
        segment_bytes: 64 * 1024,
        cache_bytes: 16 * 1024,
        ..LogOptions::default()
    }
}

fn open(dir: &Path) -> Log {
    Log::open(dir, LogOptions::default()).unwrap()
}

/// Segment files, oldest first.
fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir.join("log")).unwrap();
    let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "wal"));
    files.sort();
    files
}

#[test]
fn suite_passes() {
    suite::run(|| Subject::new(LogOptions::default(), false));
}

#[test]
fn suite_passes_if_the_log_is_reopened_before_every_call() {
    suite::run(|| Subject::new(LogOptions::default(), true));
}

#[test]
fn suite_passes_with_small_segments() {
    suite::run(|| Subject::new(small_segments(), false));
    suite::run(|| Subject::new(small_segments(), true));
}

/// Otherwise each sync would also write the file's new length, which takes twice as long.
#[test]
fn entries_are_written_into_preallocated_space() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(&log, vec![entry(1, 0)]).unwrap();
    let file = files(dir.path()).remove(0);
    let length = || std::fs::metadata(&file).unwrap().len();
    let allocated = length();
    assert!(allocated > log.bytes(), "{allocated}");
    for index in 1..20 {
        append(&log, vec![entry(1, index)]).unwrap();
    }
    assert_eq!(length(), allocated);
    let copied = tempfile::tempdir().unwrap();
    std::fs::create_dir(copied.path().join("log")).unwrap();
    for entry in std::fs::read_dir(dir.path().join("log")).unwrap() {
        let from = entry.unwrap().path();
        let name = from.file_name().unwrap();
        std::fs::copy(&from, copied.path().join("log").join(name)).unwrap();
    }
    drop(log);
    let closed = open(dir.path());
    assert_eq!(length(), closed.bytes(), "the zeros were not removed");
    // A killed process leaves the zeros.
    let killed = open(copied.path());
    assert_eq!(killed.state().last, Some(at(1, 19)));
    append(&killed, vec![entry(1, 20)]).unwrap();
}

#[test]
fn complete_segment_has_no_preallocated_space() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), small_segments()).unwrap();
    for index in 0..10 {
        let payload = vec![1; 30 * 1024].into();
        append(
            &log,
            vec![LogEntry {
                position: at(1, index),
                payload,
            }],
        )
        .unwrap();
    }
    let files = files(dir.path());
    assert!(files.len() > 2);
    let full = files[..files.len() - 1].iter();
    let lengths = full.map(|file| std::fs::metadata(file).unwrap().len());
    assert!(lengths.sum::<u64>() < log.bytes());
    drop(log);
    let lengths = files
        .iter()
        .map(|file| std::fs::metadata(file).unwrap().len());
    let log = Log::open(dir.path(), small_segments()).unwrap();
    assert_eq!(lengths.sum::<u64>(), log.bytes());
}

#[test]
fn purge_deletes_segments() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), small_segments()).unwrap();
    for index in 0..20 {
        let payload = vec![1; 30 * 1024].into();
        append(
            &log,
            vec![LogEntry {
                position: at(1, index),
                payload,
            }],
        )
        .unwrap();
    }
    log.purge(at(1, 15)).unwrap();
    drop(log);
    assert!(files(dir.path()).len() < 5);
    let log = Log::open(dir.path(), small_segments()).unwrap();
    assert_eq!(log.read(0..100, usize::MAX).unwrap().len(), 4);
}

#[test]
fn segments_without_entries_stay_until_a_purge() {
    static LARGE_VOTE: [u8; 40 * 1024] = [1; 40 * 1024];
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), small_segments()).unwrap();
    for _ in 0..6 {
        suite::save_vote(&log, &LARGE_VOTE).unwrap();
    }
    drop(log);
    assert!(files(dir.path()).len() > 2);
    let log = Log::open(dir.path(), small_segments()).unwrap();
    append(&log, vec![entry(1, 0)]).unwrap();
    log.purge(at(1, 0)).unwrap();
    drop(log);
    // The purge begins a segment. The one before it stays, in case that file cannot be created.
    assert_eq!(files(dir.path()).len(), 2);
    let log = Log::open(dir.path(), small_segments()).unwrap();
    assert_eq!(log.state().vote.unwrap(), LARGE_VOTE[..]);
}

#[test]
fn append_without_entries_is_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    suite::save_vote(&log, b"vote").unwrap();
    append(&log, Vec::new()).unwrap();
}

#[test]
fn refused_append_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(&log, vec![entry(1, 0)]).unwrap();
    let refused = append(&log, vec![entry(1, 1), entry(1, 3)]);
    assert!(
        matches!(refused, Err(LogError::Refused { .. })),
        "{refused:?}"
    );
    assert_eq!(log.state().last, Some(at(1, 0)));
    append(&log, vec![entry(1, 1)]).unwrap();
}

#[test]
fn log_can_be_opened_only_once_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    let clone = log.clone();
    drop(log);
    let error = Log::open(dir.path(), LogOptions::default()).unwrap_err();
    assert!(matches!(error, OpenError::InUse { .. }), "{error}");
    drop(clone);
    open(dir.path());
}

#[test]
fn log_dropped_during_writes_calls_every_callback() {
    let dir = tempfile::tempdir().unwrap();
    for round in 0..20 {
        let log = open(dir.path());
        let (sender, receiver) = mpsc::channel();
        let next = log.state().last.map_or(0, |last| last.index + 1);
        for index in next..next + 10 {
            let sender = sender.clone();
            // The last callback may own the last clone, which must not wait for the thread that it is on.
            let last = (round % 2 == 0).then(|| log.clone());
            let done = Box::new(move |outcome| {
                drop(last);
                sender.send(outcome).unwrap();
            });
            log.append(vec![entry(1, index)], done);
        }
        drop((log, sender));
        assert_eq!(receiver.iter().filter(Result::is_ok).count(), 10);
        // The lock is released shortly after the last callback.
        crate::testing::eventually(|| Log::open(dir.path(), LogOptions::default()).is_ok());
    }
}

#[test]
fn newer_format_and_unknown_folder_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()));
    let marker = dir.path().join("log/FORMAT");
    std::fs::write(&marker, "holdfast log 7\n").unwrap();
    let error = Log::open(dir.path(), LogOptions::default()).unwrap_err();
    assert!(
        matches!(error, OpenError::Newer { found: 7, .. }),
        "{error}"
    );
    std::fs::write(&marker, "holdfast archive 1\n").unwrap();
    let error = Log::open(dir.path(), LogOptions::default()).unwrap_err();
    assert!(matches!(error, OpenError::Foreign { .. }), "{error}");
    std::fs::remove_file(&marker).unwrap();
    std::fs::write(dir.path().join("log/holiday.jpg"), "x").unwrap();
    let error = Log::open(dir.path(), LogOptions::default()).unwrap_err();
    assert!(error.to_string().contains("other files"), "{error}");
}

#[test]
fn full_disk_refuses_appends_and_accepts_votes() {
    let dir = tempfile::tempdir().unwrap();
    let options = LogOptions {
        reserve_bytes: u64::MAX,
        ..LogOptions::default()
    };
    let log = Log::open(dir.path(), options).unwrap();
    let refused = log.admit(1).err();
    assert!(
        matches!(refused, Some(LogError::Full { .. })),
        "{refused:?}"
    );
    suite::save_vote(&log, b"vote").unwrap();
    assert_eq!(log.failed(), None);
    drop(log);
    append(&open(dir.path()), vec![entry(1, 0)]).unwrap();
}

/// Otherwise a node that is killed, and restarts without a quorum, serves the state before its last write.
#[test]
fn an_idle_log_writes_its_committed_position() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(&log, vec![entry(1, 0), entry(1, 1)]).unwrap();
    let after_a_kill = || {
        let copy = tempfile::tempdir().unwrap();
        std::fs::create_dir(copy.path().join("log")).unwrap();
        for file in std::fs::read_dir(dir.path().join("log")).unwrap() {
            let file = file.unwrap();
            std::fs::copy(file.path(), copy.path().join("log").join(file.file_name())).unwrap();
        }
        Log::open(copy.path(), LogOptions::default())
            .ok()?
            .state()
            .committed
    };
    let started = std::time::Instant::now();
    for position in [at(1, 0), at(1, 1)] {
        log.save_committed(Some(position)).unwrap();
        while after_a_kill() != Some(position) {
            assert!(
                started.elapsed().as_secs() < 30,
                "{position} was not written"
            );
        }
    }
}
