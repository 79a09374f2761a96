//! What keeps a handle that outlives its node out of the node's folder.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;

/// Admits one change of the files at a time, until the node stops. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Gate(Arc<Inner>);

#[derive(Default)]
struct Inner {
    is_closed: AtomicBool,
    changing: Mutex<()>,
}

impl Gate {
    /// Blocks. Fails if the node has stopped.
    pub(crate) fn pass<R>(&self, change: impl FnOnce() -> R) -> io::Result<R> {
        let _changing = self.0.changing.lock();
        if self.is_closed() {
            return Err(io::Error::other("the node has stopped"));
        }
        Ok(change())
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.is_closed.load(Ordering::Acquire)
    }

    /// Waits for the change that has begun.
    pub(super) fn close(&self) {
        self.0.is_closed.store(true, Ordering::Release);
        drop(self.0.changing.lock());
    }
}
