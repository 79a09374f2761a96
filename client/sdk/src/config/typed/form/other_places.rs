//! Keeps a save on one node from making the settings invalid for roles and nodes that have other values.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;

use super::{SaveError, draft::Name};
use crate::{
    ConfigError, Layer, Place,
    config::typed::{keys::Keys, loader::ConfigLoader},
};

/// Fails if a place that accepts the stored keys would reject the draft. The secrets of other places are not revealed for this,
/// so a state that needs one counts as accepted.
pub(super) fn check<T: DeserializeOwned>(
    loader: &ConfigLoader<T>,
    stored: &Keys,
    draft: &Keys,
    reveals: bool,
) -> Result<(), SaveError> {
    let names = (stored.stored()).filter_map(|entry| Name::of(&loader.prefix, &entry.key));
    let layers = BTreeSet::from_iter(names.map(|name| name.layer));
    let rejection = |keys: &Keys, place: &Place| {
        let checked = loader.check(place, &keys.view(), &keys.revealed(reveals));
        checked
            .err()
            .filter(|error| !matches!(error, ConfigError::Secret { .. }))
    };
    let own_roles = loader.place.roles().iter();
    let own_roles = own_roles.fold(Place::default(), Place::role);
    for layer in layers {
        let (place, name) = match layer {
            Layer::Node(node) => (own_roles.clone().node(&node), format!("the node {node}")),
            Layer::Role(role) => (Place::default().role(&role), format!("the role {role}")),
            _ => (own_roles.clone(), "the rest of the cluster".to_owned()),
        };
        match rejection(draft, &place) {
            None => {}
            Some(_) if rejection(stored, &place).is_some() => {}
            Some(error) => {
                let message =
                    format!("{name} has other values, and would reject this change: {error}");
                return Err(SaveError::at(&[], message));
            }
        }
    }
    Ok(())
}
