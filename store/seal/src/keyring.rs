//! The keyring: the keys of all epochs, opened from a node's own wrap of the newest one.

use std::collections::BTreeMap;
use std::fmt;

use crate::epoch::{Check, Epoch, EpochError, EpochKey, Lineage};

/// What the cluster stores to open an epoch key.
#[derive(Clone, Copy, Debug)]
pub struct EpochRecord<'a> {
    /// The epoch.
    pub epoch: Epoch,
    /// The check value of its key.
    pub check: Check,
    /// The key of the previous epoch, sealed by this one. Empty for the first.
    pub sealed_previous: &'a [u8],
}

/// The keys of all epochs from the first to the newest, without gaps.
pub struct Keyring {
    keys: BTreeMap<Epoch, EpochKey>,
    newest: Epoch,
}

/// Why a keyring could not be opened or extended.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyringError {
    /// One of its keys does not open.
    #[error(transparent)]
    Epoch(#[from] EpochError),
    /// The record of an epoch is missing.
    #[error(
        "the record of {missing} is missing, so neither this epoch nor any earlier one opens; {newest} does"
    )]
    Gap {
        /// The epoch without a record.
        missing: Epoch,
        /// The newest epoch, which was opened.
        newest: Epoch,
    },
    /// The key is not that of the next epoch.
    #[error("{found} does not follow {newest}; the keyring was not changed")]
    OutOfOrder {
        /// The newest epoch in the keyring.
        newest: Epoch,
        /// The epoch of the key.
        found: Epoch,
    },
    /// The key belongs to another cluster.
    #[error("the key of {epoch} belongs to another lineage; the keyring was not changed")]
    OtherLineage {
        /// The epoch of the key.
        epoch: Epoch,
    },
}

impl Keyring {
    /// Opens all older keys, starting with the newest, which the caller has opened from its wrap. `records` can have
    /// any order, and can include later epochs.
    ///
    /// Anyone can wrap a key for a node. So each epoch must contain the key of the previous one, which only its holders know.
    pub fn open<'a>(
        newest: EpochKey,
        records: impl IntoIterator<Item = EpochRecord<'a>>,
    ) -> Result<Self, KeyringError> {
        let records: BTreeMap<_, _> = records
            .into_iter()
            .map(|record| (record.epoch, record))
            .collect();
        let record_of = |epoch| {
            records.get(&epoch).ok_or(KeyringError::Gap {
                missing: epoch,
                newest: newest.epoch(),
            })
        };
        let mut older = Vec::new();
        let mut record = record_of(newest.epoch())?;
        while let Some(previous) = record.epoch.previous() {
            let previous_record = record_of(previous)?;
            let key = older.last().unwrap_or(&newest).open_previous(
                previous,
                record.sealed_previous,
                &previous_record.check,
            )?;
            older.push(key);
            record = previous_record;
        }
        let number = newest.epoch();
        let mut keyring = Self::start(newest);
        keyring.newest = number;
        keyring
            .keys
            .extend(older.into_iter().map(|key| (key.epoch(), key)));
        Ok(keyring)
    }

    /// A new keyring with the key of the first epoch.
    pub fn first(key: EpochKey) -> Result<Self, KeyringError> {
        if key.epoch() == Epoch::FIRST {
            Ok(Self::start(key))
        } else {
            Err(KeyringError::Gap {
                missing: Epoch::FIRST,
                newest: key.epoch(),
            })
        }
    }

    /// Adds a key that the caller has generated for the next epoch. A key from anyone else must pass [`Keyring::open`].
    pub fn advance(&mut self, next: EpochKey) -> Result<(), KeyringError> {
        if next.lineage() != self.lineage() {
            return Err(KeyringError::OtherLineage {
                epoch: next.epoch(),
            });
        }
        if next.epoch() != self.newest.next() {
            return Err(KeyringError::OutOfOrder {
                newest: self.newest,
                found: next.epoch(),
            });
        }
        self.newest = next.epoch();
        self.keys.insert(next.epoch(), next);
        Ok(())
    }

    /// The newest key, which encrypts new data.
    pub fn newest(&self) -> &EpochKey {
        &self.keys[&self.newest]
    }

    /// The key of an epoch.
    pub fn key(&self, epoch: Epoch) -> Option<&EpochKey> {
        self.keys.get(&epoch)
    }

    /// Its lineage.
    pub fn lineage(&self) -> &Lineage {
        self.newest().lineage()
    }

    /// All epochs, the oldest first.
    pub fn epochs(&self) -> impl Iterator<Item = Epoch> + '_ {
        self.keys.keys().copied()
    }

    fn start(key: EpochKey) -> Self {
        let newest = key.epoch();
        Self {
            keys: BTreeMap::from([(newest, key)]),
            newest,
        }
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Keyring(up to {}, ..)", self.newest)
    }
}
