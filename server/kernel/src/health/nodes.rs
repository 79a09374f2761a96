//! Findings about the quorum and single nodes.

use std::collections::BTreeSet;

use holdfast_model::finding::Severity::{Critical, Notice, Warning};
use holdfast_proto::v1;

use super::unit::{AUDIT_SETTINGS, LOG, RESTART, STOP};
use crate::context::findings::Finding;

pub(super) const NO_LEADER: &str = "no leader is known: writes and linearizable reads wait until a majority of the voters can reach each other";

/// What does not work now.
pub(super) fn problems(status: &v1::StatusResponse) -> Vec<Finding> {
    let (critical, at_risk): (Vec<_>, Vec<_>) = quorum(status)
        .into_iter()
        .partition(|finding| finding.severity == Critical);
    let mut findings = critical;
    if status.leader == 0 {
        findings.push(Finding::new(
            "no-leader",
            Critical,
            Finding::CLUSTER,
            NO_LEADER,
            LOG,
        ));
    }
    for (member, row) in rows(status) {
        findings.extend(reported(&member.name, row));
        findings.extend(split(&member.name, row));
        // A fork has a finding of its own.
        if row.report.iter().all(|it| it.forked_from.is_empty()) {
            findings.extend(lagging(member, row, &status.heard));
        }
    }
    findings.extend(super::replication::problems(status, &findings));
    findings.extend(recovered_elsewhere(status));
    findings.extend(not_joined(status));
    findings.extend(at_risk);
    findings
}

/// Nodes that answer but have not caught up. It is too early for a finding, and also for stopping the next node.
pub(super) fn starting(status: &v1::StatusResponse) -> Vec<String> {
    // The leader knows more members than this node, which therefore cannot judge the cluster.
    let is_listed = |id| rows(status).any(|(member, _)| member.id == id);
    let is_outdated = status.heard.iter().any(|peer| !is_listed(peer.member));
    voters(status)
        .filter(|(_, row)| row.report.iter().any(|report| report.lacks_quorum))
        .map(|(member, _)| format!("{} has not caught up with the leader yet", member.name))
        .chain(is_outdated.then(|| "a change of the members is not complete yet".to_owned()))
        .collect()
}

/// What works, but may not for long.
pub(super) fn risks(status: &v1::StatusResponse) -> Vec<Finding> {
    let reports =
        rows(status).filter_map(|(member, row)| Some((&member.name, row.report.as_ref()?)));
    let mut findings: Vec<_> = reports
        .flat_map(|(name, report)| disk(name, report))
        .collect();
    findings.extend(versions(status));
    findings.extend(keys(status));
    if voters(status).count() == 2 {
        findings.push(Finding::new(
            "two-voters",
            Notice,
            Finding::CLUSTER,
            "there are two voters, so writes stop if either fails; add a third node or a witness",
            "kvctl member token --role witness",
        ));
    }
    findings
}

pub(super) fn rows(
    status: &v1::StatusResponse,
) -> impl Iterator<Item = (&v1::Member, &v1::MemberStatus)> {
    let rows = status.members.iter();
    rows.filter_map(|row| Some((row.member.as_ref()?, row)))
}

fn voters(status: &v1::StatusResponse) -> impl Iterator<Item = (&v1::Member, &v1::MemberStatus)> {
    rows(status).filter(|(member, _)| member.role() != v1::Role::Learner)
}

fn quorum(status: &v1::StatusResponse) -> Option<Finding> {
    let down = voters(status).filter(|(_, row)| !row.reachable);
    let down: Vec<&str> = down.map(|(member, _)| member.name.as_str()).collect();
    let voters = voters(status).count();
    let up = voters - down.len();
    let (id, severity, description) = if down.is_empty() {
        return None;
    } else if up * 2 <= voters {
        (
            "no-quorum",
            Critical,
            format!("{up} of {voters} voters answer; most of them must run for writes to go on"),
        )
    } else if (up - 1) * 2 <= voters {
        (
            "quorum-at-risk",
            Warning,
            format!("{up} of {voters} voters answer; if one more fails, writes stop"),
        )
    } else {
        return None;
    };
    let mut solution = on(&down.join(", "), RESTART);
    if severity == Critical {
        solution.push_str("; if they are lost for good, `kvd recover` on a survivor");
    }
    Some(Finding::new(
        id,
        severity,
        Finding::CLUSTER,
        description,
        solution,
    ))
}

/// Embedded replicas that were meant to be one cluster, and are not.
fn split(name: &str, row: &v1::MemberStatus) -> Option<Finding> {
    let problem = &row.report.as_ref()?.list_problem;
    let description = format!("{name}: {problem}");
    let finding = Finding::new(
        "replicas-split",
        Critical,
        name,
        description,
        "kvctl member list",
    );
    (!problem.is_empty()).then_some(finding)
}

/// Listed addresses without a member. One node with such a list is enough.
fn not_joined(status: &v1::StatusResponse) -> Vec<Finding> {
    let reports = rows(status).filter_map(|(_, row)| row.report.as_ref());
    let addresses = BTreeSet::from_iter(reports.flat_map(|report| &report.not_joined));
    let finding = |address: &String| {
        Finding::new(
            "replica-missing",
            Warning,
            address,
            format!(
                "{address} is in the list of the replicas, but is no member, so the data has fewer copies than the list says"
            ),
            "start its replica with an empty folder, or take it off all lists",
        )
    };
    addresses.into_iter().map(finding).collect()
}

/// A removed member cannot stop the cluster, because its disk may be in the wrong hands.
fn recovered_elsewhere(status: &v1::StatusResponse) -> Option<Finding> {
    let reports = rows(status).filter_map(|(_, row)| row.report.as_ref());
    let mut names = reports.map(|report| &report.recovered_elsewhere);
    let name = names.find(|name| !name.is_empty())?;
    Some(Finding::new(
        "recovered-elsewhere",
        Critical,
        Finding::CLUSTER,
        format!(
            "the removed member {name} was recovered and also serves as this cluster, and its clients refuse this side; stop \
             this side, and to keep it instead of the other, recover one of its nodes"
        ),
        on("every node of this side", STOP),
    ))
}

/// Keys that are missing, or lie where a thief finds them.
fn keys(status: &v1::StatusResponse) -> Vec<Finding> {
    let reports = |row: &v1::MemberStatus, what: fn(&v1::NodeReport) -> bool| {
        row.report.as_ref().is_some_and(what)
    };
    let exposed = rows(status).filter(|(_, row)| reports(row, |it| it.exposes_context));
    let mut findings = Vec::from_iter(exposed.map(|(member, _)| {
        let name = &member.name;
        Finding::new(
            "operator-key-exposed",
            Warning,
            name,
            format!("{name}: its keys are protected, but an operator's key lies in its folder, and gives a thief of the disk every secret"),
            on(name, "scp -r /var/lib/holdfast/CONTEXT WORKSTATION: && shred -u /var/lib/holdfast/CONTEXT/*.key"),
        )
    }));
    let mut all = rows(status).peekable();
    if all.peek().is_some() && all.all(|(_, row)| reports(row, |it| it.lacks_authority)) {
        findings.push(Finding::new(
            "ca-key-missing",
            Warning,
            Finding::CLUSTER,
            "no node has the key of the cluster CA, so no node can join and no certificate is issued or renewed",
            "kvctl ca replace",
        ));
    }
    findings
}

/// The problems that a node reports, or that it does not respond.
fn reported(name: &str, row: &v1::MemberStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut add = |id, severity, problem: &str, solution: String| {
        if !problem.is_empty() {
            findings.push(Finding::new(
                id,
                severity,
                name,
                format!("{name}: {problem}"),
                solution,
            ));
        }
    };
    let report = row.report.clone().unwrap_or_default();
    if !row.reachable {
        // Such a node has a version only if it was refused for it.
        let solution = if row.version.is_empty() {
            RESTART
        } else {
            UPGRADE
        };
        add("node-down", Warning, &row.problem, on(name, solution));
    } else if row.problem != report.clock_problem {
        add("node-failed", Critical, &row.problem, on(name, LOG));
    }
    add(
        "clock-wrong",
        Warning,
        &report.clock_problem,
        on(name, "timedatectl set-ntp true"),
    );
    add("disk-full", Critical, &report.disk_problem, on(name, SPACE));
    add(
        "audit-failed",
        Critical,
        &report.audit_problem,
        on(name, SPACE),
    );
    for (id, problem, solution) in [
        (
            "audit-nearly-full",
            &report.audit_space_problem,
            AUDIT_SETTINGS,
        ),
        ("audit-not-copied", &report.audit_copy_problem, SPACE),
        (
            "audit-not-forwarded",
            &report.audit_syslog_problem,
            AUDIT_SETTINGS,
        ),
    ] {
        add(id, Warning, problem, on(name, solution));
    }
    add(
        "history-unavailable",
        Warning,
        &report.history_problem,
        on(name, LOG),
    );
    add(
        "backup-failed",
        Warning,
        &row.backup_problem,
        format!("kvctl backup create --node {name} && kvctl backup drill"),
    );
    if !row.keyring_problem.is_empty() {
        let problem = format!("it cannot open the keyring: {}", row.keyring_problem);
        add(
            "keyring-closed",
            Warning,
            &problem,
            "kvctl keyring status".to_owned(),
        );
    }
    findings
}

fn lagging(member: &v1::Member, row: &v1::MemberStatus, heard: &[v1::Heard]) -> Option<Finding> {
    let heard = heard.iter().find(|heard| heard.member == member.id);
    let seconds = heard.map_or(0, |heard| heard.stalled_ms / 1_000);
    let (name, lag, address) = (&member.name, row.lag, &member.address);
    let description = if !row.reachable {
        return None;
    } else if seconds >= MAX_STALL_SECONDS {
        format!(
            "{name} is {lag} entries behind the leader and has not caught up for {seconds} s; can the leader reach it at {address}?"
        )
    } else if lag > MAX_LAG {
        format!("{name} is {lag} entries behind the leader")
    } else {
        return None;
    };
    Some(Finding::new(
        "node-lagging",
        Warning,
        name,
        description,
        on(name, LOG),
    ))
}

fn disk(name: &str, report: &v1::NodeReport) -> Vec<Finding> {
    let mut findings = Vec::new();
    let (free, size) = (report.disk_free_bytes, report.disk_bytes);
    if free < (size / 10).min(ENOUGH_FREE_BYTES) {
        let description = format!(
            "{name}: only {} of {} MiB are free on its disk",
            free >> 20,
            size >> 20
        );
        findings.push(Finding::new(
            "disk-nearly-full",
            Warning,
            name,
            description,
            on(name, SPACE),
        ));
    }
    if report.sync_ms >= SLOW_SYNC_MS {
        let description = format!(
            "{name}: its disk needs {} ms for a write; move other load away or use a faster disk",
            report.sync_ms
        );
        findings.push(Finding::new(
            "disk-slow",
            Warning,
            name,
            description,
            on(name, "iostat -x 5 3"),
        ));
    }
    findings
}

fn versions(status: &v1::StatusResponse) -> Option<Finding> {
    let reachable = || rows(status).filter(|(_, row)| row.reachable);
    let builds: BTreeSet<_> = reachable().map(|(_, row)| &row.version).collect();
    if builds.len() < 2 {
        return None;
    }
    let each = reachable().map(|(member, row)| format!("{} {}", member.name, row.version));
    Some(Finding::new(
        "mixed-versions",
        Warning,
        Finding::CLUSTER,
        format!(
            "the nodes run different versions: {}",
            each.collect::<Vec<_>>().join(", ")
        ),
        on("each older node", UPGRADE),
    ))
}

/// A command with a comment that says where to run it.
pub(super) fn on(nodes: &str, command: &str) -> String {
    format!("{command} # on {nodes}")
}

const UPGRADE: &str = "apt install ./holdfast_*.deb";
const SPACE: &str = "df -h";
/// Report a member that has made no progress for this time, although it is behind.
const MAX_STALL_SECONDS: u64 = 10;
/// Report a lag above this number of entries.
const MAX_LAG: u64 = 10_000;
/// Log, two snapshots and a backup of the largest state fit into it.
const ENOUGH_FREE_BYTES: u64 = 5 << 30;
const SLOW_SYNC_MS: u64 = 100;
