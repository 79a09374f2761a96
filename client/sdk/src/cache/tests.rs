//! Tests with damaged and interrupted cache files: loading returns a saved state completely, or
//! fails.

use std::{fs, path::PathBuf, sync::Arc, time::SystemTime};

use holdfast_proto::v1;
use proptest::prelude::*;

use super::*;
use crate::{Entry, Secret, mirror::RevealedSecret};

const HOUR: Duration = Duration::from_secs(3_600);

/// A cache with the files of two consecutive states.
struct TestCache {
    cache: Cache,
    /// The cache file and mark of each state.
    saved: [(Vec<u8>, Vec<u8>); 2],
    mark: PathBuf,
    _folder: tempfile::TempDir,
}

/// The parts of a state that are compared.
#[derive(Debug, PartialEq)]
struct Content {
    serial: u64,
    revision: u64,
    changed: u64,
    entries: Vec<Arc<Entry>>,
    secrets: Vec<(Vec<u8>, Vec<u8>)>,
    endpoints: Vec<String>,
}

impl TestCache {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let key = SymmetricKey::from_slice(&[7; 32]).unwrap();
        let cache = Cache::open(folder.path(), key, "cluster", "shop/").unwrap();
        let mark = cache.path().with_extension("mark");
        let saved = [1, 2].map(|serial| {
            cache.save(&state(serial)).unwrap();
            (fs::read(cache.path()).unwrap(), fs::read(&mark).unwrap())
        });
        Self {
            cache,
            saved,
            mark,
            _folder: folder,
        }
    }

    fn put(&self, cache: &[u8], mark: &[u8]) {
        fs::write(self.cache.path(), cache).unwrap();
        fs::write(&self.mark, mark).unwrap();
    }

    /// Loads a cache with these bytes.
    fn load(&self, cache: &[u8], mark: &[u8]) -> Result<Content, CacheError> {
        self.put(cache, mark);
        self.cache.load().map(|saved| content(&saved))
    }

    fn assert_damaged(&self, what: &str, cache: &[u8], mark: &[u8]) {
        match self.load(cache, mark) {
            Err(CacheError::Damaged { .. }) => {}
            other => panic!("{what}: {other:?}"),
        }
    }
}

fn entry(key: &str, modified: u64, value: v1::value::Kind) -> Arc<Entry> {
    let wire = v1::Entry {
        key: key.as_bytes().to_vec().into(),
        value: Some(v1::Value { kind: Some(value) }),
        created: 1,
        modified,
        version: 1,
        ..v1::Entry::default()
    };
    Arc::new(Entry::from_wire(wire).unwrap())
}

/// A state with a value and a secret, which differ for each serial number.
fn state(serial: u64) -> CachedState {
    let text = v1::value::Kind::Text(format!("value {serial}"));
    let sealed = v1::value::Kind::Sealed(v1::Sealed::default());
    let plain = entry("shop/name", serial, text);
    let closed = entry("shop/password", serial, sealed);
    let revealed = RevealedSecret {
        entry: Arc::clone(&closed),
        needs_reason: false.into(),
        secret: Secret::from(format!("hunter{serial}")).with_type(holdfast_seal::SecretType::Text),
    };
    CachedState {
        newer: None,
        serial,
        secrets: Secrets::unit(closed.key.clone(), Arc::new(revealed)),
        view: MirrorView::of([plain, closed], serial * 10 - 3..=serial * 10),
        confirmed_at: SystemTime::now(),
        endpoints: vec![format!("node{serial}:7101")],
        administrators: Vec::new(),
    }
}

fn content(saved: &CachedState) -> Content {
    let secrets = saved.secrets.iter();
    Content {
        serial: saved.serial,
        revision: saved.view.revision(),
        changed: saved.view.changed(),
        entries: saved.view.iter().cloned().collect(),
        secrets: secrets
            .map(|(key, revealed)| (key.as_bytes().to_vec(), revealed.secret.expose().to_vec()))
            .collect(),
        endpoints: saved.endpoints.clone(),
    }
}

#[test]
fn a_saved_state_can_be_loaded() {
    let test = TestCache::new();
    let [_, (cache, mark)] = &test.saved;
    assert_eq!(test.load(cache, mark).unwrap(), content(&state(2)));
    let secrets = test.cache.load().unwrap().secrets;
    assert_eq!(
        secrets.values().next().unwrap().secret.secret_type(),
        holdfast_seal::SecretType::Text
    );
}

#[test]
fn only_the_matching_mark_updates_the_revision() {
    let test = TestCache::new();
    let [(_, old_mark), (new, _)] = &test.saved;
    let later = SystemTime::now();
    test.cache.set_mark(2, 25, later).unwrap();
    let view = test.cache.load().unwrap().view;
    assert_eq!((view.changed(), view.revision()), (17, 25));
    // The mark of an earlier file must not apply to this one.
    test.cache.set_mark(1, 26, later).unwrap();
    assert_eq!(test.cache.load().unwrap().view.revision(), 20);
    assert_eq!(test.load(new, old_mark).unwrap(), content(&state(2)));
}

/// A time recorded by a clock that was ahead must be correctable.
#[test]
fn a_mark_can_correct_a_time_in_the_future() {
    let test = TestCache::new();
    let now = SystemTime::now();
    let ahead = CachedState {
        serial: 3,
        confirmed_at: now + HOUR,
        ..state(2)
    };
    test.cache.save(&ahead).unwrap();
    assert_eq!(test.cache.load().unwrap().age(), Duration::MAX);
    test.cache.set_mark(3, 25, now).unwrap();
    assert!(test.cache.load().unwrap().age() < HOUR);
}

#[test]
fn a_flipped_bit_in_any_byte_is_detected() {
    let test = TestCache::new();
    let [_, (cache, mark)] = &test.saved;
    for (is_mark, bytes) in [(false, cache), (true, mark)] {
        for position in 0..bytes.len() {
            let bit = position % 8;
            let mut changed = bytes.clone();
            changed[position] ^= 1 << bit;
            let what = format!("bit {bit} of byte {position}, of the mark: {is_mark}");
            if is_mark {
                test.assert_damaged(&what, cache, &changed)
            } else {
                test.assert_damaged(&what, &changed, mark)
            }
        }
    }
}

#[test]
fn any_other_length_is_detected() {
    let test = TestCache::new();
    let [_, (cache, mark)] = &test.saved;
    for length in 0..cache.len() {
        test.assert_damaged(&format!("{length} bytes"), &cache[..length], mark);
    }
    for length in 0..mark.len() {
        test.assert_damaged(&format!("a mark of {length}"), cache, &mark[..length]);
    }
    for more in [1, 16, 5000] {
        let longer = |bytes: &[u8]| [bytes, &vec![0; more]].concat();
        test.assert_damaged("a longer one", &longer(cache), mark);
        test.assert_damaged("a longer mark", cache, &longer(mark));
    }
}

#[test]
fn older_files_are_rejected_and_files_newer_than_their_mark_are_valid() {
    let test = TestCache::new();
    let [(old, old_mark), (new, new_mark)] = &test.saved;
    let rolled_back = test.load(old, new_mark);
    let is_rolled_back = matches!(
        rolled_back,
        Err(CacheError::RolledBack {
            found: 1,
            newest: 2,
            ..
        })
    );
    assert!(is_rolled_back, "{rolled_back:?}");
    // The process ended between writing the file and the mark.
    assert_eq!(test.load(new, old_mark).unwrap(), content(&state(2)));
    // The files swapped, and files of another key, cluster or prefix.
    test.assert_damaged("the mark as a cache", new_mark, new_mark);
    test.assert_damaged("the cache as a mark", new, new);
    for (key, cluster, prefix) in [
        ([8; 32], "cluster", "shop/"),
        ([7; 32], "clusters", "hop/"),
        ([7; 32], "cluster", "mall/"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let key = SymmetricKey::from_slice(&key).unwrap();
        let other = Cache::open(folder.path(), key, cluster, prefix).unwrap();
        fs::write(other.path(), new).unwrap();
        fs::write(other.path().with_extension("mark"), new_mark).unwrap();
        let found = other.load().map(|saved| content(&saved));
        assert!(
            matches!(found, Err(CacheError::Damaged { .. })),
            "{found:?}"
        );
    }
}

/// A process that ends at any step of a save leaves the old or the new state, and does not prevent
/// the next save.
#[test]
fn an_interrupted_save_leaves_the_old_or_the_new_state() {
    let test = TestCache::new();
    let [(old, old_mark), (new, new_mark)] = &test.saved;
    let cache_new = test.cache.path().with_extension("cache-new");
    let mark_new = test.cache.path().with_extension("mark-new");
    let is = |serial: u64, what: &str| {
        let found = content(&test.cache.load().unwrap());
        assert_eq!(found, content(&state(serial)), "{what}");
    };
    test.put(old, old_mark);
    for written in 0..=new.len() {
        fs::write(&cache_new, &new[..written]).unwrap();
        is(1, "while the new file is written");
    }
    fs::rename(&cache_new, test.cache.path()).unwrap();
    is(2, "before its mark is written");
    for written in 0..=new_mark.len() {
        fs::write(&mark_new, &new_mark[..written]).unwrap();
        is(2, "while its mark is written");
    }
    fs::rename(&mark_new, &test.mark).unwrap();
    is(2, "after the save");
    // Leftover files that are longer than the new ones.
    fs::write(&cache_new, vec![1; 10_000]).unwrap();
    fs::write(&mark_new, vec![1; 10_000]).unwrap();
    test.cache.save(&state(3)).unwrap();
    is(3, "leftover files are overwritten");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4))]

    #[test]
    fn spliced_files_are_rejected(cuts in prop::collection::vec((0.0..1.0_f64, 0.0..1.0_f64), 32)) {
        let test = TestCache::new();
        let [(old, _), (new, mark)] = &test.saved;
        let at = |bytes: &[u8], position: f64| (bytes.len() as f64 * position) as usize;
        for (first, second) in cuts {
            for (head, tail) in [(old, new), (new, old)] {
                // Cut both files at the same position, or at different ones.
                for second in [first, second] {
                    let spliced = [&head[..at(head, first)], &tail[at(tail, second)..]].concat();
                    if &spliced != old && &spliced != new {
                        test.assert_damaged("a splice", &spliced, mark);
                    }
                }
            }
        }
    }

    #[test]
    fn random_bytes_are_rejected(
        cache in prop::collection::vec(any::<u8>(), 0..2_000),
        length in 0_usize..200,
    ) {
        let test = TestCache::new();
        let [_, (whole, mark)] = &test.saved;
        test.assert_damaged("any bytes", &cache, mark);
        test.assert_damaged("any bytes as a mark", whole, &cache);
        // With a valid beginning.
        let begun = [&whole[..length], &cache[..]].concat();
        test.assert_damaged("any bytes after a beginning", &begun, mark);
    }

    /// Encrypted nonsense must be rejected without a panic, too.
    #[test]
    fn encrypted_nonsense_is_rejected(
        plain in prop::collection::vec(any::<u8>(), 0..2_000),
        entries in any::<u64>(),
        secrets in any::<u64>(),
    ) {
        let test = TestCache::new();
        let [_, (_, mark)] = &test.saved;
        let head = |entries, secrets| file::sealed_for_tests(&test.cache, entries, secrets, &plain);
        for (entries, secrets) in [(entries, 0), (0, secrets), (entries % 4, secrets % 4), (0, 0)] {
            let bytes = head(entries, secrets);
            match test.load(&bytes, mark) {
                Err(CacheError::Damaged { .. }) => {}
                // The bytes happen to be a valid, empty state.
                Ok(found) => prop_assert!(plain.is_empty() && found.entries.is_empty()),
                other => prop_assert!(false, "{other:?}"),
            }
        }
    }

    #[test]
    fn any_state_survives_saving_and_loading(
        values in prop::collection::btree_map("[a-z]{1,12}", prop::collection::vec(any::<u8>(), 0..3_000), 0..40),
        revision in 1_u64..u64::MAX,
    ) {
        let test = TestCache::new();
        let mut secrets = Secrets::default();
        let mut entries = Vec::new();
        for (number, (name, bytes)) in values.into_iter().enumerate() {
            let key = format!("shop/{name}");
            if number % 2 == 0 {
                entries.push(entry(&key, 1, v1::value::Kind::Bytes(bytes.into())));
                continue;
            }
            let closed = entry(&key, 2, v1::value::Kind::Sealed(v1::Sealed::default()));
            let secret = Secret::from(bytes);
            let revealed = RevealedSecret { entry: Arc::clone(&closed), secret, needs_reason: false.into() };
            secrets.insert(closed.key.clone(), Arc::new(revealed));
            entries.push(closed);
        }
        let saved = CachedState {
            serial: 3,
            view: MirrorView::of(entries, 1..=revision),
            secrets,
            ..state(3)
        };
        test.cache.save(&saved).unwrap();
        let found = test.cache.load().unwrap();
        prop_assert_eq!(content(&found), content(&saved));
    }
}
