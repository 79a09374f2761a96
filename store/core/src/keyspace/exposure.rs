//! Keeps the set of the plain overrides of secrets, so that nobody has to search the store for them.

use std::sync::Arc;

use holdfast_proto::{Key, ValueKind, overrides};

use super::Keyspace;
use crate::entry::Entry;

impl Keyspace {
    /// The existing overrides of a key.
    pub(crate) fn overrides_of<'a, 'b>(
        &'a self,
        key: &'b [u8],
    ) -> impl Iterator<Item = (&'a Key, &'a Arc<Entry>)> + use<'a, 'b> {
        let near = self.range(&overrides::range_of(key));
        near.filter(move |(other, _)| overrides::setting_of(other.as_bytes()) == Some(key))
    }

    /// Follows a change of a key. `has_converted`: it has become a secret, or is no longer one.
    pub(super) fn track_exposure(&mut self, key: &Key, has_converted: bool) {
        self.classify(key);
        if has_converted {
            let overrides = self.overrides_of(key.as_bytes());
            for other in Vec::from_iter(overrides.map(|(other, _)| other.clone())) {
                self.classify(&other);
            }
        }
    }

    fn classify(&mut self, key: &Key) {
        let Some(setting) = overrides::setting_of(key.as_bytes()) else {
            return;
        };
        let holds_secret = |key| self.current(key).map(|entry| is_secret(entry));
        if holds_secret(setting) == Some(true) && holds_secret(key.as_bytes()) == Some(false) {
            self.exposed.insert(key.clone());
        } else {
            self.exposed.remove(key);
        }
    }
}

pub(super) fn is_secret(entry: &Entry) -> bool {
    entry.value.kind() == ValueKind::Sealed
}
