//! Applies the changes of a form to the keys, in memory.

use std::collections::BTreeMap;

use holdfast_model::{
    layer::{empty_mark, marks_empty, split_name},
    secret,
};
use holdfast_proto::name::{decode_or_keep, encode_if_needed};
use serde_json::Value as Json;

use super::{
    FieldPath, SaveError,
    difference::{Change, SecretFields},
    reading::Reading,
};
use crate::{
    Key, Layer, Place, Value,
    config::{
        typed::keys::{Keys, Write},
        values::leaf_value,
    },
    limits,
};

/// The keys as they will be after a save.
pub(super) struct Draft<'a> {
    prefix: &'a str,
    place: &'a Place,
    /// How the type has read the keys before.
    before: &'a Reading,
    /// By the names in their keys.
    secrets: SecretFields,
    keys: Keys,
    /// The field and the layer of each valid key without a lease.
    names: BTreeMap<Key, Name>,
    /// Those before the save.
    names_before: Vec<Name>,
}

/// What a key stands for.
#[derive(Clone)]
pub(super) struct Name {
    pub(super) field: Vec<String>,
    /// The mark of an empty field counts as a key of the cluster.
    pub(super) layer: Layer,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        prefix: &'a str,
        place: &'a Place,
        stored: &Keys,
        before: &'a Reading,
        secrets: &SecretFields,
    ) -> Self {
        let keys = stored.stored().map(|entry| &entry.key);
        let names = keys.filter_map(|key| Some((key.clone(), Name::of(prefix, key)?)));
        let names = BTreeMap::from_iter(names);
        Self {
            prefix,
            place,
            before,
            secrets: secrets.iter().map(|it| before.stored_names(it)).collect(),
            keys: stored.next(),
            names_before: names.values().cloned().collect(),
            names,
        }
    }

    pub(super) fn apply(mut self, changes: &[Change]) -> Result<Keys, SaveError> {
        for Change { field, value } in changes {
            match value {
                Some(value) => self.set(field, value)?,
                None => self.remove(field)?,
            }
        }
        for removed in changes.iter().filter(|change| change.value.is_none()) {
            let field = self.before.stored_names(&removed.field);
            self.keep_group(&field[..field.len() - 1])?;
        }
        Ok(self.keys)
    }

    /// Writes a value to the layer that it came from.
    fn set(&mut self, shown: &FieldPath, value: &Json) -> Result<(), SaveError> {
        let layer = self.before.layer(shown);
        let mut layer = layer.unwrap_or_else(|| self.layer_of_group(&shown[..shown.len() - 1]));
        if self.before.is_group(shown) {
            self.remove(shown)?;
            layer = Layer::Cluster;
        }
        let field = self.before.stored_names(shown);
        let mut documents = self.documents_above(&field).into_iter();
        match documents.find(|(_, name)| name.layer == layer) {
            Some((key, name)) => self.edit(key, &name, |document| {
                let groups = field[name.field.len()..].iter();
                *groups.fold(document, part_of) = value.clone();
            }),
            None => {
                // A key with another spelling, or the mark of a group that is no longer empty.
                self.delete(|key, name| {
                    let is_outdated = marks_empty(key.as_bytes()) && field.starts_with(&name.field);
                    name.layer == layer && (name.field == field || is_outdated)
                });
                self.add(&field, value, &layer)
            }
        }
    }

    /// The layer for a new field of a group: the cluster's, unless only a role or a node has that group or its variant.
    fn layer_of_group(&self, shown: &FieldPath) -> Layer {
        if let Some(layer) = self.before.layer_of_variant(shown) {
            return layer;
        }
        if shown.is_empty() || self.before.has_default(shown) {
            return Layer::Cluster;
        }
        let group = self.before.stored_names(shown);
        let layers = self.names_before.iter().filter_map(|name| {
            let rank = self.place.selector.rank(&name.layer, false)?;
            let is_related = name.field.starts_with(&group) || group.starts_with(&name.field);
            is_related.then_some((rank, &name.layer))
        });
        layers.min().map_or(Layer::Cluster, |(_, it)| it.clone())
    }

    /// Removes a field from all layers.
    fn remove(&mut self, shown: &FieldPath) -> Result<(), SaveError> {
        if let Some(key) = self.before.stray(shown) {
            self.names.remove(key);
            self.keys.write(key.clone(), Write::Deletion);
            return Ok(());
        }
        for field in [shown.to_vec(), self.before.stored_names(shown)] {
            for (key, name) in self.documents_above(&field) {
                let (last, groups) = (&field[field.len() - 1], &field[..field.len() - 1]);
                self.edit(key, &name, |document| {
                    let mut groups = groups[name.field.len()..].iter();
                    let group = groups.try_fold(document, |json, name| json.get_mut(name));
                    if let Some(Json::Object(group)) = group {
                        group.remove(last);
                    }
                })?;
            }
            self.delete(|_, name| name.field.starts_with(&field));
        }
        Ok(())
    }

    /// A group that has lost its last key would be missing, and not empty.
    fn keep_group(&mut self, group: &FieldPath) -> Result<(), SaveError> {
        let has_key = self.names.iter().any(|(key, name)| {
            let applies = self.place.selector.rank(&name.layer, false).is_some();
            let is_related = name.field.starts_with(group) || self.is_document_above(key, group);
            // A secret that the type ignores does not count when it reads.
            applies && is_related && !self.keys.entries[key].is_secret()
        });
        if has_key || group.is_empty() {
            return Ok(());
        }
        self.add(group, &Json::Object(Default::default()), &Layer::Cluster)
    }

    /// Gives each secret, list and single value a key.
    fn add(&mut self, field: &FieldPath, value: &Json, layer: &Layer) -> Result<(), SaveError> {
        let parts: Vec<_> = field.iter().map(|name| encode_if_needed(name)).collect();
        let name = format!("{}{}", self.prefix, parts.join("/"));
        let is_secret = self.secrets.contains(field);
        let key = match (layer, value) {
            (_, Json::Object(parts)) if !parts.is_empty() && !is_secret => {
                let mut parts = parts.iter();
                return parts.try_for_each(|(name, part)| {
                    self.add(&[field, std::slice::from_ref(name)].concat(), part, layer)
                });
            }
            (Layer::Role(role), _) => format!("{name}@role:{role}"),
            (Layer::Node(node), _) => format!("{name}@node:{node}"),
            (_, Json::Null | Json::Object(_)) if !is_secret => empty_mark(&name),
            _ => name,
        };
        let key = Key::try_from(key).map_err(|error| SaveError::at(field, error.to_string()))?;
        if self.keys.is_leased(&key) {
            // The check of the result finds that the lease's value still applies.
            return Ok(());
        }
        let value = limited_value(field, value)?;
        let (field, layer) = (field.to_vec(), layer.clone());
        self.names.insert(key.clone(), Name { field, layer });
        let write = if is_secret {
            Write::Secret(secret::from_value(&value))
        } else {
            Write::Plain(value)
        };
        self.keys.write(key, write);
        Ok(())
    }

    /// Changes a group that is stored as one JSON value. If it has secrets, its fields get keys of their own.
    fn edit(
        &mut self,
        key: Key,
        name: &Name,
        change: impl FnOnce(&mut Json),
    ) -> Result<(), SaveError> {
        let stored = self.document(&key).unwrap_or_default();
        let mut document = stored.clone();
        change(&mut document);
        if document == stored {
            return Ok(());
        }
        if self.secrets.iter().any(|it| it.starts_with(&name.field)) {
            self.delete(|other, _| *other == key);
            return self.add(&name.field, &document, &name.layer);
        }
        let value = limited_value(&name.field, &document)?;
        self.keys.write(key, Write::Plain(value));
        Ok(())
    }

    fn delete(&mut self, is_meant: impl Fn(&Key, &Name) -> bool) {
        for (key, _) in self.names.extract_if(.., |key, name| is_meant(key, name)) {
            self.keys.write(key, Write::Deletion);
        }
    }

    fn documents_above(&self, field: &FieldPath) -> Vec<(Key, Name)> {
        let names = self.names.iter();
        let above = names.filter(|(key, name)| {
            name.field.len() < field.len() && self.is_document_above(key, field)
        });
        above
            .map(|(key, name)| (key.clone(), name.clone()))
            .collect()
    }

    fn is_document_above(&self, key: &Key, field: &FieldPath) -> bool {
        field.starts_with(&self.names[key].field) && self.document(key).is_some()
    }

    /// The value of a key if it is a group with fields. `{}` is none, because keys below it fill it.
    fn document(&self, key: &Key) -> Option<Json> {
        let Some(Value::Json(text)) = &self.keys.entries.get(key)?.value else {
            return None;
        };
        let json: Json = serde_json::from_str(text).ok()?;
        (!json.as_object()?.is_empty()).then_some(json)
    }
}

impl Name {
    pub(super) fn of(prefix: &str, key: &Key) -> Option<Self> {
        let (field, layer) = split_name(key.as_str()?.strip_prefix(prefix)?).ok()?;
        let is_mark = marks_empty(key.as_bytes());
        Some(Self {
            field: field.split('/').map(decode_or_keep).collect(),
            layer: if is_mark { Layer::Cluster } else { layer },
        })
    }
}

fn limited_value(field: &FieldPath, json: &Json) -> Result<Value, SaveError> {
    let (value, max) = (leaf_value(json), limits::VALUE_BYTES);
    if value.size() > max {
        let message = format!("the value is larger than {max} bytes; shorten it");
        return Err(SaveError::at(field, message));
    }
    Ok(value)
}

/// The field of a group, which replaces a single value if necessary.
fn part_of<'a>(group: &'a mut Json, name: &String) -> &'a mut Json {
    if !group.is_object() {
        *group = Json::Null;
    }
    &mut group[name]
}
