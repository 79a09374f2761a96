//! Reads of older revisions.
//!
//! The state has the metadata of all versions and the values of recent ones. For other values it returns
//! their location on disk. If the result depends on a version that was pruned, the read is refused.

use std::sync::Arc;

use holdfast_proto::{Key, KeyRange, Revision};

use crate::{
    Digest, State,
    entry::{Entry, ValueLocation, VersionId, VersionMeta},
};

/// A key at an older revision.
#[derive(Clone, Debug)]
pub struct AtRevision {
    /// The key.
    pub key: Key,
    /// Metadata of its version at that revision.
    pub meta: VersionMeta,
    /// Where the value is stored.
    pub value: ValueLocation,
}

/// The version that a key had at a revision.
#[derive(Clone, Copy, Debug)]
pub struct VersionAt<'a> {
    /// The key.
    pub key: &'a Key,
    /// Metadata of the version.
    pub meta: &'a VersionMeta,
    /// Set if it is still the current version.
    entry: Option<&'a Arc<Entry>>,
}

/// An older version with a value.
#[derive(Clone, Debug, PartialEq)]
pub struct OlderValue {
    /// The version.
    pub id: VersionId,
    /// Digest of the value.
    pub digest: Digest,
    /// The entry, if it is in memory. `None`: the value is only on disk.
    pub entry: Option<Arc<Entry>>,
}

/// Why an older revision cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Some of its versions were pruned.
    #[error("that revision was compacted; the oldest readable revision is {oldest}")]
    Compacted {
        /// The oldest revision at which the range can be read.
        oldest: u64,
    },
    /// The revision does not exist yet.
    #[error("that revision does not exist yet; the newest is {newest}")]
    Future {
        /// The newest revision.
        newest: u64,
    },
}

impl State {
    /// Entries of a range at a revision, by key. O(n) in the range and its history.
    pub fn range_at(
        &self,
        range: &KeyRange,
        revision: Revision,
    ) -> Result<Vec<AtRevision>, ReadError> {
        let found = |version: VersionAt<'_>| AtRevision {
            key: version.key.clone(),
            meta: version.meta.clone(),
            value: self.value_of(version),
        };
        let versions = self.versions_at(range, revision.get())?;
        versions.map(|version| version.map(found)).collect()
    }

    /// Like [`State::range_at`], but visits only as many keys as the caller takes. Ends with an error at the first key
    /// whose version was pruned.
    pub fn versions_at<'a>(
        &'a self,
        range: &KeyRange,
        at: u64,
    ) -> Result<impl Iterator<Item = Result<VersionAt<'a>, ReadError>> + use<'a>, ReadError> {
        self.versions_at_where(range, at, |_| true)
    }

    /// Like [`State::versions_at`], for some of the keys. The versions of the others may be pruned.
    pub fn versions_at_where<'a, F: Fn(&Key) -> bool>(
        &'a self,
        range: &KeyRange,
        at: u64,
        is_wanted: F,
    ) -> Result<impl Iterator<Item = Result<VersionAt<'a>, ReadError>> + use<'a, F>, ReadError>
    {
        self.check_readable(range, at)?;
        let known = self
            .keys
            .known(range, at < self.revision)
            .filter(move |(key, ..)| is_wanted(key));
        let mut versions = known.filter_map(move |(key, entry, history)| {
            let current = entry.map(|entry| &entry.meta);
            if let Some(meta) = current.filter(|meta| meta.revision.get() <= at) {
                return Some(Ok(VersionAt { key, meta, entry }));
            }
            let history = history?;
            match history.at(at) {
                Some(meta) if meta.is_deletion() => None,
                Some(meta) => Some(Ok(VersionAt {
                    key,
                    meta,
                    entry: None,
                })),
                // The key did not exist at that revision, unless its oldest versions were pruned.
                None if history.pruned_until == 0 => None,
                None => Some(Err(history.oldest().or(current)?.revision.get())),
            }
        });
        Ok(std::iter::from_fn(move || {
            Some(versions.next()?.map_err(|oldest| {
                let others = versions.by_ref().filter_map(Result::err);
                ReadError::Compacted {
                    oldest: others.fold(oldest, u64::max),
                }
            }))
        }))
    }

    /// Where the value of a version is stored.
    pub fn value_of(&self, version: VersionAt<'_>) -> ValueLocation {
        match version.entry {
            Some(entry) => ValueLocation::Memory(Arc::clone(entry)),
            None => self.locate_older(version.key, version.meta.revision),
        }
    }

    /// All older versions that have a value, in the order in which they were replaced. The values were written to
    /// disk in the same order, which makes reading them sequential. O(n log n), with 24 bytes of memory per
    /// version.
    pub fn older_values(&self) -> impl Iterator<Item = OlderValue> {
        let replaced = self.keys.in_order_of_replacement();
        replaced.into_iter().filter_map(|(by, key, meta)| {
            if meta.is_deletion() {
                return None;
            }
            let change = self.recent.change(by);
            let event = change.and_then(|change| change.event(key));
            Some(OlderValue {
                id: VersionId {
                    key: key.clone(),
                    revision: meta.revision,
                },
                digest: meta.digest,
                entry: event.and_then(|event| event.before.clone()),
            })
        })
    }

    /// Where the value of a version is stored. `None`: the version is unknown or a deletion.
    pub fn locate(&self, id: &VersionId) -> Option<ValueLocation> {
        if let Some(entry) = self.keys.current(id.key.as_bytes())
            && entry.meta.revision == id.revision
        {
            return Some(ValueLocation::Memory(Arc::clone(entry)));
        }
        let meta = self.keys.older(id.key.as_bytes(), id.revision)?;
        (!meta.is_deletion()).then(|| self.locate_older(&id.key, id.revision))
    }

    /// Location of an older value: in the window, as the new or previous entry of a change, or on disk.
    pub(crate) fn locate_older(&self, key: &Key, revision: Revision) -> ValueLocation {
        let made = self
            .recent
            .change(revision.get())
            .and_then(|change| change.event(key));
        if let Some(entry) = made.and_then(|event| event.now.as_ref()) {
            return ValueLocation::Memory(Arc::clone(entry));
        }
        let replaced_by = self.keys.replaced_by(key.as_bytes(), revision);
        let change = replaced_by.and_then(|by| self.recent.change(by));
        let replaced = change.and_then(|change| change.event(key));
        match replaced.and_then(|event| event.before.as_ref()) {
            Some(entry) => ValueLocation::Memory(Arc::clone(entry)),
            None => ValueLocation::Disk(VersionId {
                key: key.clone(),
                revision,
            }),
        }
    }

    /// Checks whether a range may be readable at a revision, without looking at each key.
    fn check_readable(&self, range: &KeyRange, at: u64) -> Result<(), ReadError> {
        if at > self.revision {
            return Err(ReadError::Future {
                newest: self.revision,
            });
        }
        let oldest = self.compacted.max(self.policies.floor(range));
        if at < oldest {
            return Err(ReadError::Compacted { oldest });
        }
        Ok(())
    }
}
