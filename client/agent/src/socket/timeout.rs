//! The time limit of a forwarded call, from the caller's `grpc-timeout`.

use std::time::Duration;

use holdfast_proto::deadline;
use tonic::metadata::MetadataMap;

/// Leaves time for the response to reach the caller, because an error that states the outcome of a write is more
/// useful than a closed connection.
pub(super) fn of(metadata: &MetadataMap, default_timeout: Duration) -> Duration {
    let timeout = deadline::timeout(metadata)
        .unwrap_or(default_timeout)
        .min(MAX_TIMEOUT);
    timeout - (timeout / 4).min(RESPONSE_TIME)
}

/// The limit of the SDK: after this time, the store may forget the session that prevents duplicate writes.
const MAX_TIMEOUT: Duration = Duration::from_secs(300);
const RESPONSE_TIME: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_leaves_time_for_the_response() {
        for (text, expected_ms) in [("1S", 800), ("100m", 75), ("9H", 299_800), ("x", 800)] {
            let mut metadata = MetadataMap::new();
            metadata.insert("grpc-timeout", text.parse().unwrap());
            let timeout = of(&metadata, Duration::from_secs(1));
            assert_eq!(timeout, Duration::from_millis(expected_ms), "{text}");
        }
    }
}
