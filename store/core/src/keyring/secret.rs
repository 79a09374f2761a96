//! Wrapped data keys of secrets.

use bytes::Bytes;
use holdfast_proto::{Key, Revision, Value, ValueKind};

use super::{Keyring, SecretMeta};
use crate::{
    State,
    entry::{VersionId, VersionRef},
    hash::{Digest, RowBuffer, RowHash},
    operation::PutOperation,
    reply::{Cause, Refusal},
};

/// Describes what a sealed value was encrypted for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    /// The version of the key that the put must create.
    pub version: u64,
    /// The newest epoch of the keyring.
    pub epoch: u64,
    /// The data key, wrapped by the epoch key.
    pub wrap: Bytes,
    /// What is known about the value.
    pub meta: SecretMeta,
}

/// The data key of one version of a secret, wrapped by an epoch key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wrap {
    /// The epoch.
    pub epoch: u64,
    /// The wrapped data key.
    pub wrap: Bytes,
    /// What is known about the value.
    pub meta: SecretMeta,
}

/// The version that a wrapped data key is bound to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SealedVersion {
    /// The version of the key.
    pub version: u64,
    /// Digest of the value, which identifies the payload.
    pub digest: Digest,
}

/// Memory used per wrapped data key in addition to key and content, in bytes.
const WRAP_OVERHEAD: u64 = 128;

impl State {
    /// The wrapped data key of a version. `None`: it is not a secret, or was destroyed.
    pub fn wrap(&self, key: &[u8], revision: Revision) -> Option<&Wrap> {
        self.keyring.wraps.get(&VersionRef { key, revision })
    }

    /// All wrapped data keys after a version, by key and revision.
    pub fn wraps_after(
        &self,
        after: Option<&VersionId>,
    ) -> impl Iterator<Item = (&VersionId, &Wrap)> {
        use std::ops::Bound;
        let from = after.map_or(Bound::Unbounded, |id| Bound::Excluded(id.clone()));
        self.keyring.wraps.range((from, Bound::Unbounded))
    }

    /// Number of secret versions per epoch, without zeros.
    pub fn wraps_by_epoch(&self) -> impl Iterator<Item = (u64, u64)> {
        self.keyring
            .counts
            .iter()
            .map(|(epoch, count)| (*epoch, *count))
    }

    /// Whether any version of any secret can be opened.
    pub fn has_secrets(&self) -> bool {
        !self.keyring.wraps.is_empty()
    }

    /// What the data key of a version is bound to. `None`: there is no such sealed version.
    pub fn sealed_version(&self, key: &[u8], revision: Revision) -> Option<SealedVersion> {
        if let Some(entry) = self.keys.current(key)
            && entry.meta.revision == revision
        {
            let sealed = entry.value.kind() == ValueKind::Sealed;
            return sealed.then_some(SealedVersion {
                version: entry.meta.version,
                digest: entry.meta.digest,
            });
        }
        let meta = self.keys.older(key, revision)?;
        (meta.kind == Some(ValueKind::Sealed)).then_some(SealedVersion {
            version: meta.version,
            digest: meta.digest,
        })
    }

    /// Checks that a sealed value was encrypted for the key's new `version`. Returns its wrapped data key.
    pub(crate) fn check_seal(
        &self,
        put: &PutOperation,
        version: u64,
    ) -> Result<Option<Wrap>, Refusal> {
        let seal = match (&put.value, &put.seal) {
            (Some(Value::Sealed(_)), Some(seal)) => seal,
            (Some(Value::Sealed(_)), None) => return Err(Cause::SealMissing(&put.key).into()),
            (_, Some(_)) => return Err(Cause::SealOfPlainValue(&put.key).into()),
            (_, None) => return Ok(None),
        };
        let newest = self.keyring.check_accepts_secrets()?;
        if seal.version == version && seal.epoch == newest {
            return Ok(Some(Wrap {
                epoch: newest,
                wrap: seal.wrap.clone(),
                meta: seal.meta,
            }));
        }
        Err(Cause::SealOutdated(&put.key, seal.version, seal.epoch, version, newest).into())
    }

    /// Deletes the data keys of one version or of all versions. Returns how many existed.
    pub(crate) fn destroy_wraps(&mut self, key: &Key, revision: Option<Revision>) -> u64 {
        let ids: Vec<VersionId> = match revision {
            Some(revision) => vec![VersionId {
                key: key.clone(),
                revision,
            }],
            None => {
                let from = VersionId {
                    key: key.clone(),
                    revision: Revision::after(None),
                };
                let wraps = self.keyring.wraps.range(from..);
                let of_key = wraps.take_while(|(id, _)| id.key == *key);
                of_key.map(|(id, _)| id.clone()).collect()
            }
        };
        let removed = ids.iter().filter(|id| self.keyring.remove_wrap(id));
        removed.count() as u64
    }

    /// Replaces wrapped data keys. Skips versions that have none, or one of the same epoch.
    pub(crate) fn rewrap(
        &mut self,
        epoch: u64,
        wraps: Vec<(VersionId, Bytes)>,
    ) -> Result<u64, Refusal> {
        let newest = self.keyring.newest_number();
        if epoch != newest {
            return Err(Cause::RewrapForOldEpoch(epoch, newest).into());
        }
        let mut done = 0;
        for (id, wrap) in wraps {
            let stale = self.keyring.wraps.get(&id).filter(|it| it.epoch < epoch);
            if let Some(meta) = stale.map(|it| it.meta) {
                self.keyring.insert_wrap(id, Wrap { epoch, wrap, meta });
                done += 1;
            }
        }
        Ok(done)
    }
}

impl Keyring {
    pub(crate) fn insert_wrap(&mut self, id: VersionId, wrap: Wrap) {
        self.remove_wrap(&id);
        self.hash.add(row_hash(&id, &wrap));
        *self.counts.entry(wrap.epoch).or_insert(0) += 1;
        self.wrap_bytes += wrap_bytes(&id.key, &wrap);
        self.wraps.insert(id, wrap);
    }

    /// Deletes the data key of a version. Returns false if there is none.
    pub(crate) fn remove_wrap(&mut self, id: &VersionId) -> bool {
        let Some(wrap) = self.wraps.remove(id) else {
            return false;
        };
        self.hash.remove(row_hash(id, &wrap));
        self.wrap_bytes -= wrap_bytes(&id.key, &wrap);
        match self.counts.get_mut(&wrap.epoch) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                self.counts.remove(&wrap.epoch);
            }
        }
        true
    }
}

/// Size of a wrapped data key, as counted for the state limit, in bytes.
pub(crate) fn wrap_bytes(key: &Key, wrap: &Wrap) -> u64 {
    (key.as_bytes().len() + wrap.wrap.len()) as u64 + WRAP_OVERHEAD
}

fn row_hash(id: &VersionId, wrap: &Wrap) -> RowHash {
    let row = RowBuffer::new(b'w')
        .bytes(id.key.as_bytes())
        .number(id.revision.get())
        .number(wrap.epoch)
        .bytes(&wrap.wrap);
    match wrap.meta.to_wire() {
        Some(meta) => row.number(meta.expires_at_ms).number(meta.origin).finish(),
        None => row.finish(),
    }
}
