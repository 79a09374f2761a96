//! The schemas in the state, ready for use.

use std::{collections::BTreeMap, sync::Arc};

use holdfast_core::State;
use holdfast_disk::Store;
use holdfast_kernel::admission::{Step, records};
use holdfast_model::{
    record::Violation,
    schema::{ConfigSchema, SchemaChecker},
};
use holdfast_proto::{Key, KeyRange, Revision};
use parking_lot::Mutex;

use crate::features::changes::text;

/// Follows the changes below `schemas/`. Every write asks it, however many other keys are in that folder.
#[derive(Default)]
pub(crate) struct Schemas(Mutex<Index>);

#[derive(Default)]
struct Index {
    revision: u64,
    published: Arc<Published>,
}

/// The schemas of one state, each with the revision that wrote it.
#[derive(Clone, Default)]
pub(crate) struct Published(BTreeMap<Key, (Revision, Prepared)>);

pub(super) type Prepared = Result<Arc<SchemaChecker>, Violation>;

impl Schemas {
    /// The newest state, with its schemas.
    pub(crate) fn current(&self, store: &Store) -> (State, Arc<Published>) {
        let mut index = self.0.lock();
        let state = store.view();
        index.follow(&state);
        (state, Arc::clone(&index.published))
    }

    /// Only the schemas. Does not copy the state unless one of them has changed.
    pub(crate) fn published(&self, store: &Store) -> Arc<Published> {
        let mut index = self.0.lock();
        match store.read(|state| index.changed(state).is_empty().then(|| state.revision())) {
            Some(revision) => index.revision = revision,
            None => index.follow(&store.view()),
        }
        Arc::clone(&index.published)
    }
}

impl Index {
    /// The keys of schemas that may differ in this state.
    fn changed(&self, state: &State) -> Vec<Key> {
        if state.revision() == self.revision {
            return Vec::new();
        }
        let folder = KeyRange::prefix(ConfigSchema::PREFIX);
        let is_later = state.revision() > self.revision;
        let changes = state
            .recent_changes(self.revision + 1, usize::MAX)
            .filter(|_| is_later);
        match changes {
            Some(changes) => {
                let keys = changes
                    .iter()
                    .flat_map(|change| change.events.iter())
                    .map(|event| &event.key);
                keys.filter(|key| folder.contains(key.as_bytes()))
                    .cloned()
                    .collect()
            }
            None => state
                .range(&folder)
                .map(|(key, _)| key)
                .chain(self.published.0.keys())
                .cloned()
                .collect(),
        }
    }

    fn follow(&mut self, state: &State) {
        for key in self.changed(state) {
            let entry = state
                .get(key.as_bytes())
                .filter(|_| records::kind(state, &key).is_some());
            let known = self.published.0.get(&key).map(|(revision, _)| *revision);
            if known == entry.map(|entry| entry.meta.revision) {
                continue;
            }
            let published = &mut Arc::make_mut(&mut self.published).0;
            match entry {
                Some(entry) => published.insert(
                    key.clone(),
                    (entry.meta.revision, prepare(&key, text(entry))),
                ),
                None => published.remove(&key),
            };
        }
        self.revision = state.revision();
    }
}

impl Published {
    pub(super) fn all(&self) -> impl Iterator<Item = (&Key, &Prepared)> {
        self.0.iter().map(|(key, (_, prepared))| (key, prepared))
    }

    pub(super) fn valid(&self) -> impl Iterator<Item = (&Key, &SchemaChecker)> {
        self.all()
            .filter_map(|(key, prepared)| Some((key, &**prepared.as_ref().ok()?)))
    }

    /// Whether a step may change a key under the prefix of a schema.
    pub(crate) fn cover(&self, step: &Step<'_>) -> bool {
        let has_prefix = |key: &[u8]| {
            self.valid()
                .any(|(_, checker)| key.starts_with(checker.schema().prefix.as_bytes()))
        };
        match step {
            Step::Put(put) => has_prefix(&put.key),
            Step::Delete(range) => self.covered(range).next().is_some(),
            Step::Compare(_) => false,
        }
    }

    /// The parts of a range that are under the prefix of a schema.
    pub(super) fn covered(&self, range: &KeyRange) -> impl Iterator<Item = KeyRange> {
        let prefixes = self
            .valid()
            .map(|(_, checker)| KeyRange::prefix(checker.schema().prefix.clone()));
        prefixes.filter_map(move |prefix| records::intersection(range, &prefix))
    }
}

pub(super) fn prepare(key: &Key, json: &str) -> Prepared {
    let checker = SchemaChecker::new(ConfigSchema::stored_at(key, json)?);
    checker
        .map(Arc::new)
        .map_err(|error| Violation(error.to_string()))
}
