//! `escrow report`: machines without a key, with an old key, or with a revealed one.

use std::time::Duration;

use holdfast_client::escrow::EscrowProblem;
use serde_json::{Value as Json, json};

use super::deposit_json;
use crate::{
    convert::{duration, time},
    error::CommandError,
    report::{ReportFormat, csv_line},
    session::Session,
};

/// Show machines without a key, with an old key, or with a revealed key that was not replaced
///
/// A machine is expected to have a key if a rule allows it to create keys below escrow/NAME/. Revoked ones are left out.
#[derive(Debug, clap::Args)]
pub(crate) struct Report {
    /// Age from which a key is old
    #[arg(long, value_name = "TIME", value_parser = parse_age, default_value = DEFAULT_AGE)]
    max_age: Duration,
    /// Format of the report [default: as --output]
    #[arg(long, value_enum, value_name = "FORMAT")]
    format: Option<ReportFormat>,
}

impl Report {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let problems = session
            .connect()
            .await?
            .escrow()
            .report(self.max_age)
            .await?;
        match ReportFormat::or_output(self.format, session) {
            ReportFormat::Table if problems.is_empty() => {
                session.output.info("no machine needs attention");
                Ok(())
            }
            ReportFormat::Table => {
                let headings = [
                    "PROBLEM",
                    "MACHINE",
                    "NAME",
                    "ID",
                    "DEPOSITED (UTC)",
                    "REVEALED",
                ];
                session
                    .output
                    .rows(headings, problems.iter().map(columns).collect())
            }
            format => session.output.bytes(export(&problems, format).as_bytes()),
        }
    }
}

pub(crate) fn parse_age(text: &str) -> Result<Duration, String> {
    duration::parse_up_to(text, 36_500)
}

/// Problem, machine, name, id, time and reveal.
pub(crate) fn columns(problem: &EscrowProblem) -> [String; 6] {
    let [_, name, id, _, at, revealed] = problem
        .deposit
        .as_ref()
        .map(super::columns)
        .unwrap_or_default();
    [
        problem.kind.as_str().to_owned(),
        problem.machine.clone(),
        name,
        id,
        at,
        revealed,
    ]
}

/// The report as CSV or JSON.
pub(crate) fn export(problems: &[EscrowProblem], format: ReportFormat) -> String {
    let rows = problems.iter().map(|problem| {
        let deposit = problem
            .deposit
            .as_ref()
            .map(deposit_json)
            .unwrap_or_default();
        let mut row = json!({ "problem": problem.kind.as_str(), "machine": problem.machine });
        for field in FIELDS
            .into_iter()
            .filter(|field| !["problem", "machine"].contains(field))
        {
            row[field] = deposit[field].clone();
        }
        row
    });
    if format == ReportFormat::Json {
        let at = time::rfc3339(time::from_system_time(std::time::SystemTime::now()));
        return format!(
            "{:#}\n",
            json!({ "at": at, "problems": rows.collect::<Vec<Json>>() })
        );
    }
    let mut text = String::new();
    csv_line(&mut text, &FIELDS, FIELDS.len());
    for row in rows {
        csv_line(
            &mut text,
            &FIELDS.map(|field| row[field].as_str().unwrap_or_default()),
            3,
        );
    }
    text
}

const FIELDS: [&str; 8] = [
    "problem",
    "deposited_at",
    "revealed_at",
    "machine",
    "name",
    "id",
    "key",
    "revealed_by",
];
/// The agent's default, and a month for a machine that was switched off.
pub(crate) const DEFAULT_AGE: &str = "210d";
