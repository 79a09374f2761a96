//! The settings of consensus.

use openraft::{Config, SnapshotPolicy};

use crate::{errors::StartError, options::Timing};

pub(crate) fn config(timing: &Timing) -> Result<Config, StartError> {
    if timing.election_min_ms <= timing.heartbeat_ms
        || timing.election_max_ms <= timing.election_min_ms
    {
        let why = "heartbeat_ms, election_min_ms and election_max_ms must rise in this order";
        return Err(StartError::Timing(why.to_owned()));
    }
    let timing = timing.deadlines();
    let config = Config {
        cluster_name: "holdfast".to_owned(),
        heartbeat_interval: timing.heartbeat_ms,
        election_timeout_min: timing.election_min_ms,
        election_timeout_max: timing.election_max_ms,
        max_payload_entries: MAX_MESSAGE_ENTRIES,
        // The snapshot task decides when, and purges the log itself.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        broadcast_submitted_on_append: Some(true),
        // `Elections` starts them, after pre-votes of its own.
        enable_elect: false,
        // This would also hold back entries. `Network` pauses only the heartbeats of a leader without a quorum.
        quorum_loss_probe_interval: None,
        // A restarted leader has to be elected again.
        enable_leader_restore: Some(false),
        // A follower receives lost entries again. `LogLossDetector` restricts its votes until then.
        allow_log_reversion: Some(true),
        backoff: Some("50ms 100ms 200ms ...500ms".to_owned()),
        ..Config::default()
    };
    config
        .validate()
        .map_err(|error| StartError::Timing(error.to_string()))
}

/// Most entries in a replication message.
const MAX_MESSAGE_ENTRIES: u64 = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_timing_is_valid() {
        let config = config(&Timing::default()).unwrap();
        assert!(!config.enable_elect);
        assert_eq!(config.snapshot_policy, SnapshotPolicy::Never);
    }

    #[test]
    fn invalid_timing_is_refused() {
        let timing = Timing {
            heartbeat_ms: 500,
            ..Timing::default()
        };
        assert!(matches!(config(&timing), Err(StartError::Timing(_))));
    }
}
