//! What the planner knows of files: digests and revisions.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// The hash of all files of a set.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest(#[serde(with = "hex")] pub [u8; 32]);

/// The files of a set in one state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Files {
    /// Equal digests mean equal files.
    pub digest: Digest,
    /// All revisions from this one to `revision` give these files.
    pub since: u64,
    /// The newest revision that is known to give them.
    pub revision: u64,
    /// The digest of their templates.
    pub templates: Option<u64>,
    /// The revision of the newest secret in them. The keys of certificates and the files of apps do not count.
    pub secret: Option<u64>,
    /// Whether they have values of a rollout, which other nodes do not get from the same revision.
    pub is_staged: bool,
    /// Whether they have trusted CAs, revocations or decryption keys. Those never go back.
    pub is_irreversible: bool,
}

impl Files {
    pub(crate) fn are_of(&self, revision: u64) -> bool {
        !self.is_staged && (self.since..=self.revision).contains(&revision)
    }

    /// Learns that a later revision gives the same files. `before` are the files of the revisions between.
    pub(crate) fn extend(&mut self, later: &Self, before: Option<Digest>) {
        if self.digest != later.digest || later.revision < self.revision {
            return;
        }
        let is_unbroken = before == Some(self.digest) && !self.is_staged;
        let since = if is_unbroken { self.since } else { later.since };
        *self = Self { since, ..*later };
    }
}

impl FromStr for Digest {
    type Err = hex::FromHexError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        hex::FromHex::from_hex(text).map(Self)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0[..4]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_revisions_grows_unless_other_files_came_between() {
        let at = |revision| Files {
            since: revision,
            revision,
            ..Files::default()
        };
        for (between, is_unbroken) in [(Digest::default(), true), (Digest([1; 32]), false)] {
            let mut files = at(10);
            files.extend(&at(12), Some(between));
            assert_eq!([11, 12].map(|it| files.are_of(it)), [is_unbroken, true]);
        }
    }
}
