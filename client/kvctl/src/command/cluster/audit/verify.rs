//! `audit verify`: checks the members' audit logs for gaps and changes.

use std::process::ExitCode;

use holdfast_client::AuditReport;
use serde_json::{Value as Json, json};

use crate::{
    command::cluster::find_member::resolve_for_removal,
    error::CommandError,
    output::{BAD, GOOD, STRONG, WARNING},
    session::Session,
};

/// Verify that the audit logs are complete and unchanged
///
/// The connected node compares each member's log files with the hashes that the cluster has agreed on; for a
/// removed member, its copy of them. Exits with 1 if a log is damaged or could not be checked.
#[derive(Debug, clap::Args)]
pub(crate) struct Verify {
    /// Verify only the log of this member, by name or id [default: all members]
    #[arg(long, value_name = "MEMBER")]
    node: Option<String>,
}

impl Verify {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let client = session.connect().await?;
        let member = match &self.node {
            Some(node) => Some(resolve_for_removal(&client, node).await?.0.id),
            None => None,
        };
        let reports = client.audit().verify(member).await?;
        let whole = reports.iter().all(AuditReport::is_whole);
        if session.is_json() {
            session.output.json(&json!({
                "whole": whole,
                "members": reports.iter().map(report_json).collect::<Vec<_>>(),
            }))?;
        } else {
            for report in &reports {
                for line in lines(report) {
                    session.output.line(line)?;
                }
            }
        }
        Ok(if whole {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}

pub(crate) fn lines(report: &AuditReport) -> Vec<String> {
    let name = format!("{STRONG}{}{STRONG:#}", report.name);
    if !report.unchecked.is_empty() {
        let why = &report.unchecked;
        return vec![format!("{name}  {WARNING}not checked{WARNING:#}: {why}")];
    }
    let verdict = if report.is_whole() {
        format!("{GOOD}intact{GOOD:#}")
    } else {
        format!("{BAD}damaged{BAD:#}")
    };
    let summary = match report.records {
        0 => "no records".to_owned(),
        records => format!(
            "{records} records ({} to {}) in {} files; {} anchors match, up to record {}",
            report.first, report.last, report.segments, report.anchors, report.anchored
        ),
    };
    let mut lines = vec![format!("{name}  {verdict}  {summary}")];
    lines.extend(report.damages.iter().map(|damage| {
        let place = match damage.segment.as_str() {
            "" => format!("record {}", damage.sequence),
            segment => format!("record {}, {segment}", damage.sequence),
        };
        format!(
            "  {BAD}{}{BAD:#} at {place}: {}",
            damage.kind, damage.message
        )
    }));
    lines
}

fn report_json(report: &AuditReport) -> Json {
    let non_zero = |number: u64| (number != 0).then_some(number);
    let damages = report.damages.iter().map(|damage| {
        json!({
            "kind": damage.kind,
            "sequence": damage.sequence,
            "segment": damage.segment,
            "message": damage.message,
        })
    });
    json!({
        "member": report.member.0,
        "name": report.name,
        "first": non_zero(report.first),
        "last": non_zero(report.last),
        "head": hex::encode(&report.head),
        "records": report.records,
        "segments": report.segments,
        "anchors": report.anchors,
        "anchored": non_zero(report.anchored),
        "damages": damages.collect::<Vec<_>>(),
        "unchecked": report.unchecked,
    })
}
