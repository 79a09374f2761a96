//! Where a placeholder may go: to the same field of another item of a list, or of another entry of a map.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    layer::marks_empty,
    secret::list::pointer,
    setting::{Content, Origin},
};
use serde_json::Value as Json;

use super::{FieldPath, SaveError, index::Name, reading::Reading};
use crate::{
    Key, Layer, Value,
    config::typed::{
        deserialize::{Node, Usage},
        keys::Keys,
    },
};

/// The moves of one form.
#[derive(Default)]
pub(super) struct Moves {
    /// The layers that moved values keep, by their new names in keys.
    layers: BTreeMap<Vec<String>, Layer>,
    /// The entries that placeholders have moved to.
    entries: BTreeSet<Vec<String>>,
}

impl Moves {
    /// Each move is the field that has shown a placeholder, and the field of `settings` that has it now.
    pub(super) fn of(
        prefix: &str,
        stored: &Keys,
        before: &Reading,
        settings: &Json,
        all: Vec<(Vec<String>, Vec<String>)>,
    ) -> Result<Self, SaveError> {
        let (mut moves, mut values) = (Self::default(), None);
        let mut checked = BTreeSet::new();
        for (from, to) in &all {
            let entries = other_entries(before, from, to)?;
            (moves.entries).extend(entries.iter().map(|&depth| to[..depth].to_vec()));
            // Within a list, that list is the value with a key.
            let keyed = before.list_above(from).unwrap_or(from.len());
            moves.keep_layer(before, from, to, keyed)?;

            let mut entries = entries.into_iter().filter(|&depth| depth <= keyed);
            let Some(outermost) = entries.next() else {
                continue;
            };
            let is_gone = |depth: &usize| settings.pointer(&pointer(&from[..*depth])).is_none();
            let gone = (outermost..=keyed).find(is_gone);
            let depth = gone.or(entries.next_back()).unwrap_or(outermost);
            let values = values.get_or_insert_with(|| Values::of(prefix, stored));
            for field in [&from[..depth], &to[..keyed]] {
                if checked.insert(field) && values.has_hidden(before, field) {
                    return Err(SaveError::at(to, HIDDEN_KEYS));
                }
            }
            if gone.is_some() && before.node(&to[..depth]).is_none() {
                moves.keep_layers_of_entry(before, &from[..depth], &to[..depth]);
            }
        }
        Ok(moves)
    }

    /// The layer that a value keeps at its new field.
    pub(super) fn layer(&self, field: &FieldPath) -> Option<&Layer> {
        self.layers.get(field)
    }

    /// Beside a flattened map, only the result tells whether a new name is an entry or another field.
    pub(super) fn check_arrived(&self, after: &Reading) -> Result<(), SaveError> {
        match self.entries.iter().find(|entry| !after.is_entry(entry)) {
            Some(field) => Err(SaveError::at(field, OTHER_FIELD)),
            None => Ok(()),
        }
    }

    fn keep_layer(
        &mut self,
        before: &Reading,
        from: &FieldPath,
        to: &FieldPath,
        keyed: usize,
    ) -> Result<(), SaveError> {
        let Some(layer) = before.layer(from) else {
            return Ok(());
        };
        let of_list = before.layer(&to[..keyed]).filter(|_| keyed < to.len());
        let field = before.stored_names(&to[..keyed]);
        let kept = (self.layers.entry(field)).or_insert(of_list.unwrap_or_else(|| layer.clone()));
        if *kept == layer {
            Ok(())
        } else {
            Err(SaveError::at(to, OTHER_LAYER))
        }
    }

    /// The other values of a renamed entry stay with its secret.
    fn keep_layers_of_entry(&mut self, before: &Reading, from: &FieldPath, to: &FieldPath) {
        for field in shown_values(before, from) {
            let renamed = before.stored_names(&[to, &field[from.len()..]].concat());
            if let Some(layer) = before.layer(&field) {
                self.layers.entry(renamed).or_insert(layer);
            }
        }
    }
}

/// The depths at which a move leads to another entry of a map. Fails if it leads to another field.
fn other_entries(
    before: &Reading,
    from: &FieldPath,
    to: &FieldPath,
) -> Result<Vec<usize>, SaveError> {
    let is_item = |depth: &usize| {
        let group = before.node(&from[..depth - 1]);
        group.is_some_and(|it| matches!(it.content, Content::List(_)))
    };
    let differences = (1..=from.len()).filter(|depth| from.get(depth - 1) != to.get(depth - 1));
    let depths = Vec::from_iter(differences.filter(|depth| !is_item(depth)));
    if from.len() == to.len() && depths.iter().all(|&depth| before.is_entry(&from[..depth])) {
        Ok(depths)
    } else {
        Err(SaveError::at(to, OTHER_FIELD))
    }
}

/// The keys of all layers that have a value for each field, also within a JSON value.
#[derive(Default)]
struct Values(BTreeMap<Vec<String>, Vec<Key>>);

impl Values {
    fn of(prefix: &str, stored: &Keys) -> Self {
        let mut values = Self::default();
        for entry in stored.stored().filter(|it| !marks_empty(it.key.as_bytes())) {
            let json = match &entry.value {
                Some(Value::Json(text)) => serde_json::from_str(text).unwrap_or_default(),
                _ => Json::Null,
            };
            if let Some(name) = Name::of(prefix, &entry.key) {
                values.add(name.field, &json, &entry.key);
            }
        }
        values
    }

    fn add(&mut self, field: Vec<String>, json: &Json, key: &Key) {
        let Json::Object(parts) = json else {
            return self.0.entry(field).or_default().push(key.clone());
        };
        for (name, part) in parts {
            self.add([&field, std::slice::from_ref(name)].concat(), part, key);
        }
    }

    /// Whether a value at or below a field is not in the form: that of another place, a lower layer or an unknown field.
    fn has_hidden(&self, before: &Reading, field: &FieldPath) -> bool {
        let shown = shown_values(before, field).into_iter();
        let shown = shown.filter_map(|it| Some((before.stored_names(&it), before.key(&it)?)));
        let shown = BTreeMap::from_iter(shown);
        let field = before.stored_names(field);
        let below = self.0.range(field.clone()..);
        let mut below = below.take_while(|(name, _)| name.starts_with(&field));
        below.any(|(name, keys)| keys.iter().any(|key| shown.get(name) != Some(&key)))
    }
}

/// The single values and lists at or below a field that the form has, also behind a placeholder.
pub(super) fn shown_values(before: &Reading, field: &FieldPath) -> Vec<Vec<String>> {
    fn add(node: &Node, field: Vec<String>, found: &mut Vec<Vec<String>>) {
        if node.state.is_unused || node.state.usage == Usage::Ignored {
            return;
        }
        match &node.content {
            _ if node.origin == Origin::Absent => {}
            Content::Group(parts) if !parts.is_empty() => {
                for part in parts {
                    let name = std::slice::from_ref(&part.name);
                    add(part, [&field, name].concat(), found);
                }
            }
            _ => found.push(field),
        }
    }
    let mut found = Vec::new();
    if let Some(node) = before.node(field) {
        add(node, field.to_vec(), &mut found);
    }
    found
}

const OTHER_FIELD: &str = "a placeholder keeps a secret only in its own field, or in the same field of another entry; enter the value itself";
const OTHER_LAYER: &str = "this list applies to other nodes than the secret behind the placeholder; enter the value itself";
const HIDDEN_KEYS: &str = "the entry has values that this form does not show, such as those of other nodes or of a newer version, and a move would lose them; keep the entry's name, or enter the secret itself";
