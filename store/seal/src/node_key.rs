//! Node keys: the key pair for which epoch keys are wrapped, and its protected file.
//!
//! Invariants:
//! 1. The header of the file names the protector, and is authenticated.
//! 2. The caller states which protector the file must have. Otherwise an attacker could replace the file by one with a
//!    weaker protector.

mod two_secrets;

use rand_core::CryptoRng;

use crate::aead;
use crate::bind::{Binding, derived, purpose};
use crate::epoch::{Check, Epoch, EpochError, EpochKey, Lineage, Recipient};
use crate::hybrid::{KeyPair, PublicKey};
use crate::protector::{PassphraseCost, Protector};
use crate::recovery::RecoveryKey;
use crate::secret::{SecretBytes, SymmetricKey};

const MAGIC: &[u8; 8] = b"HFNODKEY";
const FORMAT: u8 = 1;
/// Magic, format, protector, fingerprint of the public key.
const HEADER_LENGTH: usize = 8 + 1 + 1 + 32;
/// The header, then memory, passes, lanes and salt.
const PASSPHRASE_HEADER_LENGTH: usize = HEADER_LENGTH + 4 + 4 + 4 + 16;
/// Shortest credential, bytes.
const CREDENTIAL_LENGTH: usize = 32;

/// The key pair of a node.
pub struct NodeKey(KeyPair);

/// How to protect the file of a node key.
#[derive(Debug)]
pub enum Protect<'a> {
    /// By its file mode only. The caller must use mode 0600.
    File,
    /// So that each of two secrets opens it.
    Secrets {
        /// A random secret, such as 64 hexadecimal digits.
        cluster_secret: &'a SecretBytes,
        /// The public half of the other secret.
        recovery_key: &'a PublicKey,
    },
    /// By a passphrase, which must not be empty.
    Passphrase(&'a SecretBytes, PassphraseCost),
    /// By a credential of at least 32 random bytes.
    SystemdCredential(&'a SecretBytes),
}

/// How to open the file of a node key.
#[derive(Debug)]
pub enum Unlock<'a> {
    /// Without a secret.
    File,
    /// With the first of two secrets.
    ClusterSecret(&'a SecretBytes),
    /// With the second of two secrets.
    RecoveryKey(&'a RecoveryKey),
    /// With the passphrase.
    Passphrase(&'a SecretBytes),
    /// With the credential.
    SystemdCredential(&'a SecretBytes),
}

/// Why the file of a node key could not be created or opened.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeKeyError {
    /// The file is not a node key.
    #[error("this file is not a node key")]
    NotANodeKey,
    /// Written by a newer version of Holdfast.
    #[error("the node key has the newer format {found}; update this program")]
    NewerFormat {
        /// Its format.
        found: u8,
    },
    /// Written by a newer version of Holdfast.
    #[error("the node key has the unknown protector {found}; update this program")]
    UnknownProtector {
        /// The number of the protector.
        found: u8,
    },
    /// The protector is not the expected one.
    #[error(
        "the node key is protected by {found}, but {expected} is configured; it was not opened. If you have changed the protector, configure {found}; otherwise find out who replaced the file"
    )]
    OtherProtector {
        /// The protector in the file.
        found: Protector,
        /// The expected protector.
        expected: Protector,
    },
    /// The file was truncated, extended or changed.
    #[error("the node key is damaged")]
    Damaged,
    /// The secret, passphrase or credential is wrong, or the file was changed.
    #[error(
        "the node key does not open: the {} is wrong, or the file was changed; use the right one, or restore \
         the file from a copy",
        .protector.opened_by()
    )]
    NotOpened {
        /// The protector.
        protector: Protector,
    },
    /// The cost of a guess is too low or too high.
    #[error("argon2id with {memory_kib} KiB, {passes} passes and {lanes} lanes is outside the accepted range",
        memory_kib = .0.memory_kib, passes = .0.passes, lanes = .0.lanes)]
    Cost(PassphraseCost),
    /// The passphrase is empty.
    #[error("the passphrase is empty")]
    EmptyPassphrase,
    /// The credential is too short.
    #[error("the credential has {found} bytes; at least 32 random bytes are required")]
    ShortCredential {
        /// Its length, bytes.
        found: usize,
    },
}

impl NodeKey {
    /// Generates a key pair.
    pub fn generate(random: &mut impl CryptoRng) -> Self {
        Self(KeyPair::generate(random))
    }

    /// The public key, for which epoch keys are wrapped.
    pub fn public(&self) -> &PublicKey {
        self.0.public()
    }

    /// Opens this node's wrap of an epoch key, and verifies the key with `check`.
    pub fn open_epoch(
        &self,
        lineage: &Lineage,
        epoch: Epoch,
        member: u64,
        wrap: &[u8],
        check: &Check,
    ) -> Result<EpochKey, EpochError> {
        let recipient = Recipient::Member(member);
        EpochKey::unwrap_with(&self.0, lineage, epoch, recipient, wrap, check)
    }

    /// The key for the caches of a program that embeds this node.
    pub fn cache_key(&self) -> SymmetricKey {
        let purpose = "holdfast-server 2026-12 node key: caches of configurations";
        SymmetricKey::derive_from(purpose, self.0.seed().expose())
    }

    pub(crate) fn pair(&self) -> &KeyPair {
        &self.0
    }

    /// The contents of its file.
    pub fn protect(
        &self,
        random: &mut impl CryptoRng,
        with: &Protect<'_>,
    ) -> Result<SecretBytes, NodeKeyError> {
        let protector = with.protector();
        let mut file = Vec::with_capacity(PASSPHRASE_HEADER_LENGTH + aead::OVERHEAD + 64);
        file.extend_from_slice(MAGIC);
        file.extend_from_slice(&[FORMAT, protector.tag()]);
        file.extend_from_slice(&self.public().fingerprint());
        let key = match with {
            Protect::File => {
                file.extend_from_slice(self.0.seed().expose());
                let checksum = blake3::hash(&file);
                file.extend_from_slice(checksum.as_bytes());
                return Ok(SecretBytes::new(file));
            }
            Protect::Secrets {
                cluster_secret,
                recovery_key,
            } => {
                let seed = self.0.seed();
                two_secrets::protect(&mut file, random, seed, cluster_secret, recovery_key);
                return Ok(SecretBytes::new(file));
            }
            Protect::Passphrase(passphrase, cost) => {
                check_passphrase(passphrase, *cost)?;
                let mut salt = [0; 16];
                random.fill_bytes(&mut salt);
                for number in [cost.memory_kib, cost.passes, cost.lanes] {
                    file.extend_from_slice(&number.to_be_bytes());
                }
                file.extend_from_slice(&salt);
                cost.derive_key(passphrase, &salt)
            }
            Protect::SystemdCredential(credential) => credential_key(credential)?,
        };
        seal_seed(&mut file, random, &key, self.0.seed());
        Ok(SecretBytes::new(file))
    }

    /// The protector of a file, so that the caller can ask for the right secret.
    pub fn protector_of(file: &[u8]) -> Result<Protector, NodeKeyError> {
        let rest = file.strip_prefix(MAGIC).ok_or(NodeKeyError::NotANodeKey)?;
        match *rest {
            [FORMAT, tag, ..] => {
                Protector::from_tag(tag).ok_or(NodeKeyError::UnknownProtector { found: tag })
            }
            [found, ..] if found > FORMAT => Err(NodeKeyError::NewerFormat { found }),
            _ => Err(NodeKeyError::Damaged),
        }
    }

    /// The recovery key that opens a file with [`Protector::Secrets`]. Trust it only once the file has opened.
    pub fn recovery_key_of(file: &[u8]) -> Option<PublicKey> {
        let has_one = Self::protector_of(file) == Ok(Protector::Secrets);
        two_secrets::recovery_key(file).filter(|_| has_one)
    }

    /// Whether a file names this key in its header.
    pub fn is_in(&self, file: &[u8]) -> bool {
        file.get(10..HEADER_LENGTH) == Some(&self.public().fingerprint()[..])
    }

    /// Opens the contents of a file.
    pub fn open(file: &[u8], with: &Unlock<'_>) -> Result<Self, NodeKeyError> {
        let found = Self::protector_of(file)?;
        let expected = with.protector();
        if found != expected {
            return Err(NodeKeyError::OtherProtector { found, expected });
        }
        let seed = match with {
            Unlock::File => open_plain(file)?,
            Unlock::ClusterSecret(secret) => two_secrets::open_with_cluster_secret(file, secret)?,
            Unlock::RecoveryKey(key) => two_secrets::open_with_recovery_key(file, key)?,
            Unlock::Passphrase(passphrase) => {
                let (header, sealed) = file
                    .split_at_checked(PASSPHRASE_HEADER_LENGTH)
                    .ok_or(NodeKeyError::Damaged)?;
                let (cost, salt) = passphrase_header(header).ok_or(NodeKeyError::Damaged)?;
                check_passphrase(passphrase, cost)?;
                let key = cost.derive_key(passphrase, &salt);
                open_sealed(found, &key, header, sealed)?
            }
            Unlock::SystemdCredential(credential) => {
                let (header, sealed) = file
                    .split_at_checked(HEADER_LENGTH)
                    .ok_or(NodeKeyError::Damaged)?;
                open_sealed(found, &credential_key(credential)?, header, sealed)?
            }
        };
        let key = Self(KeyPair::from_seed(seed));
        if !key.is_in(file) {
            return Err(NodeKeyError::Damaged);
        }
        Ok(key)
    }
}

impl std::fmt::Debug for NodeKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "NodeKey({:?}, ..)", self.public())
    }
}

impl Protect<'_> {
    fn protector(&self) -> Protector {
        match self {
            Self::File => Protector::File,
            Self::Secrets { .. } => Protector::Secrets,
            Self::Passphrase(..) => Protector::Passphrase,
            Self::SystemdCredential(_) => Protector::SystemdCredential,
        }
    }
}

impl Unlock<'_> {
    /// The protector that a file must have.
    pub fn protector(&self) -> Protector {
        match self {
            Self::File => Protector::File,
            Self::ClusterSecret(_) | Self::RecoveryKey(_) => Protector::Secrets,
            Self::Passphrase(_) => Protector::Passphrase,
            Self::SystemdCredential(_) => Protector::SystemdCredential,
        }
    }
}

fn open_plain(file: &[u8]) -> Result<SymmetricKey, NodeKeyError> {
    let (content, checksum) = file.split_last_chunk::<32>().ok_or(NodeKeyError::Damaged)?;
    if blake3::hash(content) != *checksum {
        return Err(NodeKeyError::Damaged);
    }
    content
        .get(HEADER_LENGTH..)
        .and_then(SymmetricKey::from_slice)
        .ok_or(NodeKeyError::Damaged)
}

/// Appends the encrypted seed, and binds it to all that precedes it.
fn seal_seed(
    file: &mut Vec<u8>,
    random: &mut impl CryptoRng,
    key: &SymmetricKey,
    seed: &SymmetricKey,
) {
    let binding = Binding::of(purpose::NODE_KEY).bytes(file);
    aead::seal_to(file, random, key, binding.as_bytes(), seed.expose());
}

fn open_sealed(
    protector: Protector,
    key: &SymmetricKey,
    header: &[u8],
    sealed: &[u8],
) -> Result<SymmetricKey, NodeKeyError> {
    if sealed.len() != aead::OVERHEAD + 32 {
        return Err(NodeKeyError::Damaged);
    }
    let binding = Binding::of(purpose::NODE_KEY).bytes(header);
    let seed = aead::open(key, binding.as_bytes(), sealed)
        .map_err(|_| NodeKeyError::NotOpened { protector })?;
    SymmetricKey::from_slice(seed.expose()).ok_or(NodeKeyError::Damaged)
}

fn passphrase_header(header: &[u8]) -> Option<(PassphraseCost, [u8; 16])> {
    let (memory_kib, rest) = header.get(HEADER_LENGTH..)?.split_first_chunk()?;
    let (passes, rest) = rest.split_first_chunk()?;
    let (lanes, salt) = rest.split_first_chunk()?;
    let cost = PassphraseCost {
        memory_kib: u32::from_be_bytes(*memory_kib),
        passes: u32::from_be_bytes(*passes),
        lanes: u32::from_be_bytes(*lanes),
    };
    Some((cost, salt.try_into().ok()?))
}

fn check_passphrase(passphrase: &SecretBytes, cost: PassphraseCost) -> Result<(), NodeKeyError> {
    if passphrase.is_empty() {
        return Err(NodeKeyError::EmptyPassphrase);
    }
    if !cost.is_accepted() {
        return Err(NodeKeyError::Cost(cost));
    }
    Ok(())
}

fn credential_key(credential: &SecretBytes) -> Result<SymmetricKey, NodeKeyError> {
    if credential.len() < CREDENTIAL_LENGTH {
        return Err(NodeKeyError::ShortCredential {
            found: credential.len(),
        });
    }
    Ok(SymmetricKey::derive_key(
        derived::CREDENTIAL,
        credential.expose(),
    ))
}
