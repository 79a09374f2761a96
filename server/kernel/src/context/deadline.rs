//! Deadlines of requests: `grpc-timeout`, minus the time that the response needs.

use std::time::{Duration, Instant};

use tonic::{Status, metadata::MetadataMap};

use holdfast_proto::deadline::timeout;

use crate::status::Reason;

/// Returns the deadline of a short call. It is slightly earlier than the caller's, so that the caller
/// receives an error that says whether anything was written.
pub fn of(metadata: &MetadataMap) -> Instant {
    let timeout = timeout(metadata).unwrap_or(DEFAULT).min(MAX);
    Instant::now() + timeout - (timeout / 10).min(RESPONSE_TIME)
}

/// Like [`of`], for calls that wait for an event. `None` if the caller set no limit.
pub fn of_wait(metadata: &MetadataMap) -> Option<Instant> {
    let timeout = timeout(metadata)?;
    Instant::now().checked_add(timeout - (timeout / 10).min(RESPONSE_TIME))
}

/// Returns when `deadline` passes, or never if there is none.
pub async fn passed(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
        None => std::future::pending().await,
    }
}

/// The deadline passed while waiting.
pub fn too_late() -> Status {
    Reason::Deadline.status("the deadline passed while waiting; retry with a longer timeout")
}

/// Waits before another attempt, or returns `status` if the deadline is too close.
pub async fn pause(deadline: Instant, status: Status) -> Result<(), Status> {
    if Instant::now() + RETRY_INTERVAL >= deadline {
        return Err(status);
    }
    tokio::time::sleep(RETRY_INTERVAL).await;
    Ok(())
}

const RETRY_INTERVAL: Duration = Duration::from_millis(25);
/// The timeout of callers that set none.
const DEFAULT: Duration = Duration::from_secs(10);
/// The maximum for short calls.
const MAX: Duration = Duration::from_secs(120);
/// Reserved for sending the response.
const RESPONSE_TIME: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata(timeout: &str) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        metadata.insert("grpc-timeout", timeout.parse().unwrap());
        metadata
    }

    #[test]
    fn timeouts_are_read_in_every_unit() {
        for (text, expected) in [
            ("1H", Some(Duration::from_secs(3600))),
            ("2M", Some(Duration::from_secs(120))),
            ("3S", Some(Duration::from_secs(3))),
            ("250m", Some(Duration::from_millis(250))),
            ("9u", Some(Duration::from_micros(9))),
            ("9n", Some(Duration::from_nanos(9))),
            ("9x", None),
            ("S", None),
            ("123456789S", None),
        ] {
            assert_eq!(timeout(&metadata(text)), expected, "{text}");
        }
        assert_eq!(timeout(&MetadataMap::new()), None);
    }

    #[test]
    fn the_deadline_leaves_time_for_the_response() {
        let deadline = of(&metadata("1S"));
        assert!(deadline < Instant::now() + Duration::from_millis(951));
        assert!(of_wait(&MetadataMap::new()).is_none());
    }
}
