//! Finds destroyed secrets.
//!
//! Destroying a secret deletes its data key and keeps the metadata of the version. The time of the
//! destruction is not recorded.

use holdfast_proto::{KeyRange, Revision, ValueKind};

use crate::{State, entry::VersionId};

impl State {
    /// Versions of secrets whose data key was destroyed, by key and revision, as far as the history reaches.
    /// O(n) in all versions.
    pub fn destroyed_secrets(&self) -> Vec<VersionId> {
        self.destroyed_secrets_in(&KeyRange::all())
    }

    /// Like [`Self::destroyed_secrets`], but only for the keys in `range`.
    pub fn destroyed_secrets_in(&self, range: &KeyRange) -> Vec<VersionId> {
        let is_open = |key: &[u8], revision: Revision| self.wrap(key, revision).is_some();
        let older = self.keys.older_range(range);
        let current = self.keys.range(range);
        let current = current.map(|(key, entry)| (key, &entry.meta));
        let destroyed = older.chain(current).filter_map(|(key, meta)| {
            let is_sealed = meta.kind == Some(ValueKind::Sealed);
            (is_sealed && !is_open(key.as_bytes(), meta.revision)).then(|| VersionId {
                key: key.clone(),
                revision: meta.revision,
            })
        });
        let mut destroyed: Vec<VersionId> = destroyed.collect();
        destroyed.sort_unstable();
        destroyed
    }
}
