//! A deposit and its state.

use holdfast_proto::{Key, Revision, Timestamp, v1};

use super::{ProblemKind, id_starts_with, parts};

/// A secret that a machine has deposited, without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deposit {
    /// The key in the store that holds the secret. Reveal it to get the value.
    pub key: Key,
    /// The name of the machine's identity.
    pub machine: String,
    /// What the secret is for, such as `disk`. Empty for a key directly in the machine's folder.
    pub name: String,
    /// The id of the deposit, which is the last part of its key.
    pub id: String,
    /// The id that BitLocker has given the secret, and shows on its recovery screen. Empty for other
    /// secrets.
    pub protector: String,
    /// When the secret was stored.
    pub at: Timestamp,
    /// The revision at which the secret was stored.
    pub revision: Revision,
    /// Whether the machine uses the secret.
    pub state: DepositState,
    /// Who first revealed the secret, and when.
    pub revealed: Option<(String, Timestamp)>,
    /// When the machine last said that it uses the secret. `None` if the secret is not in use.
    pub confirmed: Option<Timestamp>,
    /// Whether the machine found the secret on its disk at the last confirmation. Otherwise it has only
    /// stored it there once.
    pub is_checked: bool,
    /// The host that uses the secret. Empty if that is unknown.
    pub host: String,
    /// The host names that the machine has had, the latest first.
    pub hosts: Vec<String>,
    /// Why the secret may not open the disk that is meant.
    pub doubts: Vec<ProblemKind>,
}

/// Whether a machine uses a secret that it has deposited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DepositState {
    /// The machine has confirmed the secret, and nothing speaks against it.
    Active,
    /// The machine may or may not use the secret: it has not confirmed it yet, or the secret was deleted
    /// and brought back.
    Unconfirmed,
    /// The machine has put a later secret to use. This one may still open an old copy of a disk.
    Replaced,
    /// The secret is the last one that the machine has confirmed, but there are [doubts](Deposit::doubts).
    Doubtful,
}

impl Deposit {
    /// Whether the deposit's id or protector begins with this text, apart from case, hyphens, braces and
    /// spaces.
    pub fn has_id(&self, start: &str) -> bool {
        id_starts_with(&self.id, start) || id_starts_with(&self.protector, start)
    }

    /// Whether the deposit is active or doubtful.
    pub fn is_in_use(&self) -> bool {
        self.confirmed.is_some()
    }

    /// Whether the deposit's machine has or had this name or host name, in upper or lower case.
    pub fn is_of(&self, name: &str) -> bool {
        let mut names = self.hosts.iter().chain([&self.machine]);
        names.any(|one| one.eq_ignore_ascii_case(name))
    }

    /// An unconfirmed deposit. `None`: the key is not one of escrow.
    pub(super) fn new(key: Key, at: Timestamp, revision: u64) -> Option<Self> {
        let [machine, name, id] = parts(key.as_bytes())?.map(str::to_owned);
        Some(Self {
            key,
            machine,
            name,
            id,
            protector: String::new(),
            at,
            revision: Revision::new(revision)?,
            state: DepositState::Unconfirmed,
            revealed: None,
            confirmed: None,
            is_checked: false,
            host: String::new(),
            hosts: Vec::new(),
            doubts: Vec::new(),
        })
    }

    #[doc(hidden)]
    pub fn into_wire(self) -> v1::EscrowDeposit {
        let (revealed_by, revealed_at) = self.revealed.unwrap_or_default();
        let doubts = self.doubts.iter().map(|kind| kind.as_str().to_owned());
        v1::EscrowDeposit {
            key: self.key.to_bytes(),
            at_ms: self.at.as_millis(),
            revision: self.revision.get(),
            state: self.state.as_str().to_owned(),
            revealed_by,
            revealed_at_ms: revealed_at.as_millis(),
            confirmed_at_ms: self.confirmed.map_or(0, Timestamp::as_millis),
            checked: self.is_checked,
            host: self.host,
            hosts: self.hosts,
            doubts: doubts.collect(),
            protector: self.protector,
        }
    }

    #[doc(hidden)]
    pub fn from_wire(wire: v1::EscrowDeposit) -> Option<Self> {
        use DepositState::{Active, Doubtful, Replaced, Unconfirmed};
        let time = |ms| (ms != 0).then(|| Timestamp::from_millis(ms));
        let mut states = [Active, Unconfirmed, Replaced].into_iter();
        let (key, at) = (Key::new(wire.key).ok()?, Timestamp::from_millis(wire.at_ms));
        Some(Self {
            state: states
                .find(|state| state.as_str() == wire.state)
                .unwrap_or(Doubtful),
            revealed: time(wire.revealed_at_ms).map(|at| (wire.revealed_by, at)),
            confirmed: time(wire.confirmed_at_ms),
            is_checked: wire.checked,
            host: wire.host,
            hosts: wire.hosts,
            protector: wire.protector,
            doubts: wire.doubts.iter().map(|it| ProblemKind::of(it)).collect(),
            ..Self::new(key, at, wire.revision)?
        })
    }
}

impl DepositState {
    /// Returns the name of the state in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Unconfirmed => "unconfirmed",
            Self::Replaced => "replaced",
            Self::Doubtful => "doubtful",
        }
    }
}
