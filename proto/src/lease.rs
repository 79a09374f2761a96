//! Lease ids.

use std::{fmt, num::NonZeroU64};

/// Identifies a lease. 0 means none in the wire format. Displayed as 16 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(NonZeroU64);

impl LeaseId {
    /// Converts from the wire format. 0: `None`.
    pub fn new(number: u64) -> Option<Self> {
        NonZeroU64::new(number).map(Self)
    }

    /// The id as a number, which is never 0.
    pub fn get(self) -> u64 {
        self.0.get()
    }

    /// Whether a key of this lease is that of a lock or an election: its last part is the id. etcd's clients omit the
    /// leading zeros.
    pub fn is_lock_key(self, key: &[u8]) -> bool {
        let last = key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        last == self.to_string().as_bytes() || last == format!("{:x}", self.0).as_bytes()
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_ids_are_displayed_as_16_hex_digits() {
        assert_eq!(LeaseId::new(255).unwrap().to_string(), "00000000000000ff");
        assert_eq!(LeaseId::new(0), None);
    }
}
