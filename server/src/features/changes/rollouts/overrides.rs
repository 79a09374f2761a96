//! The overrides of nodes and roles that hide the new values of a rollout from some instances.

use holdfast_core::{Report, State};
use holdfast_model::{
    layer::{CLUSTER_RANK, Layer, Selector, split_layer},
    rollout::Rollout,
};
use holdfast_proto::KeyRange;

/// The layers of each key of the rollout.
pub(super) struct Overrides(Vec<Vec<Layer>>);

impl Overrides {
    pub(super) fn of(state: &State, rollout: &Rollout) -> Self {
        let layers = |key: &String| {
            let range = KeyRange::prefix(format!("{key}@"));
            let names = state.range(&range).filter_map(|(name, _)| name.as_str());
            let own = names.map(split_layer).filter(|(field, _)| field == key);
            own.map(|(_, layer)| layer).collect()
        };
        Self(rollout.keys.keys().map(layers).collect())
    }

    /// The number of keys for which the sender of a report has a value of its own.
    pub(super) fn count(&self, report: &Report) -> usize {
        let selector = Selector {
            roles: report.roles().to_vec(),
            node: report.node().map(str::to_owned),
        };
        let applies = |layer: &Layer| selector.rank(layer, false) > Some(CLUSTER_RANK);
        let keys = self.0.iter();
        keys.filter(|layers| layers.iter().any(applies)).count()
    }
}
