//! The finding about jumps of cluster time.

use holdfast_core::State;
use holdfast_model::finding::Severity::{Notice, Warning};
use holdfast_proto::limits::CLOCK_APART_MS;

use super::nodes::on;
use crate::{
    context::{clocks::rough, findings::Finding},
    dir::generation::utc,
};

/// `now_ms` is the time of the nodes' clocks.
pub(super) fn finding(state: &State, now_ms: u64) -> Option<Finding> {
    let ahead_ms = state.clock().as_millis().saturating_sub(now_ms);
    let (severity, description) = if ahead_ms > CLOCK_APART_MS {
        let description = format!(
            "cluster time is {} ahead of the nodes' clocks; if those are right and all nodes are updated, the leader \
             corrects it within a minute",
            rough(ahead_ms)
        );
        (Warning, description)
    } else {
        let jumps = state.unsettled_jumps();
        let jump = jumps.last()?;
        let (from, to) = (jump.from.as_millis(), jump.to.as_millis());
        let (severity, cause) = if jumps.iter().any(|jump| jump.is_correction()) {
            (Warning, "the clocks of most nodes were or are wrong")
        } else {
            (Notice, "the cluster was down, or the clocks are wrong")
        };
        let description = format!(
            "cluster time jumped {} {}, from {} to {}: {cause}",
            rough(from.abs_diff(to)),
            if jump.is_correction() {
                "back"
            } else {
                "ahead"
            },
            utc(from),
            utc(to),
        );
        (severity, description)
    };
    let solution = on("each node", "timedatectl");
    Some(Finding::new(
        "time-jumped",
        severity,
        Finding::CLUSTER,
        description,
        solution,
    ))
}
