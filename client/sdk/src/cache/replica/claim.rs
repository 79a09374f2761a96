//! A handle's hold on a slot.

use std::sync::Arc;

use tokio::sync::watch;

use super::{name::SlotName, slots::Slots, unused};
use crate::cache::{CacheStatus, SavedState, writer::SAVE_TIMEOUT};

/// The only writer of a slot, until it is dropped. The node still writes its last state then.
pub(crate) struct Claim {
    pub(super) slots: Arc<Slots>,
    pub(super) name: SlotName,
    pub(crate) status: Arc<watch::Sender<CacheStatus>>,
}

impl Claim {
    /// Replaces the last good state. The node writes it soon.
    pub(crate) fn keep(&self, state: SavedState) {
        self.slots.keep(self.name, state);
    }

    /// Waits until the disk has the last good state. A disk that fails or hangs does not stop the handle.
    pub(crate) async fn flush(&self) {
        let name = self.name;
        let writing = self.slots.change(move |slots| {
            slots.write(name);
            unused::record_use(slots, name);
        });
        drop(tokio::time::timeout(SAVE_TIMEOUT, writing).await);
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.slots.release(self.name);
    }
}
