//! How long the owner of a lease may rely on it.

use std::time::Duration;

/// The time after a renewal, by the owner's clock, before which the leader cannot end a lease of `ttl`.
///
/// chrony corrects a clock by changing its speed by up to one twelfth, which also affects monotonic time. So the owner may
/// count 11 seconds while the leader counts 13.
pub fn certain_time(ttl: Duration) -> Duration {
    ttl / 13 * 11
}
