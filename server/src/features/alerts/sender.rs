//! Chooses the node that sends alerts. Nodes that see the same status choose the same one.

use holdfast_kernel::context::findings::Finding;
use holdfast_model::finding::Severity;
use holdfast_proto::{NodeId, v1};

/// The leader, unless another reachable node is in a better condition.
pub(super) fn choose(status: &v1::StatusResponse, findings: &[Finding]) -> Option<NodeId> {
    let ranks = status.members.iter().filter_map(|row| {
        let (member, report) = (row.member.as_ref()?, row.report.as_ref()?);
        let own = || findings.iter().filter(|one| one.subject == member.name);
        let drawbacks = [
            own().any(|finding| finding.id == "node-failed"),
            report.lacks_quorum,
            // It cannot read credentials.
            member.role() == v1::Role::Witness,
            own().any(|finding| finding.severity == Severity::Critical),
            // Without a quorum, nodes disagree about the leader.
            !row.leader || report.lacks_quorum,
        ];
        Some((drawbacks, member.id))
    });
    ranks.min().map(|(_, id)| NodeId(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Among three nodes, of which n2 leads.
    fn chosen(finding: Option<(&'static str, &str)>, change: fn(u64, &mut v1::NodeReport)) -> u64 {
        let row = |id| {
            let mut row = v1::MemberStatus {
                leader: id == 2,
                ..v1::MemberStatus::default()
            };
            let (member, report) = (
                row.member.get_or_insert_default(),
                row.report.get_or_insert_default(),
            );
            (member.id, member.name) = (id, format!("n{id}"));
            change(id, report);
            row
        };
        let status = v1::StatusResponse {
            members: (1..=3).map(row).collect(),
            ..v1::StatusResponse::default()
        };
        let finding =
            finding.map(|(id, subject)| Finding::new(id, Severity::Critical, subject, "", ""));
        choose(&status, finding.as_slice()).unwrap().0
    }

    #[test]
    fn the_leader_sends_unless_another_node_is_in_a_better_condition() {
        let outage = Some(("no-leader", Finding::CLUSTER));
        assert_eq!(chosen(None, |_, _| {}), 2);
        assert_eq!(chosen(Some(("disk-full", "n2")), |_, _| {}), 1);
        assert_eq!(chosen(outage, |_, report| report.lacks_quorum = true), 1);
        assert_eq!(chosen(outage, |id, report| report.lacks_quorum = id < 3), 3);
    }
}
