//! Which methods a witness supports: status, health and peer requests.

use std::fmt::Write as _;

use holdfast_core::Role;
use tonic::Status;

use crate::{context::NodeContext, status::Reason};

/// Returns whether a witness refuses the method at `path`.
pub(crate) fn is_closed(path: &str) -> bool {
    let is_public = !path.starts_with("/grpc.") && !path.starts_with("/holdfast.peer.");
    is_public && path != STATUS && path != HEALTH
}

/// Returns the error of a witness, with the addresses of other nodes.
pub(crate) fn refusal(context: &NodeContext) -> Status {
    let mut message = "this node is a witness: it votes and serves no clients".to_owned();
    context.read(|state| {
        let serving = state
            .members()
            .filter(|member| !member.removed && member.role != Role::Witness);
        for (place, member) in serving.enumerate() {
            let start = if place == 0 { "; ask " } else { " or " };
            // Writing to a string cannot fail.
            let _ = write!(message, "{start}{} ({})", member.name, member.address);
        }
    });
    Reason::Witness.status(message)
}

const HEALTH: &str = "/holdfast.v1.Monitoring/Health";
const STATUS: &str = "/holdfast.v1.Cluster/Status";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_witness_supports_only_status_health_and_peers() {
        for open in [
            STATUS,
            HEALTH,
            "/grpc.health.v1.Health/Check",
            "/holdfast.peer.v1.Node/Clock",
            "/holdfast.peer.v1.Raft/Append",
        ] {
            assert!(!is_closed(open), "{open}");
        }
        for closed in [
            "/holdfast.v1.Kv/Range",
            "/holdfast.v1.Cluster/Join",
            "/holdfast.v1.Cluster/MemberList",
            "/holdfast.v1.Secrets/Reveal",
            "/anything.else/At",
        ] {
            assert!(is_closed(closed), "{closed}");
        }
    }
}
