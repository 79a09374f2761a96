//! Findings about members whose process keeps failing, exists twice, or does not match its settings. One node that has seen it is enough.

use holdfast_model::finding::Severity::{Critical, Warning};
use holdfast_proto::v1;

use super::{
    nodes::{on, rows},
    unit::{DISABLE, LOG},
};
use crate::context::findings::Finding;

pub(super) fn findings(status: &v1::StatusResponse) -> Vec<Finding> {
    let reports = || status.members.iter().filter_map(|row| row.report.as_ref());
    let mut findings = Vec::new();
    for (member, row) in rows(status) {
        if let Some(report) = &row.report {
            findings.extend(ignored(&member.name, report));
            findings.extend(unprotected(&member.name, report));
            findings.extend(other_secret(&member.name, report));
            if report.has_other_recovery_key {
                findings.push(other_recovery_secret(&member.name));
            }
        }
        if reports().any(|report| report.unlisted.contains(&member.id)) {
            findings.push(unlisted(member));
        }
        if reports().any(|report| report.flapping.contains(&member.id)) {
            findings.push(flapping(&member.name));
        }
        let mut clones = reports().flat_map(|report| &report.clones);
        findings.extend(clones.find(|clone| clone.name == member.name).map(cloned));
    }
    findings
}

fn ignored(name: &str, report: &v1::NodeReport) -> Option<Finding> {
    let description = format!("{name}: {}", report.ignored_arguments.join(". Also, "));
    let solution = on(name, "correct the arguments of its start");
    let finding = Finding::new("argument-ignored", Warning, name, description, solution);
    (!report.ignored_arguments.is_empty()).then_some(finding)
}

/// Critical, because otherwise the operator learns of it at the restore.
fn other_recovery_secret(name: &str) -> Finding {
    Finding::new(
        "recovery-secret-differs",
        Critical,
        name,
        format!(
            "{name}: its recovery secret does not open the new backups, because the cluster has another recovery key; start it \
             with the secret of that key, or without one if that key has shares. If that secret is lost or has leaked, replace \
             the recovery key"
        ),
        "kvctl keyring init-recovery --replace --secret-file FILE # to replace the key (a program calls \
         `Embedded::replace_recovery_key`)",
    )
}

fn unprotected(name: &str, report: &v1::NodeReport) -> Option<Finding> {
    let description = format!("{name}: {}", report.unprotected);
    let solution = on(name, "start it with both secrets and a writable folder");
    let finding = Finding::new("folder-unprotected", Warning, name, description, solution);
    (!report.unprotected.is_empty()).then_some(finding)
}

fn other_secret(name: &str, report: &v1::NodeReport) -> Option<Finding> {
    let description = format!(
        "{name} has another cluster secret than the replicas at {}, so a new or moved replica may not find its cluster",
        report.other_secret.join(", ")
    );
    let solution = "start all replicas with the same cluster secret";
    let finding = Finding::new("secret-differs", Warning, name, description, solution);
    (!report.other_secret.is_empty()).then_some(finding)
}

fn unlisted(v1::Member { name, address, .. }: &v1::Member) -> Finding {
    Finding::new(
        "member-unlisted",
        Warning,
        name,
        format!(
            "{name} ({address}) is not in the list of the replicas, but still counts as a voter; give all replicas the same \
             list, and if {name} is gone for good, remove it"
        ),
        format!(
            "kvctl member remove {name} # if it is gone for good (a program calls `client.cluster().remove`)"
        ),
    )
}

fn flapping(name: &str) -> Finding {
    Finding::new(
        "node-flapping",
        Warning,
        name,
        format!(
            "{name}: it keeps going down and up; look for crashes, pauses and a faulty network"
        ),
        on(name, LOG),
    )
}

fn cloned(v1::RefusedClone { name, location }: &v1::RefusedClone) -> Finding {
    Finding::new(
        "node-cloned",
        Warning,
        name,
        format!(
            "{name}: a second instance ({location}) was refused; stop it and delete its folder, which has the keys of {name}"
        ),
        on("the second instance", DISABLE),
    )
}
