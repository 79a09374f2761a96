//! Lease ids.

use std::{fmt, num::NonZeroU64};

/// The id of a lease, displayed as 16 hex digits. In the wire format, 0 means no lease.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(NonZeroU64);

impl LeaseId {
    /// Creates a lease id from its number. Returns `None` for 0.
    pub fn new(number: u64) -> Option<Self> {
        NonZeroU64::new(number).map(Self)
    }

    /// The id as a number, which is never 0.
    pub fn get(self) -> u64 {
        self.0.get()
    }

    /// Whether a key of this lease belongs to a lock or an election, which is the case if its last
    /// part is the lease id. etcd's clients omit the leading zeros of the id.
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
