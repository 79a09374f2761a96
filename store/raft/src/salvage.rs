//! Reads everything that a stopped replica has, also the entries that it does not know to be committed.
//!
//! A follower learns of a commit only with the next message, so its last entries may well have been acknowledged.

use std::{io, path::Path, sync::Arc};

use futures::future::BoxFuture;
use futures::stream;
use holdfast_core::State;
use holdfast_disk::{LossRecord, SnapshotJob, Store};
use holdfast_proto::NodeId;
use openraft::storage::RaftStateMachine as _;

use crate::{
    barrier::is_quorum,
    errors::StartError,
    files::open,
    log::LogStore,
    progress::Progress,
    record::vote_from_wire,
    snapshot::until_rebuilt,
    state_machine::StateMachine,
    types::{LogId, Membership, term_of},
};

/// The state of a replica after its whole log.
pub struct Salvaged {
    store: Store,
    machine: StateMachine,
    last: Option<LogId>,
    members: Membership,
    term: u64,
    loss: Option<LossRecord>,
}

impl Salvaged {
    /// Applies the log in `dir` to its snapshot. The folder must be a copy: its replica cannot start afterwards.
    pub fn open(dir: &Path) -> BoxFuture<'_, Result<Self, StartError>> {
        Box::pin(async move {
            let failed = |error: io::Error| StartError::Open(Box::new(error));
            let (log, store, meta) = open(dir.to_owned(), 0, false).await?;
            let state = log.state();
            let vote = state.vote.ok_or_else(|| StartError::wiped(dir))?;
            let vote = prost::Message::decode(vote).map_err(|error| failed(error.into()))?;
            let vote = vote_from_wire(Some(vote)).map_err(|error| failed(error.into()))?;
            let (log, progress) = (LogStore::new(log), Progress::new(u64::MAX, 0));
            let replay = log.clone();
            store.replay_from(Box::new(move |range| replay.commands(range)));
            let mut this = Self {
                machine: StateMachine::new(store.clone(), Arc::new(progress), meta)
                    .map_err(failed)?,
                store,
                last: None,
                members: Membership::default(),
                term: vote.leader_id.term,
                // A recovery also ends a damaged record.
                loss: LossRecord::read(dir).ok().flatten(),
            };
            let (snapshot, _) = this.machine.applied_state().await.map_err(failed)?;
            let next = |index: Option<u64>| index.map_or(0, |index| index + 1);
            let indexes = next(snapshot.map(|id| id.index))..next(state.last.map(|id| id.index));
            // Until a received snapshot has replaced it, the log may hold entries of a deposed leader.
            let entries = log.entries(indexes).filter_map(|entry| match entry {
                Ok(entry) if Some(entry.log_id) <= snapshot => None,
                entry => Some(entry.map(|entry| (entry, None))),
            });
            let applying = this.machine.apply(stream::iter(entries));
            applying.await.map_err(failed)?;
            let (last, members) = this.machine.applied_state().await.map_err(failed)?;
            (this.last, this.members) = (last, members.membership().clone());
            Ok(this)
        })
    }

    /// The state after the last entry.
    pub fn state(&self) -> State {
        self.store.view()
    }

    /// Term and index of the last entry. The greater pair belongs to the newer log.
    pub fn last(&self) -> (u64, u64) {
        self.last.map_or((0, 0), |id| (term_of(&id), id.index))
    }

    /// Whether the replica has lost entries that it had acknowledged.
    pub fn lacks_entries(&self) -> bool {
        let required = self.loss.map(|loss| loss.required);
        required.is_some_and(|required| self.last() < (required.term, required.index))
    }

    /// The newest term that the replica knew.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Whether these members could elect a leader.
    pub fn is_quorum(&self, members: &[NodeId]) -> bool {
        let ids: Vec<u64> = members.iter().map(|id| id.0).collect();
        is_quorum(&self.members, &ids)
    }

    /// A snapshot of the state, once its version history is rebuilt.
    pub async fn snapshot(&self) -> SnapshotJob {
        until_rebuilt(&self.store).await;
        self.machine.prepare_snapshot().1
    }
}

impl Drop for Salvaged {
    fn drop(&mut self) {
        self.store.close();
    }
}
