//! What the records of the log add up to, apart from the entries.

use bytes::Bytes;

use super::{LogEntry, LogPosition, record::Record};

/// What a log holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// The vote, as it was saved.
    pub vote: Option<Bytes>,
    /// The last entry, or the purged position if no entry follows it.
    pub last: Option<LogPosition>,
    /// All entries up to and including this one are removed.
    pub purged: Option<LogPosition>,
    /// Known to be committed. Nobody waits for its sync, so it may be out of date after a crash.
    pub committed: Option<LogPosition>,
}

impl LogState {
    /// Checks that `record` may follow. Otherwise says why it may not.
    pub(super) fn check(&self, record: &Record) -> Result<(), String> {
        match record {
            Record::Entry(entry) if u32::try_from(entry.payload.len()).is_err() => {
                Err(format!("entry {} is larger than 4 GiB", entry.position))
            }
            // An empty log may begin at any index.
            Record::Entry(LogEntry { position, .. }) => match self.last {
                Some(last) if *position <= last || position.index != last.index + 1 => {
                    Err(format!("entry {position} cannot follow {last}"))
                }
                _ => Ok(()),
            },
            Record::Committed(position) if Some(*position) < self.committed => Err(format!(
                "{position} cannot be the committed position after {}",
                name(self.committed)
            )),
            Record::Committed(position) if Some(*position) > self.last => Err(format!(
                "{position} cannot be committed: the log ends at {}",
                name(self.last)
            )),
            Record::TruncateAfter(last) if *last < self.committed.max(self.purged) => Err(format!(
                "the log cannot end at {}: it is committed up to {} and purged up to {}",
                name(*last),
                name(self.committed),
                name(self.purged)
            )),
            _ => Ok(()),
        }
    }

    /// Applies a record that [`Self::check`] accepts.
    pub(super) fn apply(&mut self, record: &Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote.clone()),
            Record::Entry(entry) => self.last = Some(entry.position),
            Record::Committed(position) => self.committed = Some(*position),
            Record::TruncateAfter(last) => self.last = self.last.min(*last),
            Record::PurgeUpTo(position) => {
                self.purged = self.purged.max(Some(*position));
                self.last = self.last.max(Some(*position));
            }
            Record::Checkpoint(checkpoint) => self.clone_from(&checkpoint.state),
        }
    }
}

fn name(position: Option<LogPosition>) -> String {
    position.map_or_else(|| "nothing".to_owned(), |position| position.to_string())
}
