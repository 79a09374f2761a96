//! Finds the keys of a field without a search through all keys.

use std::{collections::BTreeMap, ops::Bound};

use holdfast_model::layer::{marks_empty, split_name};
use holdfast_proto::name::decode_or_keep;

use super::FieldPath;
use crate::{Key, Layer, config::typed::keys::Keys};

/// The valid keys without a lease, by their fields.
pub(super) struct Index(BTreeMap<Vec<String>, Vec<Name>>);

/// A key, and what it stands for.
#[derive(Clone)]
pub(super) struct Name {
    pub(super) key: Key,
    pub(super) field: Vec<String>,
    /// The mark of an empty field counts as a key of the cluster.
    pub(super) layer: Layer,
}

impl Index {
    pub(super) fn of(prefix: &str, keys: &Keys) -> Self {
        let mut index = Self(BTreeMap::new());
        for name in keys.stored().filter_map(|it| Name::of(prefix, &it.key)) {
            index.insert(name);
        }
        index
    }

    pub(super) fn insert(&mut self, name: Name) {
        let names = self.0.entry(name.field.clone()).or_default();
        names.retain(|it| it.key != name.key);
        names.push(name);
    }

    pub(super) fn remove(&mut self, name: &Name) {
        if let Some(names) = self.0.get_mut(&name.field) {
            names.retain(|it| it.key != name.key);
        }
    }

    pub(super) fn at(&self, field: &FieldPath) -> impl Iterator<Item = &Name> {
        self.0.get(field).into_iter().flatten()
    }

    /// The keys at and below a field.
    pub(super) fn within(&self, field: &FieldPath) -> impl Iterator<Item = &Name> {
        let from = (Bound::Included(field), Bound::Unbounded);
        let following = self.0.range::<FieldPath, _>(from);
        let within = following.take_while(move |(it, _)| it.starts_with(field));
        within.flat_map(|(_, names)| names)
    }

    /// The keys of the groups that contain a field.
    pub(super) fn above(&self, field: &FieldPath) -> impl Iterator<Item = &Name> {
        (1..field.len()).flat_map(move |depth| self.at(&field[..depth]))
    }
}

impl Name {
    pub(super) fn of(prefix: &str, key: &Key) -> Option<Self> {
        let (field, layer) = split_name(key.as_str()?.strip_prefix(prefix)?).ok()?;
        let is_mark = marks_empty(key.as_bytes());
        Some(Self {
            key: key.clone(),
            field: field.split('/').map(decode_or_keep).collect(),
            layer: if is_mark { Layer::Cluster } else { layer },
        })
    }
}
