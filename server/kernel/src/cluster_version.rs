//! Raises the [cluster version](holdfast_core::State::cluster_version), the only gate for what older nodes cannot handle.

use std::time::Instant;

use holdfast_core::State;
use holdfast_proto::{log::v1 as log, v1};
use tonic::Status;

use crate::{admission::Body, context::NodeContext, health, status::Reason};

pub use holdfast_model::cluster_version::{
    ADMISSIONS, APPROVED_ROLLOUTS, CERTIFICATE_OPTIONS, ETCD_COMPACTIONS, GUARDS, MACHINES,
    NODE_ROOTS, PLANNED_ROTATIONS, STANDBYS,
};

/// Refuses `what` unless the cluster has this version, or can be raised to it now.
pub async fn require(
    context: &NodeContext,
    version: u32,
    what: &str,
    deadline: Instant,
) -> Result<(), Status> {
    if context.read(State::cluster_version) >= version {
        return Ok(());
    }
    context.barrier(deadline).await?;
    if context.read(State::cluster_version) >= version {
        return Ok(());
    }
    let rows = health::status::gather(context).await.members;
    rows.iter()
        .try_for_each(|row| check_member(row, version, what))?;
    // Nodes of version 1 cannot store a version.
    if version == PLANNED_ROTATIONS {
        return Ok(());
    }
    let members = rows.iter().filter_map(|row| Some(row.member.as_ref()?.id));
    let body = Body::ClusterVersion(log::ClusterVersion {
        version,
        members: members.collect(),
    });
    context.propose_own(body, deadline).await?;
    tracing::info!(version, "the cluster version was raised");
    context.barrier(deadline).await
}

fn check_member(row: &v1::MemberStatus, version: u32, what: &str) -> Result<(), Status> {
    let name = row
        .member
        .as_ref()
        .map_or("a member", |member| &member.name);
    let why = match row.reachable {
        false => {
            format!("{name} does not respond, so its version is unknown; start or remove it first")
        }
        true if row.commands_version < version => {
            format!("{name} runs an older version; update every node first")
        }
        true => return Ok(()),
    };
    Err(Reason::NotPossible.status(format!("{what} needs cluster version {version}, and {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_has_to_respond_and_to_support_the_version() {
        let check = |reachable, commands_version| {
            let row = v1::MemberStatus {
                reachable,
                commands_version,
                ..v1::MemberStatus::default()
            };
            check_member(&row, 2, "this").map_err(|status| status.message().to_owned())
        };
        check(true, 2).unwrap();
        assert!(
            check(true, 1)
                .unwrap_err()
                .contains("update every node first")
        );
        assert!(check(false, 2).unwrap_err().contains("does not respond"));
    }
}
