use holdfast_model::finding::Severity;
use holdfast_proto::Timestamp;

use super::*;

const NOW_MS: u64 = 20_000 * DAY_MS;

/// A cluster without findings.
fn healthy(voters: u64) -> v1::StatusResponse {
    let row = |id| v1::MemberStatus {
        member: Some(v1::Member {
            id,
            name: format!("n{id}"),
            role: v1::Role::Voter.into(),
            ..v1::Member::default()
        }),
        reachable: true,
        report: Some(v1::NodeReport {
            disk_bytes: 1_000 << 30,
            disk_free_bytes: 6 << 30,
            ..v1::NodeReport::default()
        }),
        ..v1::MemberStatus::default()
    };
    v1::StatusResponse {
        leader: 1,
        keys: 1,
        members: (1..=voters).map(row).collect(),
        ..v1::StatusResponse::default()
    }
}

/// The findings after a change of the first `changed` nodes.
fn ids(voters: u64, changed: usize, change: fn(&mut v1::MemberStatus)) -> Vec<&'static str> {
    let mut status = healthy(voters);
    status.members.iter_mut().take(changed).for_each(change);
    let replication = replication::risks(&status, Timestamp::from_millis(NOW_MS));
    let all = [nodes::problems(&status), nodes::risks(&status), replication].concat();
    let mut ids: Vec<_> = all.iter().map(|finding| finding.id).collect();
    ids.dedup();
    ids
}

fn report(row: &mut v1::MemberStatus) -> &mut v1::NodeReport {
    row.report.as_mut().unwrap()
}

#[test]
fn quorum_is_reported_one_failure_before_its_loss() {
    fn down(row: &mut v1::MemberStatus) {
        (row.reachable, row.problem) = (false, "down".to_owned());
    }
    assert!(ids(1, 0, down).is_empty() && ids(5, 0, down).is_empty());
    assert_eq!(ids(2, 0, down), ["two-voters"]);
    assert_eq!(ids(5, 1, down), ["node-down"]);
    assert_eq!(ids(5, 2, down), ["node-down", "quorum-at-risk"]);
    assert_eq!(ids(5, 3, down), ["no-quorum", "node-down"]);
}

#[test]
fn a_node_that_does_not_know_all_members_reports_no_healthy_cluster() {
    let heard = vec![v1::Heard {
        member: 3,
        ..v1::Heard::default()
    }];
    for (known, problems) in [(2, 1), (3, 0)] {
        let status = v1::StatusResponse {
            heard: heard.clone(),
            ..healthy(known)
        };
        assert_eq!(nodes::starting(&status).len(), problems);
    }
}

#[test]
fn a_voter_that_has_not_caught_up_holds_up_scripts_before_it_is_a_finding() {
    let mut status = healthy(3);
    assert!(nodes::starting(&status).is_empty());
    report(&mut status.members[1]).lacks_quorum = true;
    assert!(nodes::problems(&status).is_empty());
    assert_eq!(
        nodes::starting(&status),
        ["n2 has not caught up with the leader yet"]
    );
}

#[test]
fn replicas_that_are_not_one_whole_cluster_are_a_problem() {
    let problems = |reporting: usize, change: fn(&mut v1::NodeReport)| {
        let mut status = healthy(3);
        let rows = status.members.iter_mut().take(reporting);
        rows.map(report).for_each(change);
        Vec::from_iter(nodes::problems(&status).iter().map(|finding| finding.id))
    };
    assert_eq!(
        problems(1, |it| it.list_problem.push('x')),
        ["replicas-split"]
    );
    for reporting in 1..=3 {
        let missing = problems(reporting, |it| it.not_joined.push("n4:7101".to_owned()));
        assert_eq!(missing, ["replica-missing"]);
        let recovered = problems(reporting, |it| it.recovered_elsewhere.push('x'));
        assert_eq!(recovered, ["recovered-elsewhere"]);
    }
}

#[test]
fn each_problem_of_a_node_has_its_own_id() {
    let one = |change| ids(3, 1, change);
    assert_eq!(one(|row| row.lag = 10_001), ["node-lagging"]);
    assert_eq!(one(|row| row.problem.push('x')), ["node-failed"]);
    assert_eq!(one(|row| row.keyring_problem.push('x')), ["keyring-closed"]);
    assert_eq!(one(|row| row.backup_problem.push('x')), ["backup-failed"]);
    assert_eq!(one(|row| row.version.push('2')), ["mixed-versions"]);
    assert_eq!(one(|row| report(row).sync_ms = 100), ["disk-slow"]);
    assert_eq!(
        one(|row| report(row).disk_free_bytes = 4 << 30),
        ["disk-nearly-full"]
    );
    assert_eq!(
        one(|row| report(row).audit_problem.push('x')),
        ["audit-failed"]
    );
    let clock = one(|row| {
        row.problem.push('x');
        report(row).clock_problem.push('x');
    });
    assert_eq!(clock, ["clock-wrong"]);
}

#[test]
fn failing_requests_are_critical_although_all_nodes_answer() {
    for (failing, id) in [
        (0..1, "not-committing"),
        (1..3, "not-committing"),
        (1..2, "node-not-serving"),
    ] {
        let mut status = healthy(3);
        for row in &mut status.members[failing] {
            report(row).request_problem.push('x');
        }
        let found = nodes::problems(&status);
        let found: Vec<_> = found.iter().map(|one| (one.id, one.severity)).collect();
        assert_eq!(found, [(id, Severity::Critical)]);
    }
}

#[test]
fn observations_of_a_replica_are_reported_from_their_thresholds() {
    let one = |change| ids(3, 1, change);
    assert!(one(|row| report(row).failovers = 4).is_empty());
    assert_eq!(one(|row| report(row).failovers = 5), ["elections-frequent"]);
    assert!(one(|row| report(row).pending_sync_ms = 4_999).is_empty());
    assert_eq!(
        one(|row| report(row).pending_sync_ms = 5_000),
        ["disk-stalled"]
    );
    assert_eq!(
        one(|row| report(row).reverted_at_ms = NOW_MS),
        ["node-reverted"]
    );
    assert!(one(|row| report(row).reverted_at_ms = NOW_MS - DAY_MS).is_empty());
    assert_eq!(
        one(|row| report(row).forked_from = vec![2]),
        ["history-forked"]
    );
    assert!(one(|row| report(row).forked_from = vec![9]).is_empty());
}

#[test]
fn recovery_shares_are_due_after_a_year() {
    let day = |day| Timestamp::from_millis(day * DAY_MS);
    assert!(cluster::recovery(None, day(1)).is_some());
    assert!(cluster::recovery(Some(day(21_001)), day(21_366)).is_none());
    assert!(cluster::recovery(Some(day(21_001)), day(21_367)).is_some());
    assert!(cluster::recovery(Some(day(1)), day(21_001)).is_none());
}

#[test]
fn many_findings_of_one_kind_do_not_displace_others() {
    let finding = |id, number: u32| {
        Finding::new(
            id,
            Severity::Warning,
            number.to_string(),
            "ü\n".repeat(1_000),
            "",
        )
    };
    let many = (0..1_000).map(|number| finding("client-silent", number));
    let kept = limited(many.chain([finding("node-down", 1)]).collect());
    assert_eq!(kept.len(), MAX_OF_ONE_KIND + 2);
    assert_eq!(kept[MAX_OF_ONE_KIND].subject, "others");
    assert_eq!(kept[MAX_OF_ONE_KIND + 1].id, "node-down");
    assert!(
        kept[0].description.len() <= MAX_DESCRIPTION_BYTES && !kept[0].description.contains('\n')
    );
}

#[test]
fn every_finding_is_documented() {
    let page = include_str!("../../../../docs/reference/findings.md");
    for id in holdfast_model::finding::IDS {
        assert!(page.contains(&format!("| `{id}` |")), "{id}");
    }
}
