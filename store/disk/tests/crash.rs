//! The log under power cuts, kills, failing and full disks: what was acknowledged is there.
//!
//! The writer is a process of its own (this test program, run again). A small C library stands
//! between it and its disk: it records what is written and synced in which order, or makes one
//! call fail. From a recording, [`image`] builds what a power cut at any moment may leave behind:
//! writes since the last sync are kept, dropped, torn or reordered by the sector; files that were
//! made, renamed or removed without a sync of their folder are there or not.
//!
//! Not modelled: a disk that loses what it said was synced, or that damages what nobody wrote to.

#![allow(
    clippy::unwrap_used,
    reason = "a test ends where something is not as it must be"
)]

#[path = "crash/image.rs"]
mod image;
#[path = "crash/shim.rs"]
mod shim;
#[path = "crash/writer.rs"]
mod writer;

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use holdfast_disk::{Log, LogEntry, LogError, LogOptions, LogPosition};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use self::{
    image::{Loss, Recording},
    shim::Shim,
    writer::{acknowledged, append, payload, verify},
};

/// `HOLDFAST_CRASH_ROUNDS=n` multiplies the number of kills and images.
fn rounds() -> u64 {
    std::env::var("HOLDFAST_CRASH_ROUNDS")
        .ok()
        .and_then(|n| n.parse().ok())
        .unwrap_or(1)
}

fn seed() -> u64 {
    let seed = std::env::var("HOLDFAST_CRASH_SEED")
        .ok()
        .and_then(|n| n.parse().ok());
    let seed = seed.unwrap_or_else(rand::random);
    println!("HOLDFAST_CRASH_SEED={seed}");
    seed
}

#[test]
#[ignore = "child: another test starts it"]
fn appends_entries_for_another_test() {
    if let Some(dir) = std::env::var_os("HOLDFAST_WRITER_DIR") {
        let entries = std::env::var("HOLDFAST_WRITER_ENTRIES")
            .unwrap()
            .parse()
            .unwrap();
        writer::run(Path::new(&dir), entries);
    }
}

/// The writer, told to append so many entries.
fn writer_process(dir: &Path, entries: u64) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args([
            "appends_entries_for_another_test",
            "--exact",
            "--ignored",
            "--nocapture",
            "--test-threads=1",
        ])
        .env("HOLDFAST_WRITER_DIR", dir)
        .env("HOLDFAST_WRITER_ENTRIES", entries.to_string())
        .stdout(Stdio::piped());
    command
}

#[test]
fn every_acknowledged_entry_survives_the_kill_of_its_writer() {
    let mut chance = StdRng::seed_from_u64(seed());
    let dir = tempfile::tempdir().unwrap();
    let mut newest = None;
    for _ in 0..32 * rounds() {
        let mut child = writer_process(dir.path(), u64::MAX).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        for _ in 0..chance.random_range(1..60) {
            let line = lines.next().unwrap().unwrap();
            newest = newest.max(acknowledged(&line));
        }
        child.kill().unwrap();
        child.wait().unwrap();
        // What it still said before it died counts as well.
        for line in lines {
            newest = newest.max(acknowledged(&line.unwrap()));
        }
        verify(dir.path(), newest);
    }
    assert!(newest.is_some());
}

#[test]
#[ignore = "ci: slow"]
fn every_acknowledged_entry_survives_whatever_a_power_cut_leaves_behind() {
    let shim = Shim::build();
    let mut chance = StdRng::seed_from_u64(seed());
    let mut images = 0;
    for _ in 0..2 * rounds() {
        let dir = tempfile::tempdir().unwrap();
        let trace = tempfile::NamedTempFile::new().unwrap();
        let mut command = writer_process(dir.path(), 400);
        let output = shim
            .record(&mut command, dir.path(), trace.path())
            .output()
            .unwrap();
        assert!(output.status.success());
        let recording = Recording::read(dir.path(), trace.path());
        assert!(recording.syncs() >= 40, "{} syncs", recording.syncs());
        for _ in 0..30 {
            let moment = chance.random_range(0..recording.events());
            for loss in Loss::ALL {
                let cut = tempfile::tempdir().unwrap();
                let newest = recording.image(moment, loss, &mut chance, cut.path());
                println!("cut at event {moment}, {loss:?}: acknowledged {newest:?}");
                verify(cut.path(), newest);
                images += 1;
            }
        }
    }
    assert!(images >= 300, "{images} images");
}

#[test]
fn an_error_of_a_write_or_a_sync_ends_the_log_and_is_never_acknowledged() {
    let shim = Shim::build();
    for (kind, nth) in [
        ("write", 2),
        ("write", 9),
        ("write", 25),
        ("sync", 1),
        ("sync", 8),
        ("sync", 25),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let mut command = writer_process(dir.path(), 400);
        let output = shim
            .fail(&mut command, dir.path(), kind, nth)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let output = String::from_utf8(output.stdout).unwrap();
        let lines: Vec<&str> = output.lines().collect();
        let first = lines.iter().position(|line| line.starts_with("failed"));
        let first = first.unwrap_or_else(|| panic!("{kind} {nth}: nobody was told: {output}"));
        assert!(lines[first].contains("must stop"), "{}", lines[first]);
        let after = lines[first..]
            .iter()
            .filter_map(|line| acknowledged(line))
            .count();
        assert_eq!(after, 0, "acknowledged after {kind} {nth} failed");
        assert!(lines.contains(&"everybody was told once"), "{output}");
        verify(
            dir.path(),
            lines.iter().filter_map(|line| acknowledged(line)).max(),
        );
    }
}

/// A small file system of its own, or `None` where this user may not mount one.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn mount() -> Self {
        Self::mount_with("size=2m")
    }

    fn mount_with(options: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", options, "holdfast-test"])
            .arg(dir.path())
            .stderr(Stdio::null())
            .status();
        assert!(
            mounted.expect("mount runs").success(),
            "mounting a disk needs root"
        );
        Self(dir)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily: a child that another test is just starting may still share a file of it.
        let unmounted = Command::new("umount").arg("-l").arg(self.0.path()).status();
        drop(unmounted);
    }
}

fn large(index: u64) -> Vec<LogEntry> {
    let position = LogPosition {
        term: 1,
        node: 1,
        index,
    };
    vec![LogEntry {
        position,
        payload: vec![1; 30_000].into(),
    }]
}

fn options(reserve_bytes: u64) -> LogOptions {
    LogOptions {
        segment_bytes: 64 * 1024,
        reserve_bytes,
        ..LogOptions::default()
    }
}

#[test]
#[ignore = "ci: needs root"]
fn a_full_disk_refuses_appends_serves_reads_and_recovers() {
    let disk = SmallDisk::mount();
    let dir = disk.0.path();
    let filler = dir.join("filler");
    fs::write(&filler, vec![0; 700_000]).unwrap();
    let log = Log::open(dir, options(400_000)).unwrap();
    let mut next = 0;
    let full = loop {
        match log.admit(30_000) {
            Ok(_admission) => append(&log, large(next)).unwrap(),
            Err(error) => break error,
        }
        next += 1;
    };
    assert!(matches!(full, LogError::Full { .. }), "{full}");
    assert!(full.to_string().contains("free some space"), "{full}");
    assert!(next > 5);
    assert_eq!(log.read(0..next, usize::MAX).unwrap().len() as u64, next);
    assert_eq!(log.failed(), None);
    fs::remove_file(&filler).unwrap();
    log.admit(30_000).unwrap();
    append(&log, large(next)).unwrap();
    drop(log);
    let log = Log::open(dir, options(400_000)).unwrap();
    assert_eq!(log.state().last.unwrap().index, next);
}

/// Takes the rest of a disk, as another program may at any time.
fn fill(path: &Path) {
    let mut file = fs::File::create(path).unwrap();
    while file.write_all(&[1; 4096]).is_ok() {}
}

#[test]
#[ignore = "ci: needs root"]
fn an_admitted_entry_fits_although_the_disk_has_filled_up_since() {
    let disk = SmallDisk::mount();
    let dir = disk.0.path();
    let log = Log::open(dir, options(400_000)).unwrap();
    let admitted = log.admit(300_000).unwrap();
    fill(&dir.join("filler"));
    // More than the space that was allocated in advance.
    for index in 0..10 {
        append(&log, large(index)).unwrap();
    }
    drop(admitted);
    assert!(log.admit(1).is_err(), "the reserve is used");
    fs::remove_file(dir.join("filler")).unwrap();
    log.admit(1).unwrap();
    append(&log, large(10)).unwrap();
    assert_eq!(log.failed(), None);
}

#[test]
#[ignore = "ci: needs root"]
fn a_disk_without_inodes_refuses_entries_and_keeps_admitted_ones() {
    let disk = SmallDisk::mount_with("size=4m,nr_inodes=64");
    let dir = disk.0.path();
    let log = Log::open(dir, options(400_000)).unwrap();
    let admitted = log.admit(150_000).unwrap();
    let files: Vec<_> = (0..64)
        .map(|number| dir.join(format!("file-{number}")))
        .collect();
    let created = files
        .iter()
        .take_while(|path| fs::File::create(path).is_ok());
    assert!(created.count() < 64);
    // More than a segment, so a new file is needed.
    for index in 0..5 {
        append(&log, large(index)).unwrap();
    }
    drop(admitted);
    let full = log.admit(1).err().unwrap();
    assert!(full.to_string().contains("files"), "{full}");
    files.iter().for_each(|path| drop(fs::remove_file(path)));
    log.admit(1).unwrap();
    append(&log, large(5)).unwrap();
}

#[test]
#[ignore = "ci: needs root"]
fn a_log_that_runs_into_a_full_disk_waits_for_space_and_goes_on() {
    let disk = SmallDisk::mount();
    let dir = disk.0.path();
    let filler = dir.join("filler");
    let log = Log::open(dir, options(0)).unwrap();
    fill(&filler);
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| (0..20).try_for_each(|index| append(&log, large(index))));
        while log.pending_sync() < Duration::from_millis(300) {
            assert!(!writing.is_finished(), "the entries cannot fit");
            std::thread::sleep(Duration::from_millis(10));
        }
        fs::remove_file(&filler).unwrap();
        writing.join().unwrap().unwrap();
    });
    assert_eq!(log.failed(), None);
    drop(log);
    let log = Log::open(dir, options(0)).unwrap();
    assert_eq!(log.read(0..20, usize::MAX).unwrap().len(), 20);
}

#[test]
fn the_payload_of_an_entry_tells_which_one_it_is() {
    assert_ne!(payload(1), payload(2));
    let mut bytes = Vec::new();
    payload(7).as_ref().read_to_end(&mut bytes).unwrap();
    assert_eq!(bytes[..8], 7_u64.to_le_bytes());
}
