//! Logs that are damaged, torn or incomplete.

use std::{fs::OpenOptions, os::unix::fs::FileExt as _, path::Path};

use bytes::Bytes;

use super::{
    super::{
        Log, LogEntry, LogOptions,
        suite::{append, at, entry, save_vote},
    },
    files, open, small_segments,
};
use crate::{LossRecord, error::OpenError};

fn flip(path: &Path, offset: u64) {
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .open(path)
        .unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 0x80], offset).unwrap();
}

/// Writes and closes a log of 20 acknowledged entries. Gives the bytes of its only segment.
fn filled(dir: &Path) -> Vec<u8> {
    let log = open(dir);
    for index in 0..20 {
        append(&log, vec![entry(1, index)]).unwrap();
    }
    drop(log);
    std::fs::read(&files(dir)[0]).unwrap()
}

#[test]
fn flipped_bit_never_loses_an_acknowledged_entry_silently() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = filled(dir.path());
    let file = files(dir.path()).remove(0);
    let mut refused = 0;
    for offset in 0..bytes.len() as u64 {
        flip(&file, offset);
        match Log::open(dir.path(), LogOptions::default()) {
            Err(OpenError::Damaged { path, .. }) => {
                assert!(path.starts_with(dir.path().join("log")));
                refused += 1;
            }
            Err(error) => panic!("byte {offset}: {error}"),
            // Damage to the closing mark, behind all entries, cannot be detected.
            Ok(log) => assert_eq!(log.state().last, Some(at(1, 19)), "byte {offset}"),
        }
        std::fs::write(&file, &bytes).unwrap();
    }
    assert!(
        refused > bytes.len() - 200,
        "{refused} of {} were detected",
        bytes.len()
    );
}

#[test]
fn a_cut_at_any_byte_keeps_the_vote_and_loses_no_entry_without_a_record() {
    let dir = tempfile::tempdir().unwrap();
    save_vote(&open(dir.path()), b"vote").unwrap();
    let bytes = filled(dir.path());
    let (file, end_file) = (files(dir.path()).remove(0), dir.path().join("log-end"));
    let end = std::fs::read(&end_file).unwrap();
    for length in (0..=bytes.len()).rev().step_by(7) {
        std::fs::write(&file, &bytes[..length]).unwrap();
        std::fs::write(&end_file, &end).unwrap();
        drop(std::fs::remove_file(dir.path().join("reverted")));
        // The record outlasts the first start.
        drop(open(dir.path()));
        let state = open(dir.path()).state();
        assert_eq!(state.vote.as_deref(), Some(&b"vote"[..]), "{length}");
        let lost = LossRecord::read(dir.path()).unwrap();
        let expected = (state.last != Some(at(1, 19))).then_some(19);
        assert_eq!(lost.map(|it| it.required.index), expected, "{length}");
    }
}

#[test]
fn without_its_end_file_a_log_is_compared_with_the_last_orderly_stop() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path());
    std::fs::create_dir(dir.path().join("past")).unwrap();
    for (condition, lost) in [
        ("clean", 19, None),
        ("open", 25, None),
        ("clean", 25, Some(25)),
    ]
    .map(|(state, index, lost)| (format!("{state} boot {index} 0"), lost))
    {
        std::fs::remove_file(dir.path().join("log-end")).unwrap();
        std::fs::write(dir.path().join("past/CONDITION"), &condition).unwrap();
        drop(open(dir.path()));
        let record = LossRecord::read(dir.path()).unwrap();
        assert_eq!(record.map(|it| it.required.index), lost, "{condition}");
    }
}

#[test]
fn error_for_a_damaged_log_names_the_file_and_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path());
    let file = files(dir.path()).remove(0);
    flip(&file, 400);
    let error = Log::open(dir.path(), LogOptions::default())
        .unwrap_err()
        .to_string();
    assert!(error.contains(file.to_str().unwrap()), "{error}");
    assert!(error.contains("checksum is wrong"), "{error}");
}

#[test]
fn torn_tail_is_removed_at_any_length() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = filled(dir.path());
    let file = files(dir.path()).remove(0);
    for length in (0..bytes.len()).step_by(29) {
        for filling in [None, Some(0)] {
            let mut torn = bytes[..length].to_vec();
            if let Some(byte) = filling {
                torn.resize(bytes.len(), byte);
            }
            std::fs::write(&file, torn).unwrap();
            let log = Log::open(dir.path(), LogOptions::default()).unwrap();
            let next = log.state().last.map_or(0, |last| last.index + 1);
            append(&log, vec![entry(2, next)]).unwrap();
            drop(log);
            let log = open(dir.path());
            assert_eq!(log.state().last, Some(at(2, next)));
            drop(log);
            for extra in files(dir.path()).iter().skip(1) {
                std::fs::remove_file(extra).unwrap();
            }
        }
    }
}

#[test]
fn copy_of_a_sync_mark_in_a_payload_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = filled(dir.path());
    let log = open(dir.path());
    let copy = LogEntry {
        position: at(1, 20),
        payload: Bytes::from(bytes),
    };
    append(&log, vec![copy]).unwrap();
    let whole = log.bytes();
    drop(log);
    // The end of the entry is missing.
    let file = files(dir.path()).remove(0);
    let bytes = std::fs::read(&file).unwrap();
    std::fs::write(&file, &bytes[..whole as usize - 300]).unwrap();
    assert_eq!(open(dir.path()).state().last, Some(at(1, 19)));
}

#[test]
fn missing_segment_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), small_segments()).unwrap();
    for index in 0..6 {
        let payload = vec![1; 60 * 1024].into();
        append(
            &log,
            vec![LogEntry {
                position: at(1, index),
                payload,
            }],
        )
        .unwrap();
    }
    drop(log);
    let files = files(dir.path());
    assert!(files.len() > 2);
    for file in &files[..2] {
        let bytes = std::fs::read(file).unwrap();
        std::fs::remove_file(file).unwrap();
        let error = Log::open(dir.path(), small_segments()).unwrap_err();
        assert!(matches!(error, OpenError::Damaged { .. }), "{error}");
        std::fs::write(file, bytes).unwrap();
    }
}

#[test]
fn damaged_only_segment_after_a_purge_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), small_segments()).unwrap();
    for index in 0..10 {
        let payload = vec![1; 30 * 1024].into();
        let position = at(1, index);
        append(&log, vec![LogEntry { position, payload }]).unwrap();
    }
    log.purge(at(1, 9)).unwrap();
    drop(log);
    let files = files(dir.path());
    assert_eq!(files.len(), 1);
    let bytes = std::fs::read(&files[0]).unwrap();
    std::fs::write(&files[0], vec![0xff; bytes.len()]).unwrap();
    let error = Log::open(dir.path(), small_segments()).unwrap_err();
    assert!(matches!(error, OpenError::Damaged { .. }), "{error}");
}

#[test]
fn interrupted_purge_is_completed_at_open() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), small_segments()).unwrap();
    let fill = |indexes: std::ops::Range<u64>| {
        for index in indexes {
            let payload = vec![1; 30 * 1024].into();
            let position = at(1, index);
            append(&log, vec![LogEntry { position, payload }]).unwrap();
        }
    };
    fill(0..10);
    let old = files(dir.path()).remove(0);
    let bytes = std::fs::read(&old).unwrap();
    log.purge(at(1, 8)).unwrap();
    fill(10..12);
    drop(log);
    assert!(!old.exists());
    std::fs::write(&old, bytes).unwrap();
    let log = Log::open(dir.path(), small_segments()).unwrap();
    assert_eq!(log.read(0..100, usize::MAX).unwrap().len(), 3);
    assert!(!old.exists());
}
