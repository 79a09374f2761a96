//! The `null`s of an imported file. One counts if the type reads it as `None`, and is otherwise as if the file lacked it.

use std::collections::BTreeMap;

use holdfast_model::{
    layer::marks_null,
    setting::{Origin, Scalar},
};
use serde::de::DeserializeOwned;

use super::{
    FieldError,
    deserialize::{self, Inquiry, Node, Usage},
    layers::Chosen,
};

type Fields = BTreeMap<String, Chosen>;

/// Removes those that do not count. `combine` gives the settings of some fields.
pub(super) fn drop_refused<T: DeserializeOwned>(
    chosen: &mut Fields,
    combine: impl Fn(&Fields) -> Node,
) {
    while chosen.values().any(is_null) {
        let mut settings = combine(chosen);
        let refused = match deserialize::read::<T>(&mut settings) {
            Ok(_) => misread::<T>(&mut settings, chosen),
            Err(error) => {
                let suspects = nearest(&settings, error.path(), chosen);
                causes::<T>(suspects, &error, chosen, &combine)
            }
        };
        if refused.is_empty() {
            return;
        }
        for field in refused {
            chosen.remove(&field);
        }
    }
}

/// Those that a successful read has turned into an empty group, or for which it has passed over a variant.
fn misread<T: DeserializeOwned>(settings: &mut Node, chosen: &Fields) -> Vec<String> {
    if deserialize::uses_buffer(settings) {
        deserialize::survey::<T>(settings, Inquiry::All);
    }
    let is_misread = |node: &Node| {
        node.content.scalar() != Some(Scalar::Null) || node.state.usage == Usage::Discarded
    };
    nulls_in(settings, chosen, &is_misread)
}

/// Those of the innermost node on a path that has any.
fn nearest<'a>(
    node: &Node,
    mut path: impl Iterator<Item = &'a str>,
    chosen: &Fields,
) -> Vec<String> {
    let parts = node.content.parts();
    let part = (path.next()).and_then(|name| parts.iter().find(|part| part.name == name));
    part.map(|part| nearest(part, path, chosen))
        .filter(|found| !found.is_empty())
        .unwrap_or_else(|| nulls_in(node, chosen, &|_| true))
}

/// The suspects without which the error changes, or else all of them, because they may only cause it together.
fn causes<T: DeserializeOwned>(
    suspects: Vec<String>,
    error: &FieldError,
    chosen: &Fields,
    combine: impl Fn(&Fields) -> Node,
) -> Vec<String> {
    if !(2..=MAX_SUSPECTS).contains(&suspects.len()) {
        return suspects;
    }
    let is_cause = |field: &&String| {
        let mut others = chosen.clone();
        others.remove(*field);
        let result = deserialize::read::<T>(&mut combine(&others));
        result.err().as_ref() != Some(error)
    };
    match suspects.iter().find(is_cause) {
        Some(cause) => vec![cause.clone()],
        None => suspects,
    }
}

fn nulls_in(node: &Node, chosen: &Fields, is_wanted: &dyn Fn(&Node) -> bool) -> Vec<String> {
    match &node.origin {
        Origin::Key(field) if chosen.get(&**field).is_some_and(is_null) => {
            Vec::from_iter(is_wanted(node).then(|| field.to_string()))
        }
        _ => (node.content.parts().iter())
            .flat_map(|part| nulls_in(part, chosen, is_wanted))
            .collect(),
    }
}

fn is_null(chosen: &Chosen) -> bool {
    marks_null(chosen.entry.key.as_bytes())
}

/// Each costs a read of all settings.
const MAX_SUSPECTS: usize = 256;
