//! Audit logs whose last verification has failed, on whichever node it ran.

use std::collections::BTreeMap;

use holdfast_model::finding::Severity;
use holdfast_proto::NodeId;

use super::{DAY_MS, Survey};
use crate::{audit::exchange, context::findings::Finding};

pub(super) fn findings(survey: &Survey<'_>) -> Vec<Finding> {
    let reports = survey.status.members.iter().flat_map(|row| &row.report);
    let mut verdicts = Vec::from_iter(reports.flat_map(|report| &report.audit_verdicts));
    verdicts.sort_by_key(|verdict| verdict.at_ms);
    let newest = BTreeMap::from_iter(verdicts.into_iter().map(|it| (NodeId(it.member), it)));
    let failed = newest.into_iter().filter(|(member, verdict)| {
        verdict.damages > 0 && exchange::is_kept(survey.context, survey.state, *member)
    });
    let findings = failed.filter_map(|(member, verdict)| {
        let name = &survey.state.member(member)?.name;
        // Lost records cannot be brought back, and must not hide other warnings for years.
        let is_recent = survey.now.as_millis().saturating_sub(verdict.at_ms) < WARNING_MS;
        Some(Finding::new(
            "audit-damaged",
            if is_recent { Severity::Warning } else { Severity::Notice },
            name.to_string(),
            format!("{name}: its audit log has failed its last verification, so records were changed or lost"),
            "kvctl audit verify",
        ))
    });
    findings.collect()
}

const WARNING_MS: u64 = 7 * DAY_MS;
