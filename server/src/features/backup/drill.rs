//! Verifies backups: by reading every row, or by a test restore.

use std::path::Path;

use holdfast_disk::{Contents, SnapshotError, Store, StoreOptions};
use holdfast_raft::PeerNode;

use super::{BackupError, BackupReader, Lock, Trust};

/// The result of a test restore.
#[derive(Debug)]
pub(crate) struct Drilled {
    /// The number of keys in the restored store.
    pub keys: u64,
    /// The number of older values in the restored store.
    pub past_rows: u64,
    /// The hash of the restored state, which matches the backup's header.
    pub state_hash: [u8; 32],
}

/// Verifies the signature of a backup, reads every row, and compares the hash of the state with the backup's header.
pub(crate) fn verify(
    mut backup: BackupReader,
    trust: &Trust,
    lock: &Lock<'_>,
) -> Result<Contents, BackupError> {
    backup.check(trust)?;
    let promised = backup.header().state_hash.clone();
    let path = backup.path().to_owned();
    let contents = holdfast_disk::check(&path, backup.archive(lock)?)?;
    expect_hash(&path, &promised, contents.state.hash().as_bytes())?;
    Ok(contents)
}

/// Restores a backup into the folder `scratch`, opens a store there, and compares the hash of its state.
pub(crate) fn drill(
    mut backup: BackupReader,
    trust: &Trust,
    lock: &Lock<'_>,
    scratch: &Path,
) -> Result<Drilled, BackupError> {
    backup.check(trust)?;
    let promised = backup.header().state_hash.clone();
    let path = backup.path().to_owned();
    let archive = backup.archive(lock)?;
    let restored = holdfast_raft::restore(&path, archive, scratch, |state| {
        let nobody = PeerNode {
            id: state.restored_member_id(),
            name: "drill".to_owned(),
            address: "localhost:1".to_owned(),
        };
        Ok::<_, SnapshotError>((state, nobody))
    })?;
    let (store, _) = Store::open(scratch, StoreOptions::default()).map_err(|error| {
        tracing::warn!(%error, backup = %path.display(), "a test restore failed");
        BackupError::damaged(&path, "no store opens with its content")
    })?;
    let (hash, keys) = store.read(|state| (state.hash(), state.usage().keys));
    store.close();
    expect_hash(&path, &promised, hash.as_bytes())?;
    Ok(Drilled {
        keys,
        past_rows: restored.history_rows,
        state_hash: *hash.as_bytes(),
    })
}

fn expect_hash(path: &Path, promised: &[u8], found: &[u8]) -> Result<(), BackupError> {
    if promised == found {
        return Ok(());
    }
    Err(BackupError::damaged(
        path,
        "its rows do not match the hash in its header",
    ))
}
