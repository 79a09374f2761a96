//! Opens the log and the store of a replica.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use holdfast_disk::{Log, LogOptions, Recovered, Store, StoreOptions};
use tokio::task::spawn_blocking;

use crate::errors::StartError;

/// Also returns the description in the newest snapshot. Only a `fresh` node may lack its log.
pub(crate) async fn open(
    dir: PathBuf,
    reserve_bytes: u64,
    is_fresh: bool,
) -> Result<(Log, Store, Option<Bytes>), StartError> {
    let opened = spawn_blocking(move || {
        let log = open_log(&dir, reserve_bytes, is_fresh)?;
        let (store, recovered) = Store::open(&dir, StoreOptions::beside(&log.state()))?;
        recovered.check(&dir, &log.state())?;
        Ok((log, store, recovered.meta))
    });
    opened
        .await
        .map_err(|error| StartError::Open(Box::new(error)))?
}

/// Checks the files of a stopped replica as its start would. Returns whether it lacks entries that it has acknowledged. Blocks.
pub fn examine(dir: &Path, is_fresh: bool) -> Result<bool, StartError> {
    let log = open_log(dir, 0, is_fresh)?.state();
    let recovered = Recovered::read(dir, &StoreOptions::beside(&log))?;
    recovered.check(dir, &log)?;
    Ok(recovered.lacks_entries(dir, &log)?)
}

fn open_log(dir: &Path, reserve_bytes: u64, is_fresh: bool) -> Result<Log, StartError> {
    let options = LogOptions {
        reserve_bytes,
        ..LogOptions::default()
    };
    let log = Log::open(dir, options)?;
    if !is_fresh && log.state().vote.is_none() {
        return Err(StartError::wiped(dir));
    }
    Ok(log)
}
