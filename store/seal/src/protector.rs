//! Protectors of a node's private key on disk.

use zeroize::Zeroizing;

use crate::secret::{SecretBytes, SymmetricKey};

/// How a node's private key is protected on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Protector {
    /// Only the mode of its file protects the key.
    File,
    /// The cluster secret and the recovery secret each open the key. The node gets them at each start.
    Secrets,
    /// A passphrase protects the key. An operator enters it at each start.
    Passphrase,
    /// A credential protects the key. systemd provides it at each start.
    SystemdCredential,
}

/// The cost of a guess of the passphrase (argon2id, RFC 9106). It is stored with the key, so a new default does not
/// affect existing keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PassphraseCost {
    /// Memory, KiB.
    pub memory_kib: u32,
    /// Number of passes over the memory.
    pub passes: u32,
    /// Degree of parallelism.
    pub lanes: u32,
}

impl Protector {
    /// Returns the name of the protector in settings and in `kvctl status`.
    pub fn name(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::Secrets => "secrets",
            Self::Passphrase => "passphrase",
            Self::SystemdCredential => "systemd",
        }
    }

    /// Describes what opens a key with this protector, for error messages.
    pub fn opened_by(self) -> &'static str {
        match self {
            Self::File => "key in the file",
            Self::Secrets => "secret",
            Self::Passphrase => "passphrase",
            Self::SystemdCredential => "systemd credential",
        }
    }

    /// Returns the protector that has this [`name`](Self::name).
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|protector| protector.name() == name)
    }

    /// All protectors, the weakest first.
    pub const ALL: [Self; 4] = [
        Self::File,
        Self::Secrets,
        Self::SystemdCredential,
        Self::Passphrase,
    ];

    /// The protector of a key after a start that has the secret of `offered`. A passphrase or a credential stays required.
    #[must_use]
    pub fn raised_to(self, offered: Self) -> Self {
        match (self, offered) {
            (Self::Passphrase | Self::SystemdCredential, _) | (_, Self::File) => self,
            (Self::File | Self::Secrets, _) => offered,
        }
    }

    /// Describes for operators what the protector protects against, and what not.
    pub fn protects(self) -> &'static str {
        match self {
            Self::File => {
                "protects the node key from other users of this machine by the file's mode; not from root, \
                 and not from anyone with the disk, an image of it or a copy of the node's folder, who can \
                 read every secret"
            }
            Self::Secrets => {
                "protects the node key from anyone with a copy of the node's folder who has neither the cluster \
                 secret nor the recovery secret; not from root of this machine, and not from anyone with a disk \
                 that also has one of these secrets"
            }
            Self::SystemdCredential => {
                "protects the node key from anyone with a copy of the node's folder, and with the whole disk if \
                 the credential is encrypted with a TPM (systemd-creds --with-key=tpm2); not from root of \
                 this machine"
            }
            Self::Passphrase => {
                "protects the node key from anyone with the disk, an image or the folder who cannot guess the \
                 passphrase; not from root while the node runs. The node waits for the passphrase at each start"
            }
        }
    }

    pub(crate) fn tag(self) -> u8 {
        match self {
            Self::File => 1,
            Self::Passphrase => 2,
            Self::SystemdCredential => 3,
            Self::Secrets => 4,
        }
    }

    pub(crate) fn from_tag(tag: u8) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|protector| protector.tag() == tag)
    }
}

impl std::fmt::Display for Protector {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.name())
    }
}

impl PassphraseCost {
    /// RFC 9106's second recommended option: 64 MiB, three passes, four lanes. About a fifth of a second.
    pub const DEFAULT: Self = Self {
        memory_kib: 64 * 1024,
        passes: 3,
        lanes: 4,
    };
    /// The minimum, also for existing files (as recommended by OWASP): 19 MiB, two passes.
    pub const MIN: Self = Self {
        memory_kib: 19 * 1024,
        passes: 2,
        lanes: 1,
    };
    /// The maximum, so that a forged file cannot exhaust the machine's memory: 1 GiB.
    pub const MAX: Self = Self {
        memory_kib: 1024 * 1024,
        passes: 64,
        lanes: 16,
    };

    pub(crate) fn is_accepted(self) -> bool {
        let (min, max) = (Self::MIN, Self::MAX);
        (min.memory_kib..=max.memory_kib).contains(&self.memory_kib)
            && (min.passes..=max.passes).contains(&self.passes)
            && (min.lanes..=max.lanes).contains(&self.lanes)
    }

    /// Derives a key from a passphrase. Its bytes are used as they are, without Unicode normalization.
    pub(crate) fn derive_key(self, passphrase: &SecretBytes, salt: &[u8; 16]) -> SymmetricKey {
        let parameters = argon2::Params::new(self.memory_kib, self.passes, self.lanes, Some(32))
            .expect("accepted values are within argon2's limits");
        // The last blocks give the key, and argon2 would not wipe memory of its own.
        let mut memory = Zeroizing::new(vec![argon2::Block::new(); parameters.block_count()]);
        let argon2 = argon2::Argon2::new(
            argon2::Algorithm::Argon2id,
            argon2::Version::V0x13,
            parameters,
        );
        let mut key = Zeroizing::new([0; 32]);
        argon2
            .hash_password_into_with_memory(passphrase.expose(), salt, &mut *key, &mut *memory)
            .expect("the lengths of salt and key are valid");
        SymmetricKey::from_slice(key.as_slice()).expect("32 bytes")
    }
}

impl Default for PassphraseCost {
    fn default() -> Self {
        Self::DEFAULT
    }
}
