//! The file `reverted`: this node has lost acknowledged log entries. One line, `holdfast reverted 1 TERM INDEX TIME`.

use std::{fs, io, path::Path};

use crate::{error::OpenError, log::LogPosition, marker};

/// The last loss of acknowledged entries. It stays true after their repair, so it is never removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LossRecord {
    /// A log with this entry contains everything that was lost.
    pub required: LogPosition,
    /// When the node learned of the loss, milliseconds since 1970.
    pub noticed_at_ms: u64,
}

impl LossRecord {
    /// Reads the record in a node's data folder, if there is one.
    pub fn read(dir: &Path) -> Result<Option<Self>, OpenError> {
        let path = dir.join(FILE);
        let line = match fs::read(&path) {
            Ok(line) => String::from_utf8_lossy(&line).into_owned(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(OpenError::io(&path, "read", error)),
        };
        let words = line
            .strip_prefix(PREFIX)
            .unwrap_or_default()
            .split_whitespace();
        let numbers: Vec<u64> = words.map_while(|word| word.parse().ok()).collect();
        match numbers[..] {
            [1, term, index, noticed_at_ms] => Ok(Some(Self {
                required: LogPosition {
                    term,
                    node: 0,
                    index,
                },
                noticed_at_ms,
            })),
            [found, ..] if found > 1 => Err(OpenError::Newer {
                path,
                found: found.try_into().unwrap_or(u32::MAX),
                supported: 1,
            }),
            _ => Err(OpenError::damaged(
                &path,
                "it is not a record of lost entries",
            )),
        }
    }

    /// Whether a log that ends with `last` lacks the entry `required`. The record does not keep the leader's id.
    pub(crate) fn exceeds(required: LogPosition, last: Option<LogPosition>) -> bool {
        last.is_none_or(|last| (last.term, last.index) < (required.term, required.index))
    }

    /// Replaces the record. Synced when it returns.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        let LogPosition { term, index, .. } = self.required;
        let line = format!("{PREFIX}1 {term} {index} {}", self.noticed_at_ms);
        marker::write_line(dir, FILE, &line)
    }
}

const FILE: &str = "reverted";
const PREFIX: &str = "holdfast reverted ";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_read_back_and_other_content_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let read = || LossRecord::read(dir.path());
        assert_eq!(read().unwrap(), None);
        let record = LossRecord {
            required: LogPosition {
                term: 3,
                node: 0,
                index: 70,
            },
            noticed_at_ms: 9,
        };
        record.write(dir.path()).unwrap();
        assert_eq!(read().unwrap(), Some(record));
        fs::write(dir.path().join(FILE), "holdfast reverted 2 x").unwrap();
        assert!(matches!(read(), Err(OpenError::Newer { found: 2, .. })));
        fs::write(dir.path().join(FILE), "holdfast reverted 1 3").unwrap();
        assert!(matches!(read(), Err(OpenError::Damaged { .. })));
    }
}
