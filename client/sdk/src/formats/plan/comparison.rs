//! Finds the changes that turn the current state into a document.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_formats::{is_empty_table, is_same_value};
use holdfast_model::layer::{
    Layer, describes_import, field_of_null_mark, has_layer, marks_empty, marks_null, null_mark,
    split_name,
};

use super::{Change, Current, ImportPlan, Leased, Overlap, import_prefix};
use crate::{
    Key, Value,
    formats::{Deletion, Document, PlanError},
};

/// Compares a document with the current state, key by key, so that unchanged values need not be kept.
pub(in crate::formats) struct Comparison {
    /// Values of the document that were not found yet.
    wanted: BTreeMap<Key, Value>,
    deleted_keys: BTreeSet<Key>,
    /// Prefixes.
    deleted_trees: Vec<String>,
    deletes_rest: bool,
    /// The fields that are `null` in the document. That replaces their values, and all values below them.
    nulls: BTreeSet<String>,
    nulled_secrets: Vec<Key>,
    /// All keys after the import, and whether the document has them.
    keys: BTreeMap<Key, bool>,
    /// Keys below these fill them, and are not in their way.
    empty_tables: BTreeSet<Key>,
    changes: Vec<Change>,
    unchanged: usize,
    leased: Leased,
}

impl Comparison {
    /// With `deletes_rest`, keys that the document does not contain are deleted, except secrets and the overrides of keys
    /// that stay: no file contains them. Keys must be added in their order.
    pub(in crate::formats) fn new(
        document: Document,
        prefix: &str,
        deletes_rest: bool,
    ) -> Result<Self, PlanError> {
        let prefix = import_prefix(prefix);
        let (mut deleted_keys, mut deleted_trees) = (BTreeSet::new(), Vec::new());
        for deletion in document.deletions {
            match deletion {
                Deletion::Key(name) => {
                    deleted_keys.insert(key(&prefix, &name)?);
                }
                Deletion::Tree(name) => deleted_trees.push(format!("{prefix}{name}")),
            }
        }
        let wanted = document.entries.into_iter();
        let wanted = wanted.map(|parameter| Ok((key(&prefix, &parameter.key)?, parameter.value)));
        let wanted = wanted.collect::<Result<BTreeMap<_, _>, _>>()?;
        Ok(Self {
            keys: wanted.keys().map(|key| (key.clone(), true)).collect(),
            empty_tables: wanted
                .iter()
                .filter(|(_, value)| is_empty_table(value))
                .map(|(key, _)| key.clone())
                .collect(),
            nulls: wanted
                .keys()
                .filter_map(nulled_field)
                .map(str::to_owned)
                .collect(),
            nulled_secrets: Vec::new(),
            wanted,
            deleted_keys,
            deleted_trees,
            deletes_rest,
            changes: Vec::new(),
            unchanged: 0,
            leased: Leased::default(),
        })
    }

    /// Compares a key of the current state.
    pub(in crate::formats) fn add(&mut self, current: Current) -> Result<(), PlanError> {
        let key = current.key.clone();
        if describes_import(key.as_bytes()) && !self.wanted.contains_key(&key) {
            return Ok(());
        }
        if let Some(wanted) = self.equivalent(&current) {
            self.wanted.remove(&wanted);
            self.unchanged += 1;
            return Ok(());
        }
        let after = self.wanted.remove(&key);
        if after
            .as_ref()
            .is_some_and(|after| is_same_value(after, &current.value))
        {
            self.unchanged += 1;
            return Ok(());
        }
        if after.is_some() && current.is_secret() {
            return Err(PlanError::Secret { key });
        }
        if after.is_none() && !self.deletes(&current) {
            if current.is_secret() && self.is_nulled(&key) {
                self.nulled_secrets.push(key.clone());
            }
            if is_empty_table(&current.value) {
                self.empty_tables.insert(key.clone());
            }
            self.keys.insert(key, false);
            return Ok(());
        }
        self.changes.push(Change {
            key,
            before: Some(current),
            after,
        });
        Ok(())
    }

    /// Takes a key of the current state out of the import, because it has a lease or belongs to a rotated login.
    pub(in crate::formats) fn add_leased(&mut self, current: Current) {
        match self.wanted.remove(&current.key) {
            Some(after) if is_same_value(&after, &current.value) => self.unchanged += 1,
            Some(_) => self.leased.differing.push(current.key.clone()),
            None => {}
        }
        self.leased.all.insert(current.key);
    }

    /// The key of the document that a stored key already stands for. The stored one stays, because released services read the
    /// two differently.
    fn equivalent(&self, current: &Current) -> Option<Key> {
        let key = current
            .key
            .as_str()
            .filter(|key| !marks_null(key.as_bytes()))?;
        let field = if marks_empty(key.as_bytes()) {
            split_name(key).ok()?.0
        } else {
            key
        };
        let own = (field != key).then(|| field.to_owned());
        let null = self.nulls.contains(field).then(|| null_mark(field));
        let wanted = Key::try_from(null.or(own)?).ok()?;
        is_same_value(self.wanted.get(&wanted)?, &current.value).then_some(wanted)
    }

    fn deletes(&self, current: &Current) -> bool {
        let key = current.key.as_bytes();
        let mut trees = self.deleted_trees.iter();
        (self.deletes_rest && !current.is_secret() && !self.is_lasting_override(&current.key))
            || self.deleted_keys.contains(&current.key)
            || trees.any(|tree| key.starts_with(tree.as_bytes()))
            || self.is_replaced_by_null(current)
            || nulled_field(&current.key).is_some_and(|field| self.has_value_for(field))
    }

    /// Secrets and overrides stay, because no file contains them.
    fn is_replaced_by_null(&self, current: &Current) -> bool {
        let key = &current.key;
        let is_override = key.as_str().is_some_and(has_layer) && !marks_empty(key.as_bytes());
        !current.is_secret() && !is_override && self.is_nulled(&current.key)
    }

    /// Whether the document has `null` for a key, or for a group above it.
    fn is_nulled(&self, key: &Key) -> bool {
        let mut fields = key.as_str().into_iter().flat_map(with_groups);
        fields.any(|field| self.nulls.contains(field))
    }

    /// Whether the document sets a field, a part of it, or a group above it.
    fn has_value_for(&self, field: &str) -> bool {
        let is_written =
            |key: &str| Key::try_from(key).is_ok_and(|key| self.keys.get(&key) == Some(&true));
        let has_part = Key::try_from(format!("{field}/")).is_ok_and(|folder| {
            let below = self.keys.range(folder.clone()..);
            let mut below =
                below.take_while(|(key, _)| key.as_bytes().starts_with(folder.as_bytes()));
            below.any(|(_, is_written)| *is_written)
        });
        has_part || with_groups(field).any(is_written)
    }

    fn is_lasting_override(&self, key: &Key) -> bool {
        if marks_empty(key.as_bytes()) {
            return false;
        }
        let Some(Ok((field, Layer::Role(_) | Layer::Node(_)))) = key.as_str().map(split_name)
        else {
            return false;
        };
        if self.nulls.contains(field) {
            return true;
        }
        let change = self
            .changes
            .binary_search_by(|change| change.key.as_bytes().cmp(field.as_bytes()));
        !change.is_ok_and(|index| self.changes[index].after.is_none())
    }

    pub(in crate::formats) fn finish(mut self) -> ImportPlan {
        let mut overlaps = overlaps(&self.keys);
        overlaps.retain(|overlap| {
            let is_own_mark = nulled_field(&overlap.below) == overlap.key.as_str();
            !is_own_mark && !self.empty_tables.contains(&overlap.key)
        });
        let added = self.wanted.into_iter().map(|(key, value)| Change {
            key,
            before: None,
            after: Some(value),
        });
        self.changes.extend(added);
        self.changes.sort_by(|a, b| a.key.cmp(&b.key));
        ImportPlan {
            changes: self.changes,
            secrets: Vec::new(),
            origin: None,
            unchanged: self.unchanged,
            overlaps,
            nulled_secrets: self.nulled_secrets,
            leased: self.leased,
            kept: self
                .keys
                .values()
                .filter(|is_written| !**is_written)
                .count(),
        }
    }
}

/// The field that a key marks as `null`.
fn nulled_field(key: &Key) -> Option<&str> {
    key.as_str().and_then(field_of_null_mark)
}

/// A field, after the groups above it.
fn with_groups(field: &str) -> impl Iterator<Item = &str> {
    let groups = field.match_indices('/').map(|(end, _)| &field[..end]);
    groups.chain([field])
}

/// Where a key that the import writes lies below another one with a value, or above one.
fn overlaps(keys: &BTreeMap<Key, bool>) -> Vec<Overlap> {
    let mut overlaps = BTreeSet::new();
    for (key, _) in keys.iter().filter(|(_, is_written)| **is_written) {
        let text = key.as_str().unwrap_or_default();
        let above = text
            .match_indices('/')
            .filter_map(|(at, _)| Key::try_from(&text[..at]).ok())
            .filter(|above| keys.contains_key(above));
        overlaps.extend(above.map(|above| Overlap {
            key: above,
            below: key.clone(),
        }));
        let Ok(start) = Key::try_from(format!("{text}/").as_str()) else {
            continue;
        };
        let below = keys.range(start.clone()..).next();
        let below = below.filter(|(below, _)| below.as_bytes().starts_with(start.as_bytes()));
        overlaps.extend(below.map(|(below, _)| Overlap {
            key: key.clone(),
            below: below.clone(),
        }));
    }
    overlaps.into_iter().collect()
}

fn key(prefix: &str, name: &str) -> Result<Key, PlanError> {
    let key = format!("{prefix}{name}");
    Key::try_from(key.as_str()).map_err(|source| PlanError::Key {
        name: name.to_owned(),
        source,
    })
}
