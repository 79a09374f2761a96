//! The recovery key: opens every epoch of a cluster of which only a backup is left.
//!
//! The whole key exists only while its shares are created or combined, on an operator's machine, while a node restores
//! a backup with them, or while a program with a recovery secret starts. The cluster has the public key, and wraps every epoch key for it.
//!
//! A key is split only once, when it is generated, because the shares of an earlier split would remain valid. New
//! holders need a new key ([`RecoveryKey::split_new`]) and a new epoch.

use std::collections::BTreeSet;
use std::fmt;

use rand_core::CryptoRng;
use vsss_rs::Gf256;
use zeroize::Zeroizing;

use crate::bind::derived;
use crate::epoch::{Check, Epoch, EpochError, EpochKey, Lineage, Recipient};
use crate::hybrid::{KeyPair, PublicKey};
use crate::secret::SymmetricKey;
use crate::share::{Share, ShareTextError};
use crate::spelling;

/// Most shares of a key.
pub const MAX_SHARES: u8 = 16;

/// The complete recovery key.
pub struct RecoveryKey(KeyPair);

/// Identifies a recovery key and its shares: the first bytes of the fingerprint of the public key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SetId([u8; 5]);

/// The number of shares, and how many of them are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Split {
    shares: u8,
    threshold: u8,
}

/// Why shares could not be created or combined.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecoveryError {
    /// Invalid numbers of shares.
    #[error(
        "a key can be split into 2 to {MAX_SHARES} shares, of which at least 2 are needed (or 1 of 1 for \
         tests), not into {shares} of which {threshold} are needed"
    )]
    Split {
        /// The requested number of shares.
        shares: u8,
        /// How many were to be needed.
        threshold: u8,
    },
    /// The share belongs to another key.
    #[error(
        "share {index} belongs to set {found}, the previous ones to set {expected}; leave it out"
    )]
    OtherSet {
        /// Its number.
        index: u8,
        /// The set of the share.
        found: SetId,
        /// The set of the previous shares.
        expected: SetId,
    },
    /// The share was added before.
    #[error("share {index} of set {set} was already entered; another one is needed")]
    Duplicate {
        /// Its number.
        index: u8,
        /// The set of the share.
        set: SetId,
    },
    /// Two shares of a set have different numbers.
    #[error("share {index} says that {found} shares are needed for set {set}, the previous ones say {expected}; one of them is forged", found = .found.0, expected = .expected.0)]
    Disagree {
        /// The number of the later share.
        index: u8,
        /// Their set.
        set: SetId,
        /// Its threshold and number of shares.
        found: (u8, u8),
        /// Those of the previous shares.
        expected: (u8, u8),
    },
    /// More shares are needed.
    #[error("{have} of {threshold} shares were entered; enter {} more", threshold - have)]
    TooFew {
        /// How many were entered.
        have: u8,
        /// How many are needed.
        threshold: u8,
    },
    /// There are no shares.
    #[error("no share was entered")]
    NoShares,
    /// The other shares yield the key, and this one does not fit them.
    #[error("it does not fit the other shares, so it was changed")]
    Forged,
    /// The text is no share.
    #[error(transparent)]
    Text(#[from] ShareTextError),
    /// The combined shares do not yield the key of their set.
    #[error("the shares do not yield the key of set {set}: at least one of them is forged")]
    WrongKey {
        /// Their set.
        set: SetId,
    },
}

impl Split {
    /// `threshold` of `shares` are needed: 2 ≤ threshold ≤ shares ≤ 16. 1 of 1 is allowed for tests. With a threshold
    /// of 1, every share is the key itself.
    pub fn new(shares: u8, threshold: u8) -> Result<Self, RecoveryError> {
        let is_valid =
            (2..=MAX_SHARES).contains(&threshold) && (threshold..=MAX_SHARES).contains(&shares);
        if is_valid || (shares, threshold) == (1, 1) {
            Ok(Self { shares, threshold })
        } else {
            Err(RecoveryError::Split { shares, threshold })
        }
    }

    /// The number of shares.
    pub fn shares(self) -> u8 {
        self.shares
    }

    /// How many shares are needed.
    pub fn threshold(self) -> u8 {
        self.threshold
    }
}

impl SetId {
    /// The set of a public recovery key.
    pub fn of(public: &PublicKey) -> Self {
        let [a, b, c, d, e, ..] = public.fingerprint();
        Self([a, b, c, d, e])
    }

    /// Creates it from its bytes.
    pub fn from_bytes(bytes: [u8; 5]) -> Self {
        Self(bytes)
    }

    /// Its bytes.
    pub fn as_bytes(&self) -> &[u8; 5] {
        &self.0
    }
}

impl fmt::Display for SetId {
    /// As in the first two groups of its shares, without their check letters.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, symbol) in crate::base32::symbols(&self.0).into_iter().enumerate() {
            if place == 4 {
                formatter.write_str("-")?;
            }
            write!(formatter, "{}", char::from(crate::base32::letter(symbol)))?;
        }
        Ok(())
    }
}

impl fmt::Debug for SetId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "SetId({self})")
    }
}

impl RecoveryKey {
    /// Generates a key and its shares. The caller distributes the shares, gives the cluster
    /// [`public`](Self::public), and drops the key.
    pub fn split_new(random: &mut impl CryptoRng, split: Split) -> (Self, Vec<Share>) {
        let key = Self(KeyPair::generate(random));
        let set = key.set();
        let shares = split_seed(random, key.0.seed(), split)
            .into_iter()
            .zip(1..)
            .map(|(value, index)| Share::new(set, index, split, value))
            .collect();
        (key, shares)
    }

    /// Derives the key from a random text, [trimmed](spelling::trimmed). The error says what is wrong with the text.
    pub fn of_secret(secret: &str) -> Result<Self, &'static str> {
        let secret = spelling::trimmed(secret);
        if secret.chars().count() < 32 {
            return Err("has fewer than 32 characters");
        }
        if secret.chars().collect::<BTreeSet<_>>().len() < 6 {
            return Err("is not random");
        }
        if secret.contains(char::is_control) {
            return Err("is not one line of text");
        }
        if !matches!(Share::parse(secret), Err(ShareTextError::NotAShare)) {
            return Err("begins like a recovery share");
        }
        let seed = SymmetricKey::derive_key(derived::RECOVERY, secret.as_bytes());
        Ok(Self(KeyPair::from_seed(seed)))
    }

    /// Combines shares, and verifies the key.
    pub fn combine(shares: impl IntoIterator<Item = Share>) -> Result<Self, RecoveryError> {
        let mut collector = ShareCollector::default();
        for share in shares {
            collector.add(share)?;
        }
        collector.combine()
    }

    /// Combines the good ones among the texts of shares, or reads one recovery secret. Calls `leave_out` with the position and
    /// the fault of each wrong share. The shares of one set may include one forged share.
    pub fn of_texts(
        texts: &[&str],
        mut leave_out: impl FnMut(usize, RecoveryError),
    ) -> Result<Self, RecoveryError> {
        if let [secret] = texts
            && let Ok(key) = Self::of_secret(secret)
        {
            return Ok(key);
        }
        let shares = (0..texts.len()).filter(|position| Share::parse(texts[*position]).is_ok());
        let suspects = [None].into_iter().chain(shares.map(Some));
        let mut attempts = suspects.map(|suspect| Attempt::without(texts, suspect));
        let success = attempts.find(|attempt| attempt.key.is_ok());
        let attempt = success.unwrap_or_else(|| Attempt::without(texts, None));
        for (position, why) in attempt.left_out {
            leave_out(position, why);
        }
        attempt.key
    }

    /// Like [`Self::of_texts`], for a prompt. It asks until enough entries are good, or one is empty, and gives each warning once.
    /// `ask` gets the number of missing shares, if that is known, and its error is the outer one.
    pub fn of_entries<E>(
        mut ask: impl FnMut(Option<u8>) -> Result<Zeroizing<Vec<u8>>, E>,
        mut warn: impl FnMut(&str),
    ) -> Result<Result<Self, RecoveryError>, E> {
        let (mut entries, mut warnings) = (Vec::new(), BTreeSet::new());
        let mut missing = None;
        loop {
            entries.push(ask(missing)?);
            let texts = entries.iter().map(|it| str::from_utf8(it.trim_ascii()));
            let texts = Vec::from_iter(texts.map(Result::unwrap_or_default));
            let key = Self::of_texts(&texts, |position, why| {
                let warning = format!("entry {} is left out: {why}", position + 1);
                if !texts[position].is_empty() && warnings.insert(warning.clone()) {
                    warn(&warning);
                }
            });
            match key {
                Ok(_) => return Ok(key),
                Err(_) if texts.ends_with(&[""]) => return Ok(key),
                // A recovery secret counts only as the first entry.
                Err(RecoveryError::NoShares) => (entries, warnings) = Default::default(),
                Err(RecoveryError::TooFew { have, threshold }) => missing = Some(threshold - have),
                Err(why) => warn(&why.to_string()),
            }
        }
    }

    /// The public key.
    pub fn public(&self) -> &PublicKey {
        self.0.public()
    }

    /// Identifies this key and its shares.
    pub fn set(&self) -> SetId {
        SetId::of(self.public())
    }

    /// Opens the wrap of an epoch key for this key, and verifies the epoch key with `check`.
    pub fn open_epoch(
        &self,
        lineage: &Lineage,
        epoch: Epoch,
        wrap: &[u8],
        check: &Check,
    ) -> Result<EpochKey, EpochError> {
        EpochKey::unwrap_with(&self.0, lineage, epoch, Recipient::Recovery, wrap, check)
    }

    pub(crate) fn pair(&self) -> &KeyPair {
        &self.0
    }
}

impl fmt::Debug for RecoveryKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "RecoveryKey({}, ..)", self.set())
    }
}

/// Collects shares that are entered one by one. A share that does not match the previous ones is refused at once.
#[derive(Debug, Default)]
pub struct ShareCollector(Vec<Share>);

impl ShareCollector {
    /// Adds a share, and returns how many more are needed.
    pub fn add(&mut self, share: Share) -> Result<u8, RecoveryError> {
        let (index, set) = (share.index(), share.set());
        if let Some(first) = self.0.first() {
            if set != first.set() {
                return Err(RecoveryError::OtherSet {
                    index,
                    found: set,
                    expected: first.set(),
                });
            }
            if share.split() != first.split() {
                let numbers = |split: Split| (split.threshold, split.shares);
                return Err(RecoveryError::Disagree {
                    index,
                    set,
                    found: numbers(share.split()),
                    expected: numbers(first.split()),
                });
            }
            if self.0.iter().any(|known| known.index() == index) {
                return Err(RecoveryError::Duplicate { index, set });
            }
        }
        let threshold = share.split().threshold;
        self.0.push(share);
        Ok(threshold.saturating_sub(self.count()))
    }

    /// Combines the shares, and verifies the key.
    pub fn combine(self) -> Result<RecoveryKey, RecoveryError> {
        let first = self.0.first().ok_or(RecoveryError::NoShares)?;
        let (set, threshold) = (first.set(), first.split().threshold);
        if self.count() < threshold {
            return Err(RecoveryError::TooFew {
                have: self.count(),
                threshold,
            });
        }
        let seed = join_seed(&self.0).ok_or(RecoveryError::WrongKey { set })?;
        let key = RecoveryKey(KeyPair::from_seed(seed));
        if key.set() == set {
            Ok(key)
        } else {
            Err(RecoveryError::WrongKey { set })
        }
    }

    fn count(&self) -> u8 {
        u8::try_from(self.0.len()).expect("indices are distinct and at most 16")
    }
}

/// The result of combining the texts that fit each other.
struct Attempt {
    key: Result<RecoveryKey, RecoveryError>,
    /// The position and the fault of each other text.
    left_out: Vec<(usize, RecoveryError)>,
}

impl Attempt {
    /// Treats the text at the position `suspect` as forged.
    fn without(texts: &[&str], suspect: Option<usize>) -> Self {
        let mut shares: Vec<_> = texts.iter().copied().map(Share::parse).zip(0..).collect();
        // The first share decides which others fit, so the most frequent kind comes first.
        let kind = |share: &Result<Share, _>| share.as_ref().ok().map(|it| (it.set(), it.split()));
        let kinds: Vec<_> = shares.iter().map(|(share, _)| kind(share)).collect();
        shares
            .sort_by_cached_key(|(share, _)| kinds.iter().filter(|it| **it != kind(share)).count());
        let mut collector = ShareCollector::default();
        let mut left_out = Vec::new();
        for (share, position) in shares {
            if suspect == Some(position) {
                left_out.push((position, RecoveryError::Forged));
            } else if let Err(why) = share.map_err(Into::into).and_then(|it| collector.add(it)) {
                left_out.push((position, why));
            }
        }
        let key = collector.combine();
        Self { key, left_out }
    }
}

/// The values of the shares, in order.
fn split_seed(random: &mut impl CryptoRng, seed: &SymmetricKey, split: Split) -> Vec<SymmetricKey> {
    let (threshold, shares) = (usize::from(split.threshold), usize::from(split.shares));
    if threshold == 1 {
        // With a polynomial of degree 0, the share is the key.
        return SymmetricKey::from_slice(seed.expose())
            .into_iter()
            .collect();
    }
    Gf256::split_bytes(threshold, shares, seed.expose(), random)
        .expect("threshold and shares were checked")
        .into_iter()
        .map(Zeroizing::new)
        .map(|share| SymmetricKey::from_slice(&share[1..]).expect("a share is as long as the key"))
        .collect()
}

fn join_seed(shares: &[Share]) -> Option<SymmetricKey> {
    if let [share] = shares {
        return SymmetricKey::from_slice(share.value().expose());
    }
    let points: Zeroizing<Vec<Vec<u8>>> = Zeroizing::new(
        shares
            .iter()
            .map(|share| {
                let mut point = Vec::with_capacity(33);
                point.push(share.index());
                point.extend_from_slice(share.value().expose());
                point
            })
            .collect(),
    );
    let seed = Zeroizing::new(Gf256::combine_bytes(points.as_slice()).ok()?);
    SymmetricKey::from_slice(&seed)
}
