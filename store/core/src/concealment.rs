//! Which versions are served as secrets.
//!
//! A plain version that a secret has followed is served as a secret, because it may be the same password. For an override or a
//! staged value, that may also be a secret that its setting had then or later. The rule is derived from the history, so it stores and erases nothing.
//! It never applies to a current version, and no command depends on it.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::{Key, Revision, Value, ValueKind};

use crate::{
    Digest, State,
    entry::{Entry, VersionMeta},
    recent::{Change, ChangeEvent},
    secrecy,
};

impl State {
    /// Whether a caller needs the right to reveal for the value of a version.
    pub fn serves_as_secret(&self, key: &Key, version: &VersionMeta) -> bool {
        version.kind == Some(ValueKind::Sealed) || self.is_concealed(key, version)
    }

    /// Whether a version is plain, and served as a secret.
    pub fn is_concealed(&self, key: &Key, version: &VersionMeta) -> bool {
        if matches!(version.kind, None | Some(ValueKind::Sealed)) {
            return false;
        }
        let (key, revision) = (key.as_bytes(), version.revision);
        let is_followed = |key: &[u8]| self.newest_secret(key) > revision.get();
        let is_current = || self.get(key).is_some_and(|it| it.meta.revision == revision);
        let is_near_secret = |key: &[u8]| is_followed(key) || self.was_secret(key, revision);
        secrecy::with_settings(key).any(is_near_secret) && !is_current()
    }

    fn was_secret(&self, key: &[u8], at: Revision) -> bool {
        let current = self.get(key).map(|entry| &entry.meta);
        let current = current.filter(|meta| meta.revision <= at);
        let then = current.or_else(|| self.keys.older_at(key, at.get()));
        then.is_some_and(|meta| meta.kind == Some(ValueKind::Sealed))
    }

    /// Whether two versions of a key are known to have the same value. Otherwise a writer could test guesses of a concealed one.
    pub(crate) fn have_same_value(
        &self,
        key: &Key,
        one: &VersionMeta,
        other: &VersionMeta,
    ) -> bool {
        let is_comparable = || !self.is_concealed(key, one) && !self.is_concealed(key, other);
        one.digest == other.digest && (one.revision == other.revision || is_comparable())
    }

    /// A change of the window as watchers get it.
    pub(crate) fn served_change(&self, change: Arc<Change>) -> Arc<Change> {
        let has_concealed = |event: &ChangeEvent| {
            let mut entries = event.now.iter().chain(&event.before);
            entries.any(|entry| self.is_concealed(&event.key, &entry.meta))
        };
        // Watchers that keep up must not visit the events of every change.
        let may_be_followed = change.revision.get() <= self.recent.newest_concealment;
        if !may_be_followed || !change.events.iter().any(has_concealed) {
            return change;
        }
        let mut served = Change::clone(&change);
        for ChangeEvent { key, now, before } in &mut served.events {
            for entry in now.iter_mut().chain(before) {
                if self.is_concealed(key, &entry.meta) {
                    *entry = Arc::new(placeholder(&entry.meta));
                }
            }
        }
        Arc::new(served)
    }

    /// The revision of a secret that is newer than all plain versions that a secret has followed. 0: there is none.
    ///
    /// A history is pruned oldest first, so it keeps that secret as long as those versions. The window may keep them longer.
    fn newest_secret(&self, key: &[u8]) -> u64 {
        let current = self.get(key).map(|entry| &entry.meta);
        let current = current.filter(|meta| meta.kind == Some(ValueKind::Sealed));
        let older = self.keys.history(key).map_or(0, |it| it.newest_secret);
        let stored = current.map_or(older, |meta| meta.revision.get());
        stored.max(self.recent.conversion_of(key))
    }
}

fn placeholder(meta: &VersionMeta) -> Entry {
    Entry {
        value: Value::Sealed(Bytes::new()),
        meta: Arc::new(VersionMeta {
            kind: Some(ValueKind::Sealed),
            digest: Digest::NONE,
            bytes: 0,
            ..meta.clone()
        }),
    }
}
