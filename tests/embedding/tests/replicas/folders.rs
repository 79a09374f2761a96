//! What a thief finds in the folder of a replica.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use aho_corasick::AhoCorasick;
use holdfast_server::internal::{
    Holder,
    dir::{KeyUnlock, NodeDir, node_key},
};

/// Every file below a folder, except those that say nothing: the reserve of space, and the number of the last process.
pub(crate) fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else if !path.ends_with("reserve") && !path.ends_with("lock") {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

/// Whether the folder of a stopped replica has a key that needs no secret.
pub(crate) fn opens_alone(folder: &Path) -> bool {
    let pem = AhoCorasick::new(["PRIVATE KEY"]).unwrap();
    opens(folder, KeyUnlock::default()) || files(folder).values().any(|file| pem.is_match(file))
}

pub(crate) fn opens_with_cluster_secret(folder: &Path, secret: &str) -> bool {
    opens(folder, KeyUnlock::of_secrets(Some(secret), None))
}

pub(crate) fn opens_with_recovery_secret(folder: &Path, secret: &str) -> bool {
    opens(folder, with_recovery_secret(secret))
}

/// The name of the secret's key in messages.
pub(crate) fn recovery_set(secret: &str) -> String {
    let key = with_recovery_secret(secret).recovery_key.unwrap();
    key.set().to_string()
}

pub(crate) fn opens_with_passphrase(folder: &Path, passphrase: &str) -> bool {
    let unlock = KeyUnlock {
        passphrase: Some(passphrase.as_bytes().to_vec().into()),
        ..KeyUnlock::default()
    };
    opens(folder, unlock)
}

fn with_recovery_secret(secret: &str) -> KeyUnlock {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, secret).unwrap();
    let Holder::Recovery(key) = Holder::of_shares_file(file.path()).unwrap() else {
        panic!("no recovery key");
    };
    KeyUnlock::of_secrets(None, Some(key))
}

fn opens(folder: &Path, unlock: KeyUnlock) -> bool {
    let mut dir = NodeDir::open_without_lock(folder).unwrap();
    dir.unlock_with(unlock);
    node_key::open(&dir).is_ok_and(|key| key.is_some())
}
