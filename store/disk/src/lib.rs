//! Durable storage of a node: the Raft [`Log`], and a [`Store`] with the state, its snapshots and its
//! version history.
//!
//! | part | holds | how |
//! |---|---|---|
//! | log | vote, entries, purge position | segment files; one `fdatasync` covers many appends |
//! | snapshots | the state and its version history as of one index | a checked file, renamed when complete |
//! | version history | values of older versions | sled; never the only copy |
//!
//! Guarantees:
//! 1. Acknowledged writes are on disk. After a failed write or sync the log acknowledges nothing more.
//! 2. The version history can always be rebuilt from the newest snapshot and the log. A rebuild runs in
//!    the background; only reads of older versions and new snapshots wait for it.
//! 3. Every row is checked when it is read. Damaged data is reported and never used.
//! 4. A snapshot with its final name is complete. Unfinished ones are removed at the next start.
//! 5. Every folder has a marker with its kind and format. Newer formats are refused by name.
//! 6. A log that has lost its end is noticed, if the folder proves that it once had more.
//! 7. A lack of space or of file descriptors delays or refuses writes, and ends nothing.
//!
//! `docs/internals/formats/disk.md` describes the files byte by byte.
//!
//! Not here: consensus, and decrypted secrets.

mod error;
#[cfg(debug_assertions)]
mod faults;
#[cfg(test)]
mod faulty;
mod history;
mod log;
mod loss_record;
mod marker;
mod restore;
mod snapshot;
mod store;
#[cfg(test)]
mod testing;

pub use error::OpenError;
pub use history::{HistoryError, HistoryStatus};
pub use log::{
    Admission, FlushCallback, Log, LogEntry, LogError, LogOptions, LogPosition, LogState, reserve,
};
pub use loss_record::LossRecord;
pub use restore::{Contents, Restored, check, restore};
pub use snapshot::{IncomingSnapshot, SnapshotError, SnapshotFile};
pub use store::{
    CommandBatch, Recovered, Replay, ReplayedCommands, SnapshotJob, Store, StoreOptions,
};
