//! Whether clients have seen a history that the cluster no longer has, and whether an operator has accepted that.

use holdfast_core::State;
use holdfast_proto::{Value, revert::ACCEPTED_KEY};
use parking_lot::Mutex;

/// The watches that this node refused. In memory only, since waiting clients ask again.
#[derive(Debug, Default)]
pub(crate) struct Reverts {
    /// The latest acceptance at the time of the refusal, and the revision that the client knew.
    newest: Mutex<(u64, u64)>,
}

impl Reverts {
    /// Records a refused watch. Returns whether that changes [`Reverts::lost_revision`].
    pub(crate) fn record(&self, accepted_at_ms: u64, revision: u64) -> bool {
        let mut newest = self.newest.lock();
        let is_news = newest.0 != accepted_at_ms || newest.1 < revision;
        if is_news {
            *newest = (accepted_at_ms, revision);
        }
        is_news
    }

    /// The newest revision of a client that was refused since the latest acceptance; 0: none.
    pub(crate) fn lost_revision(&self, state: &State) -> u64 {
        let mut newest = self.newest.lock();
        if newest.0 < accepted_at_ms(state) {
            newest.1 = 0;
        }
        newest.1
    }
}

/// When a revert was last accepted; 0: never. The operator's clock counts too, since those of reverted nodes may be behind.
pub(crate) fn accepted_at_ms(state: &State) -> u64 {
    state.get(ACCEPTED_KEY.as_bytes()).map_or(0, |entry| {
        let stated = match entry.value {
            Value::Integer(ms) => u64::try_from(ms).unwrap_or(0),
            _ => 0,
        };
        stated.max(state.corrected_time(entry.meta.at).as_millis())
    })
}
