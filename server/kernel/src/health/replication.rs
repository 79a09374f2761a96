//! Findings from what the replicas observe: failing requests, hanging disks, slow links, elections and lost entries.

use std::collections::BTreeMap;

use holdfast_model::finding::Severity::{Critical, Notice, Warning};
use holdfast_proto::{Timestamp, v1};

use super::{
    DAY_MS,
    nodes::{on, rows},
    unit::{ELECTIONS, KERNEL_LOG, LOG},
};
use crate::context::findings::Finding;

/// A write to the log that lasts this long is reported, and makes its node unready.
pub const STALLED_SYNC_MS: u64 = 5_000;

/// What does not work now. `known` are the other problems, which may explain failing requests.
pub(super) fn problems(status: &v1::StatusResponse, known: &[Finding]) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !known.iter().any(|finding| finding.id == "no-quorum") {
        findings.extend(not_committing(status));
    }
    for (member, report) in reports(status) {
        let name = &member.name;
        findings.extend(stalled_disk(name, report));
        findings.extend(forked(status, name, report));
        findings.extend(report.lacks_entries.then(|| reverted(name)));
        let explains = |finding: &Finding| {
            finding.severity == Critical && [Finding::CLUSTER, name].contains(&&*finding.subject)
        };
        if !report.request_problem.is_empty() && !known.iter().chain(&findings).any(explains) {
            // A learner may be receiving its first data, and a witness serves no clients.
            let severity = if member.role() == v1::Role::Voter {
                Critical
            } else {
                Warning
            };
            let description = format!(
                "{name}: {} on this node; it is catching up, or cannot reach the leader",
                report.request_problem
            );
            findings.push(Finding::new(
                "node-not-serving",
                severity,
                name,
                description,
                on(name, LOG),
            ));
        }
    }
    findings
}

/// What works, but not well, or did not a while ago.
pub(super) fn risks(status: &v1::StatusResponse, now: Timestamp) -> Vec<Finding> {
    let mut findings = slow_links(status);
    let failovers = reports(status).map(|(_, report)| report.failovers).max();
    if let Some(count @ MANY_FAILOVERS..) = failovers {
        findings.push(Finding::new(
            "elections-frequent",
            Warning,
            Finding::CLUSTER,
            format!("the leader failed {count} times within ten minutes; the logs say why"),
            on("each node", ELECTIONS),
        ));
    }
    for (member, report) in reports(status).filter(|(_, report)| !report.lacks_entries) {
        let name = &member.name;
        let at_ms = report.reverted_at_ms;
        if at_ms != 0 && now.as_millis().abs_diff(at_ms) < DAY_MS {
            let description = format!("{name} {REVERTED}, and has received them again");
            findings.push(Finding::new(
                "node-reverted",
                Notice,
                name,
                description,
                on(name, LOG),
            ));
        }
    }
    findings
}

fn reports(status: &v1::StatusResponse) -> impl Iterator<Item = (&v1::Member, &v1::NodeReport)> {
    rows(status).filter_map(|(member, row)| Some((member, row.report.as_ref()?)))
}

fn name_of(status: &v1::StatusResponse, id: u64) -> Option<&str> {
    let mut reachable = rows(status).filter(|(_, row)| row.reachable);
    let (member, _) = reachable.find(|(member, _)| member.id == id)?;
    Some(&member.name)
}

/// Requests fail on the leader or on most voters.
fn not_committing(status: &v1::StatusResponse) -> Option<Finding> {
    let votes = |member: &v1::Member| member.role() != v1::Role::Learner;
    let voters = rows(status).filter(|(member, _)| votes(member)).count();
    let failing: Vec<_> = reports(status)
        .filter(|(member, report)| votes(member) && !report.request_problem.is_empty())
        .collect();
    let leader = failing
        .iter()
        .find(|(member, _)| member.id == status.leader);
    let (member, report) = leader.or(failing.first().filter(|_| failing.len() * 2 > voters))?;
    let description = format!(
        "{}, although most voters answer; check their disks and the links between them",
        report.request_problem
    );
    Some(Finding::new(
        "not-committing",
        Critical,
        Finding::CLUSTER,
        description,
        on(&member.name, LOG),
    ))
}

fn stalled_disk(name: &str, report: &v1::NodeReport) -> Option<Finding> {
    let seconds =
        (report.pending_sync_ms >= STALLED_SYNC_MS).then_some(report.pending_sync_ms / 1_000)?;
    let description = format!("{name}: a write to its disk has not returned for {seconds} s");
    Some(Finding::new(
        "disk-stalled",
        Critical,
        name,
        description,
        on(name, KERNEL_LOG),
    ))
}

fn reverted(name: &str) -> Finding {
    let description = format!(
        "{name} {REVERTED}; it votes only for a node that has them, and then receives them again. If no node has \
         them any more, stop all nodes, delete data/reverted in their folders, and start them"
    );
    Finding::new("node-reverted", Warning, name, description, on(name, LOG))
}

fn forked(status: &v1::StatusResponse, name: &str, report: &v1::NodeReport) -> Option<Finding> {
    let others = report
        .forked_from
        .iter()
        .filter_map(|id| name_of(status, *id));
    let others = others.collect::<Vec<_>>().join(", ");
    let description = format!(
        "{name} has committed other writes than {others}, probably because one side returned to snapshots of its \
         machines; back up both sides, and replace the nodes of one"
    );
    let solution = format!("kvctl backup create --node {name}");
    (!others.is_empty())
        .then(|| Finding::new("history-forked", Critical, name, description, solution))
}

fn slow_links(status: &v1::StatusResponse) -> Vec<Finding> {
    let mut links = BTreeMap::new();
    for (member, report) in reports(status) {
        for trip in report
            .round_trips
            .iter()
            .filter(|trip| trip.time_ms >= SLOW_LINK_MS)
        {
            if let Some(other) = name_of(status, trip.member) {
                let name = member.name.as_str();
                links.insert((name.min(other), name.max(other)), trip.time_ms);
            }
        }
    }
    let findings = links.into_iter().map(|((one, other), time_ms)| {
        let (severity, effect) = if time_ms > TOO_SLOW_LINK_MS {
            (Warning, "at most 250 ms are supported")
        } else {
            (Notice, "requests that need this link are that much slower")
        };
        Finding::new(
            "link-slow",
            severity,
            format!("{one}/{other}"),
            format!("a round trip between {one} and {other} takes {time_ms} ms; {effect}"),
            on(one, "ss --tcp --info --processes"),
        )
    });
    findings.collect()
}

const REVERTED: &str =
    "has lost acknowledged writes, probably by returning to a snapshot of its machine";
const MANY_FAILOVERS: u64 = 5;
const SLOW_LINK_MS: u64 = 100;
const TOO_SLOW_LINK_MS: u64 = 300;
