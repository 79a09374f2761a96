//! What is known about the value of a secret, and the index of the present secrets that expire.

use holdfast_proto::{Key, Revision, Timestamp, v1};
use imbl::{OrdMap, OrdSet};

use crate::{State, version};

/// Belongs to a value, so a copy keeps it. It is stored with the data key of a version, and ends with that key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SecretMeta {
    /// When the value stops working. The store only reports that, and keeps serving the value.
    pub expires: Option<Timestamp>,
    /// For a copy that a node has made, as in a rollback: the revision that first stored the value.
    pub origin: Option<Revision>,
}

/// The expiries of the current versions. Derived from the data keys, so it is neither hashed nor stored.
#[derive(Clone, Default)]
pub(crate) struct Expiries {
    by_key: OrdMap<Key, Timestamp>,
    by_time: OrdSet<(Timestamp, Key)>,
}

impl SecretMeta {
    /// Converts to the wire format. `None`: nothing is known.
    pub fn to_wire(self) -> Option<v1::SecretMeta> {
        (self != Self::default()).then(|| v1::SecretMeta {
            expires_at_ms: self.expires.map_or(0, Timestamp::as_millis),
            origin: self.origin.map_or(0, Revision::get),
        })
    }

    pub(crate) fn from_wire(wire: Option<v1::SecretMeta>) -> Self {
        let wire = wire.unwrap_or_default();
        Self {
            expires: (wire.expires_at_ms != 0).then(|| Timestamp::from_millis(wire.expires_at_ms)),
            origin: Revision::new(wire.origin),
        }
    }
}

impl Expiries {
    /// Follows a write of a key.
    pub(crate) fn set(&mut self, key: &Key, expires: Option<Timestamp>) {
        if let Some(earlier) = self.by_key.get(key).copied() {
            self.by_key.remove(key);
            self.by_time.remove(&(earlier, key.clone()));
        }
        if let Some(expires) = expires {
            self.by_key.insert(key.clone(), expires);
            self.by_time.insert((expires, key.clone()));
        }
    }
}

impl State {
    /// Whether all members store a [`SecretMeta`].
    pub fn keeps_secret_meta(&self) -> bool {
        version::keeps_secret_meta(self.version)
    }

    /// What is known about a version. Nothing if it is no secret, or was destroyed.
    pub fn secret_meta(&self, key: &[u8], revision: Revision) -> SecretMeta {
        let wrap = self.wrap(key, revision);
        wrap.map(|wrap| wrap.meta).unwrap_or_default()
    }

    /// What is known about a copy of a version.
    pub fn meta_of_copy(&self, key: &[u8], revision: Revision) -> SecretMeta {
        let mut meta = self.secret_meta(key, revision);
        meta.origin.get_or_insert(revision);
        meta
    }

    /// When the present secret of a key expires.
    pub fn expiry_of(&self, key: &[u8]) -> Option<Timestamp> {
        self.keyring.expiries.by_key.get(key).copied()
    }

    /// The present secrets that have an expiry, the earliest first. O(1) for each.
    pub fn expiring_secrets(&self) -> impl Iterator<Item = (Timestamp, &Key)> {
        let all = self.keyring.expiries.by_time.iter();
        all.map(|(expires, key)| (*expires, key))
    }

    /// Builds the index after all rows were restored.
    pub(crate) fn restore_expiries(&mut self) {
        let mut expiries = Expiries::default();
        for (id, wrap) in self.wraps_after(None) {
            let current = || self.get(id.key.as_bytes()).map(|it| it.meta.revision);
            if wrap.meta.expires.is_some() && current() == Some(id.revision) {
                expiries.set(&id.key, wrap.meta.expires);
            }
        }
        self.keyring.expiries = expiries;
    }
}
