use super::*;
use crate::audit::{Entry, journal::Journal};

struct Pair {
    home: tempfile::TempDir,
    journal: Journal,
}

impl Pair {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let journal = Journal::new(
            home.path().join("own"),
            holdfast_proto::NodeId(7),
            RETENTION,
        );
        Self { home, journal }
    }

    fn append(&mut self, count: usize, reason: &str) {
        for _ in 0..count {
            let entry = Entry::by("client/a", "act").reason(reason);
            self.journal.append(vec![entry], 1).unwrap();
        }
    }

    /// Continues the copy as a new process would, and receives each part twice.
    fn pull(&self) {
        let copy = LogCopy::new(self.home.path().join("copy"), RETENTION);
        let head = *copy.log().unwrap().heads.borrow();
        let request = AuditCopyRequest {
            segment: head.segment,
            length: head.length,
            hash: head.hash.to_vec().into(),
            ..AuditCopyRequest::default()
        };
        let mut source = Source::new(&self.home.path().join("own"), &request);
        while let Some(part) = source.read(self.journal.head()).unwrap() {
            copy.append(&part, 1).unwrap();
            copy.append(&part, 1).unwrap();
        }
    }

    fn files(&self, folder: &str) -> Vec<(PathBuf, Vec<u8>)> {
        let segments = segment::list(&self.home.path().join(folder))
            .unwrap()
            .into_iter();
        segments
            .map(|(_, path)| (path.clone(), fs::read(path).unwrap()))
            .collect()
    }

    fn contents(&self, folder: &str) -> Vec<Vec<u8>> {
        self.files(folder)
            .into_iter()
            .map(|(_, bytes)| bytes)
            .collect()
    }
}

const RETENTION: Retention = Retention {
    segment_bytes: 400,
    segment_ms: u64::MAX,
    keep_ms: u64::MAX,
    max_bytes: u64::MAX,
};

#[test]
fn a_copy_that_was_cut_anywhere_becomes_equal_to_its_original() {
    let mut pair = Pair::new();
    pair.append(8, "");
    pair.pull();
    let (last, whole) = pair.files("copy").pop().unwrap();
    for length in (0..whole.len()).step_by(7) {
        fs::write(&last, &whole[..length]).unwrap();
        pair.pull();
        assert_eq!(pair.contents("copy"), pair.contents("own"), "{length}");
    }
}

#[test]
fn a_rewritten_original_does_not_change_the_copy() {
    let mut pair = Pair::new();
    pair.append(2, "evidence");
    pair.pull();
    let evidence = pair.contents("copy");
    fs::remove_dir_all(pair.home.path().join("own")).unwrap();
    pair.journal = Journal::new(
        pair.home.path().join("own"),
        holdfast_proto::NodeId(7),
        RETENTION,
    );
    pair.append(8, "harmless");
    pair.pull();
    assert_eq!(
        pair.contents("copy"),
        [&evidence[..], &pair.contents("own")[1..]].concat()
    );
}
