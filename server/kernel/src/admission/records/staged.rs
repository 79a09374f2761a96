//! The keys that belong to active rollouts. They are records, although they are outside the folders of records.

use std::sync::Arc;

use holdfast_core::{Entry, State};
use holdfast_model::rollout::Rollout;
use holdfast_proto::{Key, KeyRange};

/// The running and paused rollouts, without invalid ones.
pub fn active(state: &State) -> impl Iterator<Item = (Rollout, &Arc<Entry>)> {
    let records = state.range(&KeyRange::prefix(Rollout::PREFIX));
    records.filter_map(|(key, entry)| Some((active_at(state, key)?, entry)))
}

pub fn active_at(state: &State, key: &Key) -> Option<Rollout> {
    let rollout = Rollout::stored_at(
        key,
        state
            .get(key.as_bytes())?
            .value
            .as_str()
            .unwrap_or_default(),
    );
    rollout.ok().filter(|rollout| rollout.state.is_active())
}

/// The stored keys that belong to active rollouts, besides their records.
pub fn keys(state: &State) -> impl Iterator<Item = String> {
    let all = active(state).flat_map(|(rollout, _)| keys_of(&rollout));
    all.filter(|key| state.get(key.as_bytes()).is_some())
}

pub fn keys_of(rollout: &Rollout) -> Vec<String> {
    rollout
        .staged_keys()
        .chain([rollout.instances_key()])
        .collect()
}
