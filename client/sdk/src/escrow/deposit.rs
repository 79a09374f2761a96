//! Deposits and their states, from the keys of escrow.

use std::cmp::Reverse;

use holdfast_model::escrow::{self, ACTIVE, NOTE, REVEALED};
use holdfast_proto::{Key, Revision, Timestamp};

use crate::Entry;

/// A secret of a machine, without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deposit {
    /// The key to reveal.
    pub key: Key,
    /// The name of the machine's identity.
    pub machine: String,
    /// What it is for, such as `disk`. Empty for a key directly in the machine's folder.
    pub name: String,
    /// The last part of the key.
    pub id: String,
    /// When it was stored.
    pub at: Timestamp,
    /// The revision at which it was stored.
    pub revision: Revision,
    /// Whether the machine uses it.
    pub state: DepositState,
    /// Who first revealed it, and when.
    pub revealed: Option<(String, Timestamp)>,
}

/// Whether a machine uses a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DepositState {
    /// It is the newest one that the machine has put to use.
    Active,
    /// The machine may or may not use it: it has not confirmed it yet, or it was deleted and brought back.
    Unconfirmed,
    /// A later one is active. It may still open an old copy of a disk.
    Replaced,
}

impl Deposit {
    /// Whether its id begins with this text, apart from case, hyphens, braces and spaces.
    pub fn has_id(&self, start: &str) -> bool {
        fn plain(id: &str) -> impl Iterator<Item = u8> {
            id.bytes()
                .filter(|byte| !b"- {}".contains(byte))
                .map(|byte| byte.to_ascii_lowercase())
        }
        let length = plain(start).count();
        length > 0 && plain(&self.id).take(length).eq(plain(start))
    }
}

impl DepositState {
    /// Its name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Unconfirmed => "unconfirmed",
            Self::Replaced => "replaced",
        }
    }
}

/// The deposits among entries that are sorted by key: by machine and name, and then newest first.
pub(super) fn all(entries: &[Entry]) -> Vec<Deposit> {
    let marker = |secret: &Entry, suffix: &str| {
        let key = [secret.key.as_bytes(), suffix.as_bytes()].concat();
        let found = entries.binary_search_by(|entry| entry.key.as_bytes().cmp(&key));
        found.ok().map(|place| &entries[place])
    };
    let secrets = entries.iter().filter(|entry| entry.is_secret());
    let deposits = secrets.filter_map(|secret| {
        let [machine, name, id] = escrow::parts(secret.key.as_bytes())?.map(str::to_owned);
        let revealed = marker(secret, REVEALED).filter(|marker| marker.modified >= secret.modified);
        Some(Deposit {
            key: secret.key.clone(),
            machine,
            name,
            id,
            at: secret.at,
            revision: secret.modified,
            state: match marker(secret, ACTIVE) {
                None if secret.note == NOTE => DepositState::Unconfirmed,
                // Both were brought back by a rollback or a restore, which says nothing about the machine.
                Some(marker) if marker.modified == secret.modified => DepositState::Unconfirmed,
                _ => DepositState::Active,
            },
            revealed: revealed.map(|marker| (marker.author.clone(), marker.at)),
        })
    });
    let mut deposits: Vec<_> = deposits.collect();
    deposits.sort_by(|a, b| {
        (&a.machine, &a.name, Reverse(a.revision)).cmp(&(&b.machine, &b.name, Reverse(b.revision)))
    });
    for versions in deposits.chunk_by_mut(is_same_purpose) {
        for same_age in versions.chunk_by_mut(|one, other| one.revision == other.revision) {
            if same_age.len() > 1 {
                same_age
                    .iter_mut()
                    .for_each(|one| one.state = DepositState::Unconfirmed);
            }
        }
        let older = versions
            .iter_mut()
            .skip_while(|one| one.state != DepositState::Active);
        older
            .skip(1)
            .for_each(|one| one.state = DepositState::Replaced);
    }
    deposits
}

/// Keys without a name are independent of each other.
pub(super) fn is_same_purpose(one: &Deposit, other: &Deposit) -> bool {
    one.machine == other.machine && one.name == other.name && !one.name.is_empty()
}
