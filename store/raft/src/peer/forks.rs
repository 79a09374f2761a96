//! Detects peers that have committed other entries than this node.
//!
//! That happens if a majority returns to snapshots of its machines and continues while the other nodes are down.
//! Consensus assumes that committed entries are equal, and would mix the two histories. So such peers exchange neither
//! entries nor votes.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use crate::types::LogId;

/// A committed entry. Terms and indexes repeat in another history, the times of commands do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) id: LogId,
    /// 0 if the entry is not a command; `None` if it was purged.
    pub(crate) at_ms: Option<u64>,
}

/// Peers with another history. Only the node that is ahead can see the difference, so it tells the other.
#[derive(Default)]
pub(crate) struct Forks {
    by_peer: Mutex<BTreeMap<u64, Fork>>,
    found: Notify,
}

struct Fork {
    confirmed_at: Instant,
    is_seen_here: bool,
}

impl Mark {
    /// Whether one log cannot contain both entries.
    pub(crate) fn contradicts(self, other: Self) -> bool {
        let order = self.id.index.cmp(&other.id.index);
        let times = self.at_ms.zip(other.at_ms);
        order != self.id.cmp(&other.id) || (order.is_eq() && times.is_some_and(|(a, b)| a != b))
    }
}

impl Forks {
    /// Records the result of a comparison on this node, and that of the last one on the peer.
    pub(crate) fn compared(&self, peer: u64, is_seen_here: bool, is_seen_there: bool) {
        let mut forks = self.by_peer.lock();
        let fork = Fork {
            confirmed_at: Instant::now(),
            is_seen_here,
        };
        if !is_seen_here && !is_seen_there {
            forks.remove(&peer);
            return;
        }
        if forks.insert(peer, fork).is_none() {
            tracing::error!(peer, "{FORKED}");
        }
        self.found.notify_one();
    }

    /// Returns when a comparison has shown a fork since the last call.
    pub(crate) async fn found(&self) {
        self.found.notified().await;
    }

    pub(crate) fn is_seen_here(&self, peer: u64) -> bool {
        self.by_peer
            .lock()
            .get(&peer)
            .is_some_and(|fork| fork.is_seen_here)
    }

    /// Refuses a peer with another history.
    pub(crate) fn check(&self, peer: u64) -> Result<(), &'static str> {
        if self.by_peer.lock().contains_key(&peer) {
            Err(FORKED)
        } else {
            Ok(())
        }
    }

    /// The peers with another history that still take part in the comparison.
    pub(crate) fn current(&self) -> Vec<u64> {
        let forks = self.by_peer.lock();
        let current = forks
            .iter()
            .filter(|(_, fork)| fork.confirmed_at.elapsed() < MAX_AGE);
        current.map(|(peer, _)| *peer).collect()
    }
}

const FORKED: &str =
    "the two nodes have committed different writes, so they exchange no entries or votes";
const MAX_AGE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn entries_of_one_log_have_rising_terms_and_one_command_at_each_index() {
        let mark = |term, index, at_ms| Mark {
            id: log_id(term, index),
            at_ms,
        };
        let own = mark(5, 100, Some(7));
        for same in [
            own,
            mark(5, 100, None),
            mark(4, 99, Some(1)),
            mark(5, 101, Some(9)),
        ] {
            assert!(!own.contradicts(same), "{same:?}");
        }
        for other in [
            mark(5, 100, Some(8)),
            mark(6, 100, None),
            mark(6, 99, None),
            mark(4, 101, None),
        ] {
            assert!(
                own.contradicts(other) && other.contradicts(own),
                "{other:?}"
            );
        }
    }
}
