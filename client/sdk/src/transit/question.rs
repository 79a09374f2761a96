//! Asks a majority for the versions of a key, on behalf of many calls at once.
//!
//! Invariant: **a call gets only the answer to a question that was sent after the call began.** An earlier question may have missed
//! a rotation of which the caller knows.

use std::sync::Arc;

use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
};

use super::{KeyVersions, TransitError, TransitName};
use crate::{Client, Entry, RangeOptions, ReadError};

/// The calls that wait for the next question. Clones share it.
#[derive(Clone)]
pub(super) struct Questions {
    name: TransitName,
    waiting: mpsc::UnboundedSender<Caller>,
}

type Caller = oneshot::Sender<Result<Arc<[Entry]>, ReadError>>;

impl Questions {
    /// A task asks, so that a call that is dropped or not polled delays no other.
    pub(super) fn start(client: Client, name: TransitName, tasks: &mut JoinSet<()>) -> Self {
        let (waiting, callers) = mpsc::unbounded_channel();
        tasks.spawn(answer(client, name.clone(), callers));
        Self { name, waiting }
    }

    /// The versions after every write that was acknowledged before this call.
    pub(super) async fn ask(&self) -> Result<KeyVersions, TransitError> {
        let (caller, answer) = oneshot::channel();
        // Without the task, the answer fails too.
        drop(self.waiting.send(caller));
        let entries = answer.await.map_err(|_| {
            TransitError::NotPossible(format!(
                "the runtime in which the key {} was opened has ended; open the key again",
                self.name
            ))
        })??;
        let newest = KeyVersions::read(self.name.clone(), entries.iter().map(Entry::stored))?;
        newest
            .exists()
            .then_some(newest)
            .ok_or_else(|| TransitError::Missing(self.name.clone()))
    }
}

async fn answer(client: Client, name: TransitName, mut waiting: mpsc::UnboundedReceiver<Caller>) {
    let mut callers = Vec::new();
    while waiting.recv_many(&mut callers, usize::MAX).await > 0 {
        let page = client
            .range_all(name.range(), RangeOptions::default())
            .await;
        let entries = page.map(|page| Arc::from(page.entries));
        for caller in callers.drain(..) {
            drop(caller.send(entries.clone()));
        }
    }
}
