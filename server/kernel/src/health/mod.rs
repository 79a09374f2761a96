//! The status of the cluster, and findings: the one list of what needs attention.
//!
//! Findings are a function of the replicated state, the reports of the reachable nodes, and the time. Every node computes
//! them by itself, so they are available without a quorum. The API, metrics and alerts only present them.

mod audit;
mod capacity;
mod cluster;
pub mod expiry;
mod nodes;
mod overrides;
mod processes;
pub mod replication;
mod rules;
mod secrets;
pub mod status;
mod time;
mod tokens;
mod unit;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use holdfast_core::State;
use holdfast_model::condition::Assessment;
use holdfast_proto::{Timestamp, v1};
use tonic::Status;

use crate::context::{
    NodeContext,
    findings::{Finding, Visibility},
};

/// What findings are made from.
#[derive(Clone, Copy)]
pub struct Survey<'a> {
    pub context: &'a NodeContext,
    pub state: &'a State,
    /// With the reports of all reachable nodes.
    pub status: &'a v1::StatusResponse,
    /// Cluster time.
    pub now: Timestamp,
}

/// The result of a check.
pub struct Checked {
    pub status: v1::StatusResponse,
    /// Most severe first.
    pub findings: Arc<[Finding]>,
    /// The conditions of all apps and services, by name.
    pub assessments: Vec<Assessment>,
}

/// Asks all nodes, and finds out what needs attention.
pub async fn check(context: &Arc<NodeContext>) -> Result<Checked, Status> {
    let (status, context) = (status::gather(context).await, context.clone());
    // There can be thousands of reports and certificates.
    let checking = tokio::task::spawn_blocking(move || {
        let state = context.replica.store().view();
        let now = status::now(&context, &state);
        let mut findings = status::problems(&context.replica.status(), &status, &state, now);
        findings.extend(nodes::risks(&status));
        findings.extend(replication::risks(&status, now));
        findings.extend(time::finding(&state, context.replica.now_ms()));
        findings.extend(state.recovery().and_then(|key| {
            cluster::recovery(key.verified_at.map(|at| state.corrected_time(at)), now)
        }));
        findings.extend(expiry::findings(&context, &state));
        findings.extend(secrets::findings(&state, context.now()));
        findings.extend(tokens::findings(&state, now));
        findings.extend(processes::findings(&status));
        findings.extend(capacity::findings(&state));
        findings.extend(rules::findings(&state));
        findings.extend(overrides::findings(&state));
        for finding in &mut findings {
            finding.solution = context.program.advise(&finding.solution);
            if context.program.lacks_unit() {
                unit::remove_from(&mut finding.solution);
            }
        }
        let survey = Survey {
            context: &context,
            state: &state,
            status: &status,
            now,
        };
        findings.extend(audit::findings(&survey));
        findings.extend(
            context
                .features
                .iter()
                .flat_map(|feature| feature.findings(&survey)),
        );
        let features = context.features.iter();
        let assessments = features.flat_map(|feature| feature.assess(&survey, &mut findings));
        let mut assessments = Vec::from_iter(assessments);
        for assessment in &mut assessments {
            shorten(&mut assessment.reason, MAX_DESCRIPTION_BYTES);
        }
        *context.findings.conditions.lock() = assessments.iter().map(|it| it.condition).collect();
        Checked {
            findings: context.findings.replace(limited(findings), now.as_millis()),
            status,
            assessments,
        }
    });
    checking.await.map_err(|_| crate::status::closing())
}

/// Sorts findings and limits their number and size, because clients can cause any number of them.
fn limited(mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.sort_by_key(|finding| Reverse(finding.severity));
    let (mut seen, mut counts) = (HashSet::new(), BTreeMap::new());
    findings.retain_mut(|finding| {
        shorten(&mut finding.subject, MAX_SUBJECT_BYTES);
        shorten(&mut finding.description, MAX_DESCRIPTION_BYTES);
        if !seen.insert((finding.id, finding.subject.clone())) {
            return false;
        }
        let count = counts.entry(finding.id).or_insert(0);
        *count += 1;
        if *count == MAX_OF_ONE_KIND + 1 {
            finding.subject = "others".to_owned();
            finding.description = format!(
                "there are more findings of this kind, such as: {}",
                finding.description
            );
            finding.visibility = Visibility::Administrators;
        }
        *count <= MAX_OF_ONE_KIND + 1
    });
    findings
}

/// Makes a text one line of limited length.
fn shorten(text: &mut String, max_bytes: usize) {
    *text = text[..text.floor_char_boundary(max_bytes)].replace(char::is_control, " ");
}

const MAX_OF_ONE_KIND: usize = 25;
const MAX_SUBJECT_BYTES: usize = 256;
const MAX_DESCRIPTION_BYTES: usize = 1024;
pub const MINUTE_MS: u64 = 60 * 1_000;
pub const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

#[cfg(test)]
mod tests;
