//! Keys with their revealed secrets at one revision, which can be changed in memory.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use crate::{
    Entry, Key, MirrorView, Secret, Value,
    mirror::{RevealedSecret, SecretSnapshot, Secrets},
};

/// Clones are cheap.
#[derive(Clone, Default)]
pub(super) struct Keys {
    pub(super) revision: u64,
    pub(super) entries: OrdMap<Key, Arc<Entry>>,
    pub(super) secrets: Secrets,
}

/// What leads from one state of a key to the next.
pub(super) enum Write {
    Plain(Value),
    Secret(Secret),
    Deletion,
}

impl Write {
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Plain(value) => value.size(),
            Self::Secret(secret) => secret.expose().len(),
            Self::Deletion => 0,
        }
    }
}

impl Keys {
    pub(super) fn of(revision: u64, entries: impl IntoIterator<Item = Arc<Entry>>) -> Self {
        let entries = entries.into_iter().map(|it| (it.key.clone(), it));
        Self {
            revision,
            entries: entries.collect(),
            secrets: Secrets::default(),
        }
    }

    /// The same keys at the next revision, to change them.
    pub(super) fn next(&self) -> Self {
        Self {
            revision: self.revision + 1,
            ..self.clone()
        }
    }

    /// Those that start with a prefix.
    pub(super) fn below(&self, prefix: &str) -> Self {
        let entries = self.entries.values();
        let entries = entries.filter(|entry| entry.key.as_bytes().starts_with(prefix.as_bytes()));
        Self {
            secrets: self.secrets.clone(),
            ..Self::of(self.revision, entries.cloned())
        }
    }

    /// The entries without a lease.
    pub(super) fn stored(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.entries.values().filter(|entry| entry.lease.is_none())
    }

    pub(super) fn is_leased(&self, key: &Key) -> bool {
        (self.entries.get(key)).is_some_and(|entry| entry.lease.is_some())
    }

    pub(super) fn write(&mut self, key: Key, write: Write) {
        self.secrets.remove(&key);
        match write {
            Write::Plain(value) => drop(self.insert(key, value)),
            Write::Secret(secret) => {
                let entry = self.insert(key, Value::Sealed(Bytes::new()));
                self.add_revealed(entry, secret);
            }
            Write::Deletion => drop(self.entries.remove(&key)),
        }
    }

    pub(super) fn add_revealed(&mut self, entry: Arc<Entry>, secret: Secret) {
        let key = entry.key.clone();
        let revealed = RevealedSecret {
            entry,
            secret,
            needs_reason: false.into(),
        };
        self.secrets.insert(key, Arc::new(revealed));
    }

    /// What was written since [`Keys::next`] was called on `before`.
    pub(super) fn writes_since(&self, before: &Self) -> Vec<(Key, Write)> {
        let deleted = before.entries.keys();
        let deleted = deleted.filter(|key| !self.entries.contains_key(*key));
        let mut writes = Vec::from_iter(deleted.map(|key| (key.clone(), Write::Deletion)));
        for (key, entry) in &self.entries {
            let write = match (self.secrets.get(key), &entry.value) {
                _ if entry.modified.get() <= before.revision => continue,
                (Some(revealed), _) => Write::Secret(revealed.secret.clone()),
                (None, Some(value)) => Write::Plain(value.clone()),
                (None, None) => continue,
            };
            writes.push((key.clone(), write));
        }
        writes
    }

    pub(super) fn view(&self) -> MirrorView {
        let entries = self.entries.values().cloned();
        MirrorView::of(entries, self.revision..=self.revision)
    }

    /// The secrets as a configuration gets them, which has none unless it reveals them.
    pub(super) fn revealed(&self, reveals: bool) -> SecretSnapshot {
        let secrets = reveals.then(|| self.secrets.clone());
        SecretSnapshot::new(secrets.unwrap_or_default())
    }

    fn insert(&mut self, key: Key, value: Value) -> Arc<Entry> {
        let entry = Arc::new(Entry::local(key.clone(), value, self.revision));
        self.entries.insert(key, Arc::clone(&entry));
        entry
    }
}
