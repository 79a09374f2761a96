//! The answer of a witness to clients.

use std::fmt::Write as _;

use holdfast_core::Role;
use tonic::Status;

use crate::{context::NodeContext, status::Reason};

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
