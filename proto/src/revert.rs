//! What clients and servers share to notice that all nodes have returned to an older state.

/// The key whose write accepts the older state. Its value is the operator's time, in ms since 1970.
pub const ACCEPTED_KEY: &str = "holdfast/revert-accepted";

/// Identifies a version for [`crate::v1::WatchSeen::digest`]: FNV-1a. After a revert the same revision may write the same
/// key, but at another time.
pub fn version_digest(key: &[u8], modified: u64, at_ms: u64) -> u64 {
    let (modified, at_ms) = (modified.to_le_bytes(), at_ms.to_le_bytes());
    let bytes = key.iter().chain(&modified).chain(&at_ms);
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    /// Another function would make every older client report a revert.
    #[test]
    fn the_digest_is_part_of_the_protocol() {
        assert_eq!(super::version_digest(b"a", 2, 3), 6416763724314514925);
    }
}
