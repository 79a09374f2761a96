//! Findings about members whose process keeps failing, or exists twice. One node that has seen it is enough.

use holdfast_model::finding::Severity::Warning;
use holdfast_proto::v1;

use super::nodes::{LOG, on};
use crate::context::findings::Finding;

pub(super) fn findings(status: &v1::StatusResponse) -> Vec<Finding> {
    let reports = || status.members.iter().filter_map(|row| row.report.as_ref());
    let mut findings = Vec::new();
    for member in status.members.iter().filter_map(|row| row.member.as_ref()) {
        if reports().any(|report| report.flapping.contains(&member.id)) {
            findings.push(flapping(&member.name));
        }
        let mut clones = reports().flat_map(|report| &report.clones);
        findings.extend(clones.find(|clone| clone.name == member.name).map(cloned));
    }
    findings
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
        on("the second instance", "systemctl disable --now holdfast"),
    )
}
