//! Capabilities, and sets of them as bit masks.

use std::{fmt, str::FromStr};

use super::RuleError;
use crate::v1;

/// A kind of access that a rule can allow or deny.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Capability {
    /// See key names, versions, ages and authors.
    List,
    /// Read values, history and watches. Implies `List`.
    Read,
    /// Read the plaintext of secrets.
    Reveal,
    /// Write values.
    Write,
    /// Delete keys.
    Delete,
    /// Use locks and elections.
    Lock,
    /// Add, remove and change members, and transfer leadership.
    AdminMembers,
    /// Change roles, grants and identities.
    AdminPolicy,
    /// Set up recovery and rotate the keyring.
    AdminKeyring,
    /// Create, verify and download backups.
    AdminBackup,
    /// Read and verify audit logs.
    AdminAudit,
    /// Compact, and configure retention.
    AdminHistory,
    /// Write keys that do not exist yet. Implied by `Write`.
    Create,
}

/// A set of capabilities.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capabilities(u16);

impl Capability {
    /// All capabilities in declaration order.
    pub const ALL: [Self; 13] = [
        Self::List,
        Self::Read,
        Self::Reveal,
        Self::Write,
        Self::Delete,
        Self::Lock,
        Self::AdminMembers,
        Self::AdminPolicy,
        Self::AdminKeyring,
        Self::AdminBackup,
        Self::AdminAudit,
        Self::AdminHistory,
        Self::Create,
    ];

    /// Whether the capability concerns the cluster instead of keys.
    pub fn is_admin(self) -> bool {
        (Self::AdminMembers..=Self::AdminHistory).contains(&self)
    }

    /// The name of the capability in rules.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::List => "list",
            Self::Read => "read",
            Self::Reveal => "reveal",
            Self::Write => "write",
            Self::Create => "create",
            Self::Delete => "delete",
            Self::Lock => "lock",
            Self::AdminMembers => "admin:members",
            Self::AdminPolicy => "admin:policy",
            Self::AdminKeyring => "admin:keyring",
            Self::AdminBackup => "admin:backup",
            Self::AdminAudit => "admin:audit",
            Self::AdminHistory => "admin:history",
        }
    }

    /// Converts from the wire format. `None`: unspecified, or from a newer version.
    pub fn from_wire(wire: v1::Capability) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.to_wire() == wire)
    }

    /// Converts to the wire format.
    pub fn to_wire(self) -> v1::Capability {
        match self {
            Self::List => v1::Capability::List,
            Self::Read => v1::Capability::Read,
            Self::Reveal => v1::Capability::Reveal,
            Self::Write => v1::Capability::Write,
            Self::Create => v1::Capability::Create,
            Self::Delete => v1::Capability::Delete,
            Self::Lock => v1::Capability::Lock,
            Self::AdminMembers => v1::Capability::AdminMembers,
            Self::AdminPolicy => v1::Capability::AdminPolicy,
            Self::AdminKeyring => v1::Capability::AdminKeyring,
            Self::AdminBackup => v1::Capability::AdminBackup,
            Self::AdminAudit => v1::Capability::AdminAudit,
            Self::AdminHistory => v1::Capability::AdminHistory,
        }
    }
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Capability {
    type Err = RuleError;

    fn from_str(text: &str) -> Result<Self, RuleError> {
        Self::ALL
            .into_iter()
            .find(|known| known.as_str() == text)
            .ok_or_else(|| RuleError::Capability(text.chars().take(64).collect()))
    }
}

impl Capabilities {
    /// Creates a set of these capabilities.
    pub const fn of(all: &[Capability]) -> Self {
        let (mut bits, mut place) = (0, 0);
        while place < all.len() {
            bits |= bit(all[place]);
            place += 1;
        }
        Self(bits)
    }

    /// Whether the set contains the capability.
    pub fn contains(self, capability: Capability) -> bool {
        self.0 & bit(capability) != 0
    }

    /// Whether the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The union of both sets.
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The intersection of both sets.
    pub fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The capabilities of this set that `other` lacks.
    pub fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// The set of all admin capabilities.
    pub fn admin() -> Self {
        Capability::ALL
            .into_iter()
            .filter(|one| one.is_admin())
            .collect()
    }

    /// Iterates over the capabilities of the set, in declaration order.
    pub fn iter(self) -> impl Iterator<Item = Capability> {
        Capability::ALL
            .into_iter()
            .filter(move |&capability| self.contains(capability))
    }
}

impl FromIterator<Capability> for Capabilities {
    fn from_iter<I: IntoIterator<Item = Capability>>(all: I) -> Self {
        Self(all.into_iter().fold(0, |bits, one| bits | bit(one)))
    }
}

const fn bit(capability: Capability) -> u16 {
    1 << (capability as u8)
}
