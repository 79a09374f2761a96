//! Results that one request leaves for a later one.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
};

use parking_lot::Mutex;

/// Keeps the newest few items. Each can be taken once.
pub(super) struct Pending<T> {
    items: Mutex<BTreeMap<u64, T>>,
    next_id: AtomicU64,
}

impl<T> Pending<T> {
    pub(super) fn new() -> Self {
        Self {
            items: Mutex::default(),
            // A tab of an earlier session must not name an item of this one.
            next_id: AtomicU64::new(getrandom::u32().unwrap_or(1).into()),
        }
    }

    pub(super) fn insert(&self, item: T) -> u64 {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let mut items = self.items.lock();
        items.insert(id, item);
        if items.len() > MAX_ITEMS {
            items.pop_first();
        }
        id
    }

    pub(super) fn take(&self, id: u64) -> Option<T> {
        self.items.lock().remove(&id)
    }

    /// Leaves the item for further requests.
    pub(super) fn get(&self, id: u64) -> Option<T>
    where
        T: Clone,
    {
        self.items.lock().get(&id).cloned()
    }
}

const MAX_ITEMS: usize = 4;
