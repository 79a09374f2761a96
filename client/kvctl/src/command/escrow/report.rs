//! `escrow report`: machines whose key is missing, in doubt, revealed or old.

use std::time::Duration;

use holdfast_client::{Timestamp, escrow::EscrowProblem};
use serde::Serialize;
use serde_json::json;

use crate::{
    convert::duration,
    error::CommandError,
    report::{ReportFormat, csv_line},
    session::Session,
};

/// Show machines whose key is missing, in doubt, revealed or old, and what to do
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
                    "DETAIL",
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

/// Problem, machine, name, id, time, reveal and detail.
pub(crate) fn columns(problem: &EscrowProblem) -> [String; 7] {
    let [_, name, id, _, at, revealed, ..] = problem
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
        problem.detail.clone(),
    ]
}

/// The report as CSV or JSON.
pub(crate) fn export(problems: &[EscrowProblem], format: ReportFormat) -> String {
    let rows: Vec<_> = problems.iter().map(ProblemView::new).collect();
    if format == ReportFormat::Json {
        let at = Timestamp::from(std::time::SystemTime::now()).to_string();
        return format!("{:#}\n", json!({ "at": at, "problems": rows }));
    }
    let mut text = String::new();
    csv_line(&mut text, &FIELDS, FIELDS.len());
    for row in rows {
        csv_line(&mut text, &row.cells(), 3);
    }
    text
}

#[derive(Serialize)]
struct ProblemView<'a> {
    problem: &'a str,
    machine: &'a str,
    deposited_at: Option<String>,
    revealed_at: Option<String>,
    name: Option<&'a str>,
    id: Option<&'a str>,
    key: Option<String>,
    revealed_by: Option<&'a str>,
    detail: &'a str,
}

impl<'a> ProblemView<'a> {
    fn new(problem: &'a EscrowProblem) -> Self {
        let deposit = problem.deposit.as_ref();
        let revealed = deposit.and_then(|deposit| deposit.revealed.as_ref());
        Self {
            problem: problem.kind.as_str(),
            machine: &problem.machine,
            deposited_at: deposit.map(|deposit| deposit.at.to_string()),
            revealed_at: revealed.map(|(_, at)| at.to_string()),
            name: deposit.map(|deposit| deposit.name.as_str()),
            id: deposit.map(|deposit| deposit.id.as_str()),
            key: deposit.map(|deposit| deposit.key.to_string()),
            revealed_by: revealed.map(|(by, _)| by.as_str()),
            detail: &problem.detail,
        }
    }

    /// In the order of [`FIELDS`].
    fn cells(&self) -> [&str; 9] {
        [
            self.problem,
            self.deposited_at.as_deref().unwrap_or_default(),
            self.revealed_at.as_deref().unwrap_or_default(),
            self.machine,
            self.name.unwrap_or_default(),
            self.id.unwrap_or_default(),
            self.key.as_deref().unwrap_or_default(),
            self.revealed_by.unwrap_or_default(),
            self.detail,
        ]
    }
}

const FIELDS: [&str; 9] = [
    "problem",
    "deposited_at",
    "revealed_at",
    "machine",
    "name",
    "id",
    "key",
    "revealed_by",
    "detail",
];
/// The agent's default, and a month for a machine that was switched off.
pub(crate) const DEFAULT_AGE: &str = "210d";
