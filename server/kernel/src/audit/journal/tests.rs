//! Chains in their normal state, and after damage and manipulation.

use std::sync::LazyLock;

use holdfast_proto::v1::{AuditRecord, AuditReport};
use proptest::prelude::*;
use tempfile::TempDir;

use super::*;
use crate::audit::{
    format::{Frame, HEADER_BYTES, frame},
    verify::Checker,
};

const NOW: u64 = 1_700_000_000_000;

struct Log {
    home: TempDir,
    retention: Retention,
}

impl Log {
    /// Two records per segment.
    fn small() -> Self {
        Self::with(Retention {
            segment_bytes: 200,
            ..Retention::default()
        })
    }

    fn with(retention: Retention) -> Self {
        Self {
            home: tempfile::tempdir().unwrap(),
            retention,
        }
    }

    fn folder(&self) -> PathBuf {
        self.home.path().join("audit")
    }

    fn open(&self) -> Journal {
        let mut journal = Journal::new(self.folder(), NodeId(7), self.retention);
        journal.open(NOW).unwrap();
        journal
    }

    /// A log with records 1 to `count`, and the hash of the chain after each one.
    fn filled(&self, count: u64) -> Vec<(u64, Hash)> {
        let mut journal = self.open();
        (1..=count)
            .map(|_| {
                journal.append(vec![entry()], NOW).unwrap();
                (journal.head().sequence, journal.head().hash)
            })
            .collect()
    }

    fn segments(&self) -> Vec<(u64, PathBuf)> {
        segment::list(&self.folder()).unwrap()
    }

    fn check(&self, anchors: &[(u64, Hash)], head: (u64, Hash)) -> AuditReport {
        let mut checker = Checker::new(anchors.iter().copied());
        for (first, path) in self.segments() {
            checker.segment(first, &fs::read(path).unwrap(), None);
        }
        checker.finish(head)
    }

    fn records(&self) -> Vec<AuditRecord> {
        let segments = self.segments().into_iter();
        segments
            .flat_map(|(first, path)| segment::read(first, &fs::read(path).unwrap()).records)
            .map(|(record, _)| record)
            .collect()
    }
}

fn entry() -> Entry {
    Entry::by("client/admin", "holdfast.v1.Secrets/Reveal")
        .target("db/password")
        .revision(12)
        .allowed("role ops: reveal db/")
        .reason("ticket 4711")
        .from("127.0.0.1:5000")
}

fn kinds(report: &AuditReport) -> Vec<(Kind, u64)> {
    let damages = report.damages.iter();
    damages
        .map(|damage| (damage.kind(), damage.sequence))
        .collect()
}

#[test]
fn a_whole_log_matches_its_anchors_through_restarts() {
    let log = Log::small();
    let mut hashes = log.filled(5);
    let mut journal = log.open();
    assert_eq!(journal.head().sequence, 5);
    journal.append(vec![entry(), entry()], NOW).unwrap();
    hashes.push((7, journal.head().hash));
    assert!(log.segments().len() > 2, "several files");
    let head = *hashes.last().unwrap();
    let report = log.check(&hashes, head);
    assert_eq!(kinds(&report), []);
    assert_eq!(
        (report.first, report.last, report.records, report.anchors),
        (1, 7, 7, 6)
    );
    let record = &log.records()[0];
    assert_eq!((record.sequence, record.at_ms), (1, NOW));
    assert_eq!(&record.target[..], b"db/password");
}

#[test]
fn an_incomplete_record_is_removed_with_a_notice() {
    let log = Log::with(Retention::default());
    let hashes = log.filled(3);
    let (_, path) = log.segments().pop().unwrap();
    let whole = fs::read(&path).unwrap();
    let mut unfinished = Vec::new();
    let record = AuditRecord {
        sequence: 4,
        ..entry().into_record(NOW)
    };
    encode_record(&record, &hashes[2].1, &mut unfinished);
    // A write can be interrupted anywhere, and the file can be longer than its content.
    for torn in [
        unfinished[..3].to_vec(),
        unfinished[..unfinished.len() - 1].to_vec(),
        vec![0; 50],
    ] {
        fs::write(&path, [whole.clone(), torn.clone()].concat()).unwrap();
        let mut journal = log.open();
        journal.append(vec![entry()], NOW).unwrap();
        let head = (journal.head().sequence, journal.head().hash);
        assert_eq!(kinds(&log.check(&hashes, head)), []);
        let records = log.records();
        assert_eq!((records.len(), head.0), (5, 5));
        assert_eq!(records[3].act, CUT);
        assert!(
            records[3]
                .reason
                .starts_with(&format!("removed {} bytes", torn.len())),
            "{}",
            records[3].reason
        );
    }
}

#[test]
fn an_empty_segment_is_replaced() {
    let log = Log::small();
    log.filled(2);
    for begun in [Vec::new(), vec![0; 10]] {
        let path = log.folder().join(segment::name_of(3));
        fs::write(path, begun).unwrap();
        assert_eq!(log.open().head().sequence, 2);
    }
    log.filled(2);
    assert_eq!(log.records().len(), 4);
}

#[test]
fn damage_is_kept_and_the_chain_continues_after_it() {
    let log = Log::with(Retention::default());
    let hashes = log.filled(4);
    let (first, path) = log.segments().pop().unwrap();
    let mut bytes = fs::read(&path).unwrap();
    let place = find(&bytes, b"ticket", 1);
    bytes[place] = b'T';
    fs::write(&path, &bytes).unwrap();
    let mut journal = log.open();
    journal.append(vec![entry()], NOW).unwrap();
    assert_eq!(fs::read(&path).unwrap(), bytes, "kept as it was found");
    assert_eq!(journal.head().sequence, 6);
    let records = log.records();
    let said = records.iter().find(|record| record.act == DAMAGED).unwrap();
    assert!(
        said.reason.contains(&segment::name_of(first)) && said.reason.contains("record 2"),
        "{}",
        said.reason
    );
    let report = log.check(&hashes, (6, journal.head().hash));
    assert_eq!(kinds(&report), [(Kind::Edited, 2)]);
    assert_eq!(report.damages[0].segment, segment::name_of(first));
}

#[test]
fn a_log_that_lost_records_continues_after_their_numbers() {
    let log = Log::with(Retention::default());
    let hashes = log.filled(4);
    fs::remove_dir_all(log.folder()).unwrap();
    let mut journal = log.open();
    journal.continue_after(hashes[3], None, NOW).unwrap();
    journal.continue_after(hashes[3], None, NOW).unwrap();
    assert_eq!(journal.head().sequence, 5, "once");
    assert_eq!(log.records()[0].act, LOST);
    let report = log.check(&hashes, (5, journal.head().hash));
    assert_eq!(kinds(&report), [(Kind::Missing, 5)], "that stays known");
    assert_eq!(report.first, 5);
}

#[test]
fn records_from_before_a_loss_was_known_move_behind_the_lost_numbers() {
    for (kept, early, anchors) in [
        (0, 1, &[1][..]),
        (0, 5, &[3]),
        (1, 1, &[6]),
        (3, 4, &[4, 6]),
    ] {
        let log = Log::small();
        let before = log.filled(kept);
        let mut journal = log.open();
        for count in 0..early {
            journal
                .append(vec![entry().reason("early")], NOW + count)
                .unwrap();
        }
        let written = journal.head().sequence;
        for anchored in anchors {
            journal
                .continue_after((*anchored, [9; 32]), None, NOW + 99)
                .unwrap();
        }
        let case = format!("{kept} {early} {anchors:?}");
        let (old, new): (Vec<_>, Vec<_>) =
            (log.records().into_iter()).partition(|record| record.sequence <= kept);
        assert_eq!(old.len() as u64, kept, "{case}");
        assert_eq!(new[0].act, LOST, "{case}");
        assert!(
            new[0].sequence > written.max(anchors[anchors.len() - 1]),
            "{case}"
        );
        let moved = new.iter().filter(|record| record.reason == "early");
        assert!(
            moved.map(|record| record.at_ms - NOW).eq(0..early),
            "{case}"
        );
        let report = log.check(&before, (journal.head().sequence, journal.head().hash));
        let damages = kinds(&report);
        assert!(
            !damages.is_empty() && damages.iter().all(|(kind, _)| *kind == Kind::Missing),
            "{case}: {report:?}"
        );
    }
}

#[test]
fn a_file_deleted_during_use_is_detected_at_the_next_record() {
    for cut in [None, Some(150)] {
        let log = Log::with(Retention::default());
        let mut journal = log.open();
        for _ in 0..3 {
            journal.append(vec![entry()], NOW).unwrap();
        }
        let (_, path) = log.segments().pop().unwrap();
        match cut {
            None => fs::remove_file(path).unwrap(),
            Some(length) => drop(
                fs::OpenOptions::new()
                    .write(true)
                    .open(path)
                    .unwrap()
                    .set_len(length),
            ),
        }
        journal.append(vec![entry()], NOW).unwrap();
        let acts: Vec<String> = log.records().into_iter().map(|record| record.act).collect();
        assert!(acts.contains(&LOST.to_owned()), "{acts:?}");
        let last = log.records().pop().unwrap();
        assert!(last.sequence > 4, "no sequence is used twice");
        assert_eq!(last.reason, "ticket 4711");
    }
}

#[test]
fn a_newer_version_is_refused_by_name() {
    let log = Log::small();
    log.filled(1);
    let (_, path) = log.segments().pop().unwrap();
    let mut bytes = fs::read(&path).unwrap();
    bytes[8] = 9;
    fs::write(&path, &bytes).unwrap();
    let mut journal = Journal::new(log.folder(), NodeId(7), log.retention);
    let refused = journal.append(vec![entry()], NOW).unwrap_err().to_string();
    assert!(refused.contains("newer version"), "{refused}");
    assert_eq!(fs::read(&path).unwrap(), bytes, "nothing was touched");
    let report = log.check(&[], (1, Hash::default()));
    assert_eq!(report.damages[0].kind(), Kind::Newer);
    assert!(report.damages[0].message.contains("version is 9"));
}

#[test]
fn old_segments_are_deleted_and_the_header_names_the_new_start() {
    let log = Log::with(Retention {
        segment_bytes: 200,
        max_bytes: 1_000,
        ..Retention::default()
    });
    let hashes = log.filled(20);
    let head = *hashes.last().unwrap();
    assert_eq!(log.segments().len(), 4);
    let report = log.check(&hashes, head);
    assert_eq!(kinds(&report), []);
    assert!(report.first > 1);
    // One more than the limit.
    fs::remove_file(&log.segments()[0].1).unwrap();
    let report = log.check(&hashes, head);
    assert_eq!(kinds(&report), [(Kind::Missing, first_in_header(&log))]);
}

#[test]
fn records_are_kept_for_their_time_and_a_lack_of_space_is_announced() {
    const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
    let log = Log::with(Retention::new(365, 16));
    let mut journal = log.open();
    journal.append(vec![entry()], NOW).unwrap();
    // Wrong clocks neither delete records nor keep them for ever.
    for wrong in [NOW + 4_000 * DAY_MS, NOW + 8_000 * DAY_MS, 1, NOW] {
        journal.settled_ms.store(NOW, Ordering::Relaxed);
        journal.append(vec![entry()], wrong).unwrap();
    }
    assert_eq!(log.records().len(), 5);
    journal.settled_ms.store(u64::MAX, Ordering::Relaxed);
    for day in 0..800 {
        journal.append(vec![entry()], NOW + day * DAY_MS).unwrap();
    }
    let (oldest, now) = (log.records()[0].at_ms, NOW + 799 * DAY_MS);
    assert!((365..=365 + 14).contains(&((now - oldest) / DAY_MS)));
    assert_eq!(log.retention.space_problem(&log.folder(), now), None);

    let log = Log::with(Retention::new(365, 16));
    let mut journal = log.open();
    while log.retention.space_problem(&log.folder(), NOW).is_none() {
        journal
            .append(vec![entry().reason("x".repeat(1_000)); 256], NOW)
            .unwrap();
        assert_eq!(log.segments()[0].0, 1);
    }
}

/// Returns the start of the log according to its newest segment.
fn first_in_header(log: &Log) -> u64 {
    let (first, path) = log.segments().pop().unwrap();
    let content = segment::read(first, &fs::read(path).unwrap());
    content.header.unwrap().oldest
}

#[test]
fn every_manipulation_is_reported_with_its_position() {
    let log = Log::small();
    let hashes = log.filled(9);
    let head = *hashes.last().unwrap();
    let segments = log.segments();
    let keep: Vec<(PathBuf, Vec<u8>)> = segments
        .iter()
        .map(|(_, path)| (path.clone(), fs::read(path).unwrap()))
        .collect();
    let restore = || {
        for (path, bytes) in &keep {
            fs::write(path, bytes).unwrap();
        }
    };
    // Without the newest file, only an anchor or the node itself can detect the loss.
    let (last, path) = segments.last().unwrap();
    fs::remove_file(path).unwrap();
    let found = kinds(&log.check(&hashes, head));
    assert_eq!(found, [(Kind::Truncated, *last)]);
    let blind = log.check(&[], (*last - 1, hashes[*last as usize - 2].1));
    assert_eq!(kinds(&blind), [], "nothing else knows of it");
    restore();
    // A file in the middle is missing.
    fs::remove_file(&segments[1].1).unwrap();
    assert_eq!(
        kinds(&log.check(&hashes, head)),
        [(Kind::Missing, segments[1].0)]
    );
    restore();
    // Two files are swapped.
    fs::write(&segments[1].1, &keep[2].1).unwrap();
    fs::write(&segments[2].1, &keep[1].1).unwrap();
    let found = kinds(&log.check(&hashes, head));
    assert!(found.contains(&(Kind::Edited, segments[1].0)), "{found:?}");
    restore();
    // The whole chain is rewritten consistently: only the anchors reveal it.
    fs::remove_dir_all(log.folder()).unwrap();
    let mut forged = log.open();
    for _ in 0..9 {
        forged.append(vec![entry().reason("lunch")], NOW).unwrap();
    }
    let head = (9, forged.head().hash);
    assert_eq!(kinds(&log.check(&[], head)), []);
    let report = log.check(&hashes[3..4], head);
    assert_eq!(kinds(&report), [(Kind::Edited, 1)]);
    assert!(report.damages[0].message.contains("record 4"));
}

#[test]
fn swapped_records_are_detected() {
    let log = Log::with(Retention::default());
    let mut journal = log.open();
    for reason in ["one", "two", "ten"] {
        journal.append(vec![entry().reason(reason)], NOW).unwrap();
    }
    let (_, path) = log.segments().pop().unwrap();
    let bytes = fs::read(&path).unwrap();
    let records = &bytes[HEADER_BYTES..];
    let one = records.len() / 3;
    assert_eq!(one * 3, records.len(), "all three are as long");
    let exchanged = [
        &bytes[..bytes.len() - records.len()],
        &records[one..2 * one],
        &records[..one],
        &records[2 * one..],
    ];
    fs::write(&path, exchanged.concat()).unwrap();
    let head = (3, journal.head().hash);
    let found = kinds(&log.check(&[], head));
    assert_eq!(found[0], (Kind::Edited, 1), "{found:?}");
}

/// Returns the position of the `nth` occurrence of a text, from 0.
fn find(bytes: &[u8], text: &[u8], nth: usize) -> usize {
    let mut places = bytes
        .windows(text.len())
        .enumerate()
        .filter(|(_, window)| *window == text)
        .map(|(place, _)| place);
    places.nth(nth).unwrap()
}

/// The files of six records and the hashes of their chain.
#[allow(clippy::type_complexity, reason = "named by its place")]
static SIX_RECORDS: LazyLock<(Vec<(u64, Hash)>, Vec<(u64, Vec<u8>)>)> = LazyLock::new(|| {
    let log = Log::small();
    let hashes = log.filled(6);
    let segments = log.segments().into_iter();
    let files = segments.map(|(first, path)| (first, fs::read(path).unwrap()));
    (hashes, files.collect())
});

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    /// Every flipped bit is detected and reported at its record, or at the first record of its segment.
    #[test]
    fn every_flipped_bit_is_reported_at_its_record(place in any::<prop::sample::Index>(), bit in 0..8u8) {
        let (hashes, files) = &*SIX_RECORDS;
        let log = Log::small();
        files::create_folder(&log.folder()).unwrap();
        for (first, bytes) in files {
            fs::write(log.folder().join(segment::name_of(*first)), bytes).unwrap();
        }
        let head = *hashes.last().unwrap();
        let segments = log.segments();
        let sizes: Vec<usize> = files.iter().map(|(_, bytes)| bytes.len()).collect();
        let mut at = place.index(sizes.iter().sum());
        let mut file = 0;
        while at >= sizes[file] {
            at -= sizes[file];
            file += 1;
        }
        let (first, path) = &segments[file];
        let mut bytes = fs::read(path).unwrap();
        let record = record_at(*first, &bytes, at);
        bytes[at] ^= 1 << bit;
        fs::write(path, &bytes).unwrap();
        let report = log.check(hashes, head);
        let damage = report.damages.first();
        prop_assert!(damage.is_some(), "byte {} of {:?} went unnoticed", at, path);
        let damage = damage.unwrap();
        prop_assert_eq!(&damage.segment, &segment::name_of(*first));
        prop_assert_eq!(damage.sequence, record);
        // The log can be opened and continues after all its records.
        let mut journal = Journal::new(log.folder(), NodeId(7), log.retention);
        match journal.append(vec![entry()], NOW) {
            Ok(()) => prop_assert!(journal.head().sequence >= record),
            Err(refused) => prop_assert!(refused.to_string().contains("newer version")),
        }
    }
}

/// Returns the record at byte `at`, or the first record for the header.
fn record_at(first: u64, bytes: &[u8], at: usize) -> u64 {
    let (mut end, mut sequence) = (HEADER_BYTES, first);
    while at >= end {
        let Frame::Record { bytes: all, .. } = frame(&bytes[end..]) else {
            break;
        };
        end += all;
        sequence += u64::from(at >= end);
    }
    sequence
}
