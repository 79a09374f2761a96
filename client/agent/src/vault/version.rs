//! The numbers that clients see for revisions.
//!
//! Clients in C# and Java hold a version in 32 bits with a sign, and a recovery raises revisions far beyond that.

/// The revision itself while it fits; after that, the numbers begin again at 1. Only 0 becomes 0.
pub(super) fn of(revision: u64) -> u64 {
    revision.checked_sub(1).map_or(0, |before| before % MAX + 1)
}

/// The last revision up to `newest` that has this version.
pub(super) fn last_revision(version: u64, newest: u64) -> Option<u64> {
    Some(newest - newest.checked_sub(version)? % MAX)
}

/// The command line of Vault sends numbers as text.
pub(super) fn parse(json: &serde_json::Value) -> Option<u64> {
    json.as_u64().or_else(|| json.as_str()?.parse().ok())
}

const MAX: u64 = i32::MAX as u64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_fit_into_31_bits_and_lead_back_to_their_revisions() {
        assert_eq!([0, 1, MAX, MAX + 1].map(of), [0, 1, MAX, 1]);
        for revision in [1, MAX, MAX + 1, 179_834_853_187_203] {
            for later in [0, 1, MAX - 1] {
                assert_eq!(
                    last_revision(of(revision), revision + later),
                    Some(revision)
                );
            }
        }
        assert_eq!(last_revision(8, 7), None);
    }
}
