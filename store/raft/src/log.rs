//! The Raft log for consensus, stored by the disk crate.
//!
//! Consensus relies on two properties. An entry is readable when `append` returns. Its callback is completed
//! exactly once, after the sync; a callback that is dropped instead would stall consensus forever.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, Range, RangeBounds},
};

use bytes::Bytes;
use futures::{Stream, stream};
use holdfast_disk::{Log, LogEntry, LogError, ReplayedCommands};
use holdfast_proto::log::v1 as wire;
use openraft::storage::{RaftLogReader, RaftLogStorage};
use prost::Message as _;
use tokio::sync::oneshot;

use crate::{
    record::{entry_from_row, log_id_at, position, row_payload, vote_from_wire, vote_to_wire},
    suspicion::Suspicion,
    types::{Entry, IoFlushed, LogId, LogState, Payload, Types, Vote},
};

/// Size of the pieces in which entries are read, bytes. A piece is one message, which a slow link has to
/// transfer in a moment.
const READ_BYTES: usize = 256 * 1024;

/// The log; clones share it.
#[derive(Clone)]
pub(crate) struct LogStore {
    log: Log,
    /// Learns of each vote before its sync, during which consensus reports nothing.
    pub(crate) suspicion: Suspicion,
}

impl LogStore {
    pub(crate) fn new(log: Log) -> Self {
        Self {
            log,
            suspicion: Suspicion::default(),
        }
    }

    /// The first entries of a range, about `READ_BYTES`.
    fn read(&self, range: Range<u64>) -> Result<Vec<Entry>, io::Error> {
        let rows = self.log.read(range, READ_BYTES).map_err(io::Error::other)?;
        rows.iter()
            .map(|row| entry_from_row(row.position, &row.payload).map_err(io::Error::from))
            .collect()
    }

    /// The entries of a range, from the first one that exists, read piece by piece. A gap after it is an
    /// error and the last item.
    pub(crate) fn entries(
        &self,
        range: Range<u64>,
    ) -> impl Iterator<Item = io::Result<Entry>> + use<> {
        let log = self.clone();
        let mut next = range.start;
        let mut is_first = true;
        let mut piece = Vec::new().into_iter();
        std::iter::from_fn(move || {
            if next >= range.end {
                return None;
            }
            if piece.as_slice().is_empty() {
                match log.read(next..range.end) {
                    Ok(read) => piece = read.into_iter(),
                    Err(error) => {
                        next = range.end;
                        return Some(Err(error));
                    }
                }
            }
            match piece.next() {
                Some(entry) if entry.log_id.index == next || is_first => {
                    next = entry.log_id.index + 1;
                    is_first = false;
                    Some(Ok(entry))
                }
                _ => {
                    let missing = format!("entry {next} is missing in the log");
                    next = range.end;
                    Some(Err(io::Error::other(missing)))
                }
            }
        })
    }

    /// The commands at the indexes of `range`. A missing entry is an error.
    pub(crate) fn commands(&self, range: Range<u64>) -> ReplayedCommands {
        let mut next = range.start;
        let commands = self.entries(range).filter_map(move |entry| match entry {
            Ok(entry) if entry.log_id.index != next => {
                let why = format!("entry {next} is missing in the log");
                Some(Err(io::Error::other(why)))
            }
            Ok(entry) => {
                next += 1;
                match &entry.payload {
                    Payload::Normal(record) => {
                        let command = record.command(&entry.log_id);
                        Some(command.map_err(io::Error::other))
                    }
                    Payload::Blank | Payload::Membership(_) => None,
                }
            }
            Err(error) => Some(Err(error)),
        });
        Box::new(commands)
    }

    /// Runs a change that waits for the disk, without blocking the threads that serve requests.
    async fn blocking(
        &self,
        change: impl FnOnce(&Log) -> Result<(), LogError> + Send + 'static,
    ) -> io::Result<()> {
        let log = self.log.clone();
        let changed = tokio::task::spawn_blocking(move || change(&log)).await;
        changed.map_err(io::Error::other)?.map_err(io::Error::other)
    }

    /// The part of a range that the log holds.
    fn clip(&self, range: impl RangeBounds<u64>) -> Range<u64> {
        let state = self.log.state();
        let first = state.purged.map_or(0, |id| id.index + 1);
        let end = state.last.map_or(first, |id| id.index + 1);
        let from = match range.start_bound() {
            Bound::Included(at) => *at,
            Bound::Excluded(at) => at + 1,
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(at) => at.saturating_add(1),
            Bound::Excluded(at) => *at,
            Bound::Unbounded => u64::MAX,
        };
        from.max(first)..to.min(end)
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        self.entries(self.clip(range)).collect()
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        stream::iter(self.entries(self.clip(range)))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(start..end)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let Some(vote) = self.log.state().vote else {
            return Ok(None);
        };
        let vote = wire::Vote::decode(vote).map_err(io::Error::other)?;
        Ok(Some(vote_from_wire(Some(vote))?))
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState, io::Error> {
        let state = self.log.state();
        let purged = state.purged.as_ref().map(log_id_at);
        Ok(LogState {
            last_purged_log_id: purged,
            last_log_id: state.last.as_ref().map(log_id_at).max(purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.suspicion.voted(*vote);
        let (done, saved) = oneshot::channel();
        let vote: Bytes = vote_to_wire(vote).encode_to_vec().into();
        self.log
            .save_vote(vote, Box::new(|outcome| drop(done.send(outcome))));
        match saved.await {
            Ok(outcome) => outcome.map_err(io::Error::other),
            Err(_) => Err(unconfirmed()),
        }
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.log
            .save_committed(committed.as_ref().map(position))
            .map_err(io::Error::other)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.log.state().committed.as_ref().map(log_id_at))
    }

    async fn append<I>(&mut self, entries: I, callback: IoFlushed) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let rows = entries
            .into_iter()
            .map(|entry| LogEntry {
                position: position(&entry.log_id),
                payload: row_payload(&entry.payload),
            })
            .collect();
        let callback = FlushCallback(Some(callback));
        self.log
            .append(rows, Box::new(move |outcome| callback.complete(outcome)));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let last = last.as_ref().map(position);
        self.blocking(move |log| log.truncate_after(last)).await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let upto = position(&upto);
        self.blocking(move |log| log.purge(upto)).await
    }
}

/// Completes the callback of consensus, with an error if it is dropped.
struct FlushCallback(Option<IoFlushed>);

impl FlushCallback {
    fn complete(mut self, outcome: Result<(), LogError>) {
        if let Some(callback) = self.0.take() {
            callback.io_completed(outcome.map_err(io::Error::other));
        }
    }
}

impl Drop for FlushCallback {
    fn drop(&mut self) {
        if let Some(callback) = self.0.take() {
            callback.io_completed(Err(unconfirmed()));
        }
    }
}

fn unconfirmed() -> io::Error {
    io::Error::other("the log did not confirm that the write reached the disk")
}

#[cfg(test)]
mod tests {
    use holdfast_disk::LogOptions;
    use openraft::type_config::TypeConfigExt as _;

    use super::*;
    use crate::{record::Record, types::log_id};

    #[tokio::test]
    async fn a_dropped_callback_is_a_failed_write() {
        let (done, outcome) = Types::oneshot();
        drop(FlushCallback(Some(IoFlushed::signal(done))));
        assert!(outcome.await.unwrap().is_err());
    }

    #[tokio::test]
    async fn a_callback_is_completed_once() {
        let (done, outcome) = Types::oneshot();
        FlushCallback(Some(IoFlushed::signal(done))).complete(Ok(()));
        assert!(outcome.await.unwrap().is_ok());
    }

    fn entry(index: u64) -> Entry {
        let command = Bytes::from(format!("command {index}"));
        let payload = match index {
            0 => Payload::Blank,
            _ => Payload::Normal(Record::new(1_000 * index, &command)),
        };
        let log_id = log_id(1, index);
        Entry { log_id, payload }
    }

    #[tokio::test]
    async fn commands_can_be_read_again_until_they_are_purged() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = LogStore::new(Log::open(dir.path(), LogOptions::default()).unwrap());
        let (done, flushed) = Types::oneshot();
        log.append((0..6).map(entry), IoFlushed::signal(done))
            .await
            .unwrap();
        flushed.await.unwrap().unwrap();
        let read = |range| -> io::Result<Vec<_>> { log.commands(range).collect() };
        let commands = read(0..4).unwrap();
        let found: Vec<_> = commands
            .iter()
            .map(|(context, command)| (context.index, context.at.as_millis(), &command[..]))
            .collect();
        assert_eq!(
            found,
            [
                (1, 1_000, &b"command 1"[..]),
                (2, 2_000, b"command 2"),
                (3, 3_000, b"command 3"),
            ]
        );
        assert!(read(4..9).is_err(), "the log ends at 5");
        log.clone().purge(log_id(1, 2)).await.unwrap();
        assert!(read(2..6).is_err(), "entry 2 is purged");
        assert_eq!(read(3..6).unwrap().len(), 3);
    }
}
