//! Checks a draft wherever it applies: here, at the place of the form, and at the roles and nodes that have other values.

use std::collections::BTreeSet;

use holdfast_model::layer::{EMPTY_ROLE, split_name};
use serde::de::DeserializeOwned;

use super::SaveError;
use crate::{
    ConfigError, Layer, Place,
    config::typed::{keys::Keys, loader::ConfigLoader},
};

/// Fails if this configuration or one at the place of the form would reject the draft, or one at another place that accepts
/// the stored keys. The secrets of other places are not revealed for this, so a state that needs one counts as accepted.
pub(super) fn check<T: DeserializeOwned>(
    loader: &ConfigLoader<T>,
    place_of_form: &Place,
    stored: &Keys,
    draft: &Keys,
    reveals: bool,
) -> Result<(), SaveError> {
    let layers = layers_of(&loader.prefix, stored);
    // Places with the same layers read the same keys.
    let mut checked = BTreeSet::new();
    let mut is_new = |place: &Place| checked.insert(applied(&layers, place));
    let (view, secrets) = (draft.view(), draft.revealed(reveals));
    for place in [place_of_form, &loader.place] {
        if is_new(place) {
            (loader.check(place, &view, &secrets)).map_err(SaveError::Rejected)?;
        }
    }

    let rejection = |checked: Result<(), ConfigError>| {
        (checked.err()).filter(|error| !matches!(error, ConfigError::Secret { .. }))
    };
    let own_roles = loader.place.roles().iter();
    let own_roles = own_roles.fold(Place::default(), Place::role);
    for layer in &layers {
        let (place, name) = match layer {
            Layer::Node(node) => (own_roles.clone().node(node), format!("the node {node}")),
            Layer::Role(role) if role != EMPTY_ROLE => {
                (Place::default().role(role), format!("the role {role}"))
            }
            _ => (own_roles.clone(), "the rest of the cluster".to_owned()),
        };
        if is_new(&place)
            && let Some(error) = rejection(loader.check(&place, &view, &secrets))
            && rejection(loader.check(&place, &stored.view(), &stored.revealed(reveals))).is_none()
        {
            return Err(refusal_by(&name, &error));
        }
    }
    Ok(())
}

fn refusal_by(place: &str, error: &ConfigError) -> SaveError {
    let (field, why) = match error.field_error() {
        Some(error) => (
            error.path().map(str::to_owned).collect(),
            error.message().to_owned(),
        ),
        None => (Vec::new(), error.to_string()),
    };
    let message = format!("{place} has other values, and would reject this change: {why}");
    SaveError::at(&field, message)
}

fn layers_of(prefix: &str, keys: &Keys) -> BTreeSet<Layer> {
    let names = keys.entries.keys();
    let names = names.filter_map(|key| key.as_str()?.strip_prefix(prefix));
    names
        .filter_map(|it| Some(split_name(it).ok()?.1))
        .collect()
}

/// From the lowest to the highest. A rollout may have selected any instance that has a name.
fn applied<'a>(layers: &'a BTreeSet<Layer>, place: &Place) -> Vec<&'a Layer> {
    let rank = |layer: &Layer| place.selector.rank(layer, place.instance.is_some());
    let mut applied = Vec::from_iter(layers.iter().filter(|it| rank(it).is_some()));
    applied.sort_by_key(|it| rank(it));
    applied
}
