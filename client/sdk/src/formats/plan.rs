//! The plan of an import: the differences to the current state, and the transactions to apply them.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_formats::{is_empty_table, is_same_value};
use holdfast_model::layer::{Layer, describes_import, marks_empty, split_name};

use crate::{Condition, Key, KeyRange, Operation, Relation, Secret, Target, Transaction, Value};

use super::{Deletion, Document, PlanError, batch::Batch};

/// The plan of an import: the differences between a document and the current state.
#[derive(Clone, Debug)]
pub struct ImportPlan {
    changes: Vec<Change>,
    secrets: Vec<(Key, Secret)>,
    origin: Option<Change>,
    unchanged: usize,
    overlaps: Vec<Overlap>,
    kept: usize,
    leased: Leased,
}

/// The keys with a lease, which no import writes or deletes.
#[derive(Clone, Debug, Default)]
struct Leased {
    all: BTreeSet<Key>,
    /// Those for which the import has another value.
    differing: Vec<Key>,
}

/// A key with a value that is also the parent of another key. JSON, YAML and TOML cannot represent both.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Overlap {
    /// The key that has a value and is also a parent.
    pub key: Key,
    /// A key below the key with the value.
    pub below: Key,
}

/// The current state of a key.
#[derive(Clone, Debug)]
pub struct Current {
    /// The key whose state this is.
    pub key: Key,
    /// The revision of the key's current version.
    pub modified: u64,
    /// The current value of the key.
    pub value: Value,
}

/// A key that the import changes.
#[derive(Clone, Debug)]
pub struct Change {
    /// The complete key, with the prefix.
    pub key: Key,
    /// The current state of the key; `None`: the key does not exist.
    pub before: Option<Current>,
    /// The new value; `None`: the key is deleted.
    pub after: Option<Value>,
}

/// Adds a `/` to a prefix without one. An empty prefix stays empty.
pub fn import_prefix(prefix: &str) -> String {
    match prefix {
        "" => String::new(),
        prefix if prefix.ends_with('/') => prefix.to_owned(),
        prefix => format!("{prefix}/"),
    }
}

impl ImportPlan {
    /// Compares `document` under `prefix` with the current state, which must not contain keys with a lease.
    pub fn new(
        document: &Document,
        prefix: &str,
        current: impl IntoIterator<Item = Current>,
    ) -> Result<Self, PlanError> {
        let mut comparison = Comparison::new(document.clone(), prefix, false)?;
        current
            .into_iter()
            .try_for_each(|current| comparison.add(current))?;
        Ok(comparison.finish())
    }

    /// Takes the deletion of these keys out of the plan.
    pub fn keep(&mut self, keys: &BTreeSet<Key>) {
        let before = self.changes.len();
        self.changes
            .retain(|change| change.after.is_some() || !keys.contains(&change.key));
        self.kept += before - self.changes.len();
    }

    /// Adds secrets that the import writes in the same transactions. They replace what the plan has
    /// for their keys. Keys with a lease stay as they are.
    ///
    /// ```
    /// use holdfast_client::{Key, Secret, formats::{self, Format, ImportPlan}};
    ///
    /// let mut plan = ImportPlan::new(&formats::read(b"HOST=db2", Format::Env)?, "shop", [])?;
    /// plan.set_secrets(vec![(Key::try_from("shop/PASSWORD")?, Secret::from("hunter2"))]);
    /// assert_eq!(plan.revisions(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn set_secrets(&mut self, secrets: Vec<(Key, Secret)>) {
        let keys: BTreeSet<&Key> = secrets.iter().map(|(key, _)| key).collect();
        self.changes.retain(|change| !keys.contains(&change.key));
        let (leased, secrets): (Vec<_>, _) = secrets
            .into_iter()
            .partition(|(key, _)| self.leased.all.contains(key));
        self.leased
            .differing
            .extend(leased.into_iter().map(|(key, _)| key));
        self.secrets = secrets;
    }

    /// Also writes the origin of the file, which is not counted as a change.
    #[doc(hidden)]
    pub fn set_origin(&mut self, origin: Option<Change>) {
        self.origin = origin;
    }

    /// The number of revisions that the import takes. An import of one revision is atomic.
    pub fn revisions(&self) -> usize {
        self.batches().len()
    }

    /// The changes that the import makes, ordered by key.
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// The number of parameters that already have the same value.
    pub fn unchanged(&self) -> usize {
        self.unchanged
    }

    /// The number of keys under the prefix that the document does not contain, and that stay as
    /// they are.
    pub fn kept(&self) -> usize {
        self.kept
    }

    /// The keys that stay as they are because they have a lease, although the import has another value for them.
    pub fn leased(&self) -> &[Key] {
        &self.leased.differing
    }

    /// The places where a key of the file lies below or above another key with a value.
    pub fn overlaps(&self) -> &[Overlap] {
        &self.overlaps
    }

    /// The transactions to execute in order. Each has at most
    /// [`crate::limits::TRANSACTION_OPERATIONS`] keys and fits into one request. A transaction
    /// fails as a whole if one of its keys was changed after planning.
    pub fn transactions(&self) -> Vec<Transaction> {
        self.batches().iter().map(Batch::transaction).collect()
    }

    pub(super) fn batches(&self) -> Vec<Batch<'_>> {
        Batch::divide(self.origin.iter().chain(&self.changes), &self.secrets)
    }

    /// The number of keys to change, with the secrets.
    pub(super) fn keys(&self) -> usize {
        self.changes.len() + self.secrets.len()
    }
}

impl Current {
    fn is_secret(&self) -> bool {
        matches!(self.value, Value::Sealed(_))
    }
}

impl Change {
    /// Requires that the key has not changed since planning.
    pub(super) fn condition(&self) -> Condition {
        let modified = self.before.as_ref().map_or(0, |before| before.modified);
        let target = Target::Modified(modified);
        Condition::new(KeyRange::single(&self.key), Relation::Equal, target)
    }

    pub(super) fn operation(&self) -> Operation {
        match &self.after {
            Some(value) => Operation::put(&self.key, value.clone()),
            None => Operation::delete(&self.key),
        }
    }

    /// An upper bound of the encoded size. The key is also part of the condition, and each list
    /// item has a tag and a length.
    pub(super) fn bytes(&self) -> usize {
        let value = self.after.as_ref().map_or(0, |value| match value {
            Value::List(items) => value.size() + 4 * items.len(),
            _ => value.size(),
        });
        2 * self.key.as_bytes().len() + value + 64
    }
}

/// Compares a document with the current state, key by key, so that unchanged values need not be kept.
pub(super) struct Comparison {
    /// Values of the document that were not found yet.
    wanted: BTreeMap<Key, Value>,
    deleted_keys: BTreeSet<Key>,
    /// Prefixes.
    deleted_trees: Vec<String>,
    deletes_rest: bool,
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
    pub(super) fn new(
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
    pub(super) fn add(&mut self, current: Current) -> Result<(), PlanError> {
        let key = current.key.clone();
        if describes_import(key.as_bytes()) && !self.wanted.contains_key(&key) {
            return Ok(());
        }
        if let Some(field) = self.marked_field(&current) {
            self.wanted.remove(&field);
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

    /// Takes a key of the current state out of the import, because it has a lease.
    pub(super) fn add_leased(&mut self, current: Current) {
        match self.wanted.remove(&current.key) {
            Some(after) if is_same_value(&after, &current.value) => self.unchanged += 1,
            Some(_) => self.leased.differing.push(current.key.clone()),
            None => {}
        }
        self.leased.all.insert(current.key);
    }

    /// The field that a key marks as empty, if the document has it so too. The mark stays, because released services ignore it.
    fn marked_field(&self, current: &Current) -> Option<Key> {
        let key = current
            .key
            .as_str()
            .filter(|key| marks_empty(key.as_bytes()))?;
        let field = Key::try_from(split_name(key).ok()?.0).ok()?;
        is_same_value(self.wanted.get(&field)?, &current.value).then_some(field)
    }

    fn deletes(&self, current: &Current) -> bool {
        let key = current.key.as_bytes();
        let mut trees = self.deleted_trees.iter();
        (self.deletes_rest && !current.is_secret() && !self.is_lasting_override(&current.key))
            || self.deleted_keys.contains(&current.key)
            || trees.any(|tree| key.starts_with(tree.as_bytes()))
    }

    fn is_lasting_override(&self, key: &Key) -> bool {
        if marks_empty(key.as_bytes()) {
            return false;
        }
        let Some(Ok((field, Layer::Role(_) | Layer::Node(_)))) = key.as_str().map(split_name)
        else {
            return false;
        };
        let change = self
            .changes
            .binary_search_by(|change| change.key.as_bytes().cmp(field.as_bytes()));
        !change.is_ok_and(|index| self.changes[index].after.is_none())
    }

    pub(super) fn finish(mut self) -> ImportPlan {
        let mut overlaps = overlaps(&self.keys);
        overlaps.retain(|overlap| !self.empty_tables.contains(&overlap.key));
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
            leased: self.leased,
            kept: self
                .keys
                .values()
                .filter(|is_written| !**is_written)
                .count(),
        }
    }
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
