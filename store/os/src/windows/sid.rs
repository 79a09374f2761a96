//! Security identifiers (MS-DTYP 2.4.2). They stand for accounts, whose names differ between the languages of Windows.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// An account or a group. As text, it has the form `S-1-5-18`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sid {
    authority: u64,
    count: usize,
    parts: [u32; MAX_PARTS],
}

impl Sid {
    pub(super) const EVERYONE: Self = Self::new(1, &[0]);
    pub(super) const SYSTEM: Self = Self::new(5, &[18]);
    pub(super) const ADMINISTRATORS: Self = Self::new(5, &[32, 544]);
    pub(super) const TRUSTED_INSTALLER: Self = Self::new(
        5,
        &[
            80,
            956_008_885,
            3_418_522_649,
            1_831_038_044,
            1_853_292_631,
            2_271_478_464,
        ],
    );

    pub(super) const fn new(authority: u64, given: &[u32]) -> Self {
        let mut parts = [0; MAX_PARTS];
        parts.split_at_mut(given.len()).0.copy_from_slice(given);
        Self {
            authority,
            count: given.len(),
            parts,
        }
    }

    /// Reads the one at the beginning of the bytes.
    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let ([1, count, authority @ ..], rest) = bytes.split_first_chunk::<8>()? else {
            return None;
        };
        let parts = rest.as_chunks().0.get(..usize::from(*count))?;
        let parts: Vec<u32> = parts.iter().copied().map(u32::from_le_bytes).collect();
        let authority = (authority.iter()).fold(0, |all, byte| (all << 8) | u64::from(*byte));
        (parts.len() <= MAX_PARTS).then(|| Self::new(authority, &parts))
    }

    pub(super) fn to_bytes(self) -> Vec<u8> {
        let mut bytes = vec![1, self.count as u8];
        bytes.extend(&self.authority.to_be_bytes()[2..]);
        bytes.extend(self.parts().iter().flat_map(|part| part.to_le_bytes()));
        bytes
    }

    /// Whether it is a group to which any user may belong.
    pub(super) fn is_public(self) -> bool {
        // Everyone; kinds of logons and of accounts, such as authenticated ones; users and guests, also of a domain, and its computers.
        matches!(
            (self.authority, self.parts()),
            (1 | 2, _) | (5, [1..=4 | 6 | 7 | 11 | 13..=15 | 113] | [32, 545 | 546 | 555] | [80, 0] | [21, .., 513..=515])
        )
    }

    /// Whether it can log on, or is a group of such accounts. Others stand for the creator of a file, or for a sandbox.
    pub(super) fn is_account(self) -> bool {
        self.authority == 5
    }

    fn parts(&self) -> &[u32] {
        &self.parts[..self.count]
    }
}

impl fmt::Display for Sid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "S-1-{}", self.authority)?;
        self.parts()
            .iter()
            .try_for_each(|part| write!(f, "-{part}"))
    }
}

impl FromStr for Sid {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let numbers = text.strip_prefix("S-1-").unwrap_or_default().split('-');
        match numbers
            .map(str::parse)
            .collect::<Result<Vec<u32>, _>>()
            .as_deref()
        {
            Ok([authority, parts @ ..]) if (1..=MAX_PARTS).contains(&parts.len()) => {
                Ok(Self::new((*authority).into(), parts))
            }
            _ => Err("this is no security identifier"),
        }
    }
}

impl Serialize for Sid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Sid {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(D::Error::custom)
    }
}

const MAX_PARTS: usize = 15;
