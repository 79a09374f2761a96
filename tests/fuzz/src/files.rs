//! Logs, snapshots and backups, as `docs/internals/formats` describes them.

use std::{fs, io::Cursor, path::Path};

use holdfast_disk::{Log, LogOptions};
use holdfast_server::internal::BackupReader;

/// A segment. If it opens, its entries can be read, and it opens again with the same ones.
pub(crate) fn log(data: &[u8]) -> bool {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("log");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("FORMAT"), "holdfast log 1\n").unwrap();
    fs::write(dir.join("r-00_000_000_000_000_000_000.wal"), data).unwrap();
    let recover = || {
        let log = Log::open(folder.path(), LogOptions::default()).ok()?;
        Some((log.state(), log.read(0..u64::MAX, usize::MAX).unwrap()))
    };
    let first = recover();
    assert_eq!(first, recover());
    first.is_some()
}

/// A snapshot, which is also the content of a backup. The checksums of its blocks are corrected, so that changes reach
/// the rows.
pub(crate) fn snapshot(data: &[u8]) -> bool {
    let mut file = data.to_vec();
    let mut rest = file.get_mut(SNAPSHOT_HEAD_BYTES..).unwrap_or_default();
    while let Some((head, tail)) = rest.split_first_chunk_mut::<9>()
        && let length = u32::from_be_bytes(head[1..5].try_into().unwrap())
        && let Some((body, tail)) = tail.split_at_mut_checked(length as usize)
    {
        let checksum = crc32fast::hash(&[&head[..5], body].concat());
        head[5..].copy_from_slice(&checksum.to_be_bytes());
        rest = tail;
    }
    holdfast_disk::check(Path::new("any"), Cursor::new(file)).is_ok()
}

/// The start of a backup: everything that is read before its signature is verified.
pub(crate) fn backup_head(data: &[u8]) -> bool {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("any.backup");
    fs::write(&path, data).unwrap();
    BackupReader::open(&path).is_ok()
}

const SNAPSHOT_HEAD_BYTES: usize = 12;
