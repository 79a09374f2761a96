//! Shortens the search for the end of a follower's log.
//!
//! A new leader searches by bisection, and sends entries with each step. In a long log that takes twenty round trips, during
//! which nothing is committed. But committed entries are equal on all nodes, so once the follower has named its last one,
//! the steps before it need no entries, and most need no message.

use crate::types::{AppendEntriesRequest, LogId};

/// What is known about the follower of one stream.
#[derive(Default)]
pub(super) struct Shortcut {
    /// A committed entry on its disk.
    committed: Option<LogId>,
    /// Consensus knows that the logs match up to here.
    matched: Option<LogId>,
}

impl Shortcut {
    pub(super) fn answered(&mut self, matched: Option<LogId>, committed: Option<LogId>) {
        self.matched = self.matched.max(matched);
        self.committed = self.committed.max(committed);
    }

    /// Answers a request in place of the follower, or removes entries from it that the follower has.
    ///
    /// Such an answer covers none of the request's entries. Otherwise consensus would take it as proof that the follower
    /// still follows, and confirm reads with it.
    pub(super) fn apply(&mut self, request: &mut AppendEntriesRequest) -> Option<LogId> {
        let (previous, last) = (request.prev_log_id, request.entries.last()?.log_id);
        if self.matched < previous && previous <= self.committed {
            self.matched = previous;
            return previous;
        }
        if Some(last) <= self.committed {
            request.prev_log_id = Some(last);
            request.entries.clear();
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Entry, Payload, Vote, log_id};

    fn request_after(index: u64) -> AppendEntriesRequest {
        let (id, payload) = (log_id(1, index + 1), Payload::Blank);
        AppendEntriesRequest {
            vote: Vote::new_committed(2, 1),
            prev_log_id: Some(log_id(1, index)),
            entries: vec![Entry {
                log_id: id,
                payload,
            }],
            leader_commit: None,
        }
    }

    #[test]
    fn only_steps_that_advance_within_committed_entries_are_answered() {
        let mut shortcut = Shortcut::default();
        assert_eq!(shortcut.apply(&mut request_after(50)), None);
        shortcut.answered(Some(log_id(1, 51)), Some(log_id(1, 99)));
        assert_eq!(shortcut.apply(&mut request_after(75)), Some(log_id(1, 75)));
        for (index, entries) in [(75, 0), (100, 1)] {
            let mut request = request_after(index);
            assert_eq!(shortcut.apply(&mut request), None);
            assert_eq!(request.entries.len(), entries);
        }
    }
}
