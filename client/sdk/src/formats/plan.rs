//! The plan of an import: the differences to the current state, and the transactions to apply them.

mod comparison;

use std::collections::BTreeSet;

use crate::{Condition, Key, KeyRange, Operation, Relation, Secret, Target, Transaction, Value};

pub(super) use self::comparison::Comparison;
use super::{Document, PlanError, batch::Batch};

/// The plan of an import: the differences between a document and the current state.
#[derive(Clone, Debug)]
pub struct ImportPlan {
    changes: Vec<Change>,
    secrets: Vec<(Key, Secret)>,
    origin: Option<Change>,
    unchanged: usize,
    overlaps: Vec<Overlap>,
    nulled_secrets: Vec<Key>,
    kept: usize,
    leased: Leased,
}

/// The keys with a lease and those of rotated logins, which no import writes or deletes.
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

    /// The keys that it creates with an empty value.
    pub(super) fn new_empty_keys(&self) -> impl Iterator<Item = &Key> {
        let is_empty = |value: &Value| value.size() == 0;
        let new = self.changes.iter().filter(|it| it.before.is_none());
        new.filter(move |it| it.after.as_ref().is_some_and(is_empty))
            .map(|it| &it.key)
    }

    /// Takes the changes of these keys out of the plan.
    pub(super) fn leave_out(&mut self, keys: &BTreeSet<Key>) {
        self.changes.retain(|change| !keys.contains(&change.key));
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

    /// The keys that stay as they are because they have a lease or belong to a rotated login, although the import has another value for them.
    pub fn leased(&self) -> &[Key] {
        &self.leased.differing
    }

    /// The places where a key of the file lies below or above another key with a value.
    pub fn overlaps(&self) -> &[Overlap] {
        &self.overlaps
    }

    /// The secrets that stay, although the file has `null` for them or for their group.
    pub fn nulled_secrets(&self) -> &[Key] {
        &self.nulled_secrets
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
