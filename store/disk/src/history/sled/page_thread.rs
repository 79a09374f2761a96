//! The thread on which sled reads and writes the parts of blocks.
//!
//! sled's cache consists of memory that its callers have allocated. The system's allocator has a pool for each thread and rarely
//! shrinks one, so each thread of a snapshot or a backup would otherwise leave the size of that cache behind.

use std::{io, sync::mpsc, thread};

use super::guarded;
use crate::history::EngineError;

type Work = Box<dyn FnOnce() + Send>;

/// The thread ends with the last clone. It holds the database only during a call.
#[derive(Clone)]
pub(super) struct PageThread(mpsc::Sender<Work>);

impl PageThread {
    pub(super) fn start() -> io::Result<Self> {
        let (sender, received) = mpsc::channel::<Work>();
        let thread = thread::Builder::new().name("history-pages".to_owned());
        thread.spawn(move || received.into_iter().for_each(|work| work()))?;
        Ok(Self(sender))
    }

    /// Blocks until the thread has made the call.
    pub(super) fn run<T: Send + 'static>(
        &self,
        tree: &sled::Db,
        call: impl FnOnce(&sled::Db) -> sled::Result<T> + Send + 'static,
    ) -> Result<T, EngineError> {
        let (answer, answered) = mpsc::sync_channel(1);
        let tree = tree.clone();
        let work = move || {
            let outcome = guarded(move || call(&tree));
            drop(answer.send(outcome));
        };
        // If the thread has ended, the work is dropped together with `answer`.
        drop(self.0.send(Box::new(work)));
        let ended = |_| EngineError("the thread for its pages has ended".to_owned());
        answered.recv().map_err(ended)?
    }
}
