//! Hashes of recent states, with which nodes check that they agree.
//!
//! Nodes apply the same commands in different batches. Idle nodes can compare the hash at the end of the
//! last batch, busy ones the hashes at common milestones.

use std::collections::VecDeque;

use holdfast_core::StateHash;

/// How many hashes of batch ends are kept.
const NEWEST: usize = 64;
/// Distance between milestones, log entries.
const MILESTONE: u64 = 256;
/// How many hashes of milestones are kept.
const MILESTONES: usize = 64;

#[derive(Clone, Default)]
pub(super) struct StateHashes {
    newest: VecDeque<(u64, StateHash)>,
    milestones: VecDeque<(u64, StateHash)>,
}

impl StateHashes {
    pub(super) fn starting_at(index: u64, hash: StateHash) -> Self {
        let mut hashes = Self::default();
        hashes.insert(index, hash);
        hashes
    }

    pub(super) fn is_milestone(index: u64) -> bool {
        index.is_multiple_of(MILESTONE)
    }

    pub(super) fn insert(&mut self, index: u64, hash: StateHash) {
        push(&mut self.newest, NEWEST, (index, hash));
        if Self::is_milestone(index) {
            push(&mut self.milestones, MILESTONES, (index, hash));
        }
    }

    pub(super) fn at(&self, index: u64) -> Option<StateHash> {
        let mut known = self.newest.iter().chain(&self.milestones);
        known.find(|(at, _)| *at == index).map(|(_, hash)| *hash)
    }
}

fn push(to: &mut VecDeque<(u64, StateHash)>, limit: usize, hash: (u64, StateHash)) {
    if to.len() == limit {
        to.pop_front();
    }
    to.push_back(hash);
}
