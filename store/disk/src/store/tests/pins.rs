//! What the version history keeps for a snapshot while retention drops versions.

use holdfast_core::Digest;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::*;

const KEYS: u32 = 30;
/// Retention keeps about five versions of this size for each key.
const VALUE_BYTES: usize = 200_000;

/// Takes a snapshot's bytes, and overwrites keys in between, faster than the snapshot advances.
struct BusyWriter<'a> {
    subject: &'a mut Subject,
    random: StdRng,
    bytes: Vec<u8>,
    /// The older versions of the snapshot, and those that came later.
    versions: Vec<(VersionId, Digest)>,
}

impl BusyWriter<'_> {
    fn overwrite(&mut self) {
        let key = format!("key/{}", self.random.random_range(0..KEYS));
        let number = self.random.random::<u64>();
        let value = format!("{number:020}").repeat(VALUE_BYTES / 20);
        self.subject.apply(put(&key, value));
    }

    fn note_versions(&mut self) {
        for older in self.subject.store.view().older_values() {
            if self.versions.iter().all(|(id, _)| *id != older.id) {
                self.versions.push((older.id, older.digest));
            }
        }
    }

    /// How many versions the history still has although retention has dropped them.
    fn dropped_and_kept(&self) -> usize {
        let (state, history) = (self.subject.store.view(), &self.subject.store.0.history);
        history.flush().unwrap();
        let versions = self.versions.iter();
        versions
            .filter(|(id, digest)| state.locate(id).is_none() && history.row(id, *digest).is_ok())
            .count()
    }
}

impl std::io::Write for BusyWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        for _ in 0..2 * bytes.len() / VALUE_BYTES {
            self.overwrite();
            self.note_versions();
        }
        self.bytes.extend(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// The history used to remove nothing during a snapshot, so it grew without bounds under steady writes. It also kept the
/// values that a snapshot had taken from memory, if retention dropped them soon after.
#[test]
fn a_snapshot_keeps_only_the_versions_that_it_has_yet_to_write() {
    let dir = tempfile::tempdir().unwrap();
    let mut subject = Subject::open(dir.path());
    let store = subject.store.clone();
    let mut writer = BusyWriter {
        subject: &mut subject,
        random: StdRng::seed_from_u64(1),
        bytes: Vec::new(),
        versions: Vec::new(),
    };
    for _ in 0..6 * KEYS {
        writer.overwrite();
    }
    eventually(|| is_ready(&store));
    let job = store.prepare_snapshot(Bytes::from_static(b"meta"));
    let ids = job.state().older_values().map(|older| older.id);
    let expected: Vec<_> = ids.map(|id| (text(&store, &id), id)).collect();
    writer.note_versions();

    job.write_into(&mut writer, dir.path()).unwrap();
    assert_eq!(writer.dropped_and_kept(), 0);
    drop(job);

    let other_dir = tempfile::tempdir().unwrap();
    let other = Subject::open(other_dir.path());
    let mut incoming = other.store.incoming_snapshot().unwrap();
    incoming.write(&writer.bytes).unwrap();
    other.store.install(incoming).unwrap();
    for (value, id) in expected {
        assert!(value.is_ok() && text(&other.store, &id) == value, "{id:?}");
    }
}
