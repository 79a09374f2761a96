//! `audit report`: the records of all members that answer a question.

use std::fmt::Write as _;

use holdfast_client::{AuditFilter, AuditRecord, AuditSearch, Client, Timestamp};
use serde_json::json;

use super::tail::{HEADINGS, action, columns, reason, result};
use crate::{
    convert::{arguments::parse_author, text::escape, time, view::join},
    error::CommandError,
    report::{ReportFormat, csv_line},
    session::Session,
};

/// Show who did what, from the logs of all current and removed members, oldest first
///
/// The records are verified while they are read. Missing ones are named in warnings, and in CSV and JSON also in the
/// report itself.
#[derive(Debug, clap::Args)]
pub(crate) struct Report {
    /// From this date or time in UTC, such as 2026-03-01, or this long ago, such as 30d [default: the oldest record]
    #[arg(long, value_name = "TIME", value_parser = |text: &str| time::parse(text, false))]
    since: Option<Timestamp>,
    /// Up to this time, or to the end of this day [default: now]
    #[arg(long, value_name = "TIME", value_parser = |text: &str| time::parse(text, true))]
    until: Option<Timestamp>,
    /// Only this client, or node/NAME [default: all]
    #[arg(long, value_name = "NAME")]
    identity: Option<String>,
    /// Only keys and other targets that begin with this [default: all]
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Only actions that contain this, such as reveal or secrets/put [default: all]
    #[arg(long, value_name = "TEXT")]
    action: Option<String>,
    /// Format of the report [default: as --output]
    #[arg(long, value_enum, value_name = "FORMAT")]
    format: Option<ReportFormat>,
}

/// A report that is written while it arrives.
pub(crate) struct Export {
    search: AuditSearch,
    is_wanted: Box<dyn Fn(&AuditRecord) -> bool + Send + Sync>,
    format: ReportFormat,
    records: u64,
    /// Of the table's columns, from the first records.
    widths: Vec<usize>,
    has_begun: bool,
    has_ended: bool,
}

impl Report {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let texts = [self.identity, self.prefix, self.action].map(Option::unwrap_or_default);
        let filter = filter(self.since, self.until, texts)?;
        let format = ReportFormat::or_output(self.format, session);
        let mut export = Export::start(&session.connect().await?, filter, format).await?;
        while let Some(text) = export.next().await? {
            session.output.bytes(text.as_bytes())?;
        }
        if export.records == 0 && format == ReportFormat::Table {
            session.output.info("no records match");
        }
        export
            .search
            .gaps()
            .iter()
            .for_each(|gap| session.output.warn(gap));
        Ok(())
    }
}

/// The filter for an identity, a prefix and an action, each of which may be empty.
pub(crate) fn filter(
    since: Option<Timestamp>,
    until: Option<Timestamp>,
    [identity, prefix, action]: [String; 3],
) -> Result<AuditFilter, CommandError> {
    if since
        .zip(until)
        .is_some_and(|(since, until)| since >= until)
    {
        return Err(CommandError::usage(
            "the report would end before it begins; swap the times",
        ));
    }
    let mut filter = AuditFilter::default();
    (filter.since, filter.until, filter.action) = (since, until, action);
    filter.prefix = prefix.trim_end_matches('*').into();
    filter.identity = match identity.as_str() {
        "" | "nobody" => identity,
        name if name.starts_with("node/") => identity,
        name => parse_author(name).map_err(CommandError::usage)?,
    };
    Ok(filter)
}

impl Export {
    pub(crate) async fn start(
        client: &Client,
        filter: AuditFilter,
        format: ReportFormat,
    ) -> Result<Self, CommandError> {
        Ok(Self {
            search: client.audit().search(filter).await?,
            is_wanted: Box::new(|_| true),
            format,
            records: 0,
            widths: Vec::new(),
            has_begun: false,
            has_ended: false,
        })
    }

    /// Leaves out further records, for which the nodes have no filter.
    pub(crate) fn keeping(
        mut self,
        is_wanted: impl Fn(&AuditRecord) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.is_wanted = Box::new(is_wanted);
        self
    }

    /// The next part of the text.
    pub(crate) async fn next(&mut self) -> Result<Option<String>, CommandError> {
        if self.has_ended {
            return Ok(None);
        }
        let (mut records, mut text) = (self.search.next().await?, String::new());
        if let Some(records) = &mut records {
            records.retain(&self.is_wanted);
        }
        if !std::mem::replace(&mut self.has_begun, true) {
            self.begin(&mut text, records.as_deref().unwrap_or_default());
        }
        match records {
            Some(records) => records
                .iter()
                .for_each(|record| self.add(&mut text, record)),
            None => self.end(&mut text),
        }
        Ok(Some(text))
    }

    fn begin(&mut self, text: &mut String, first: &[AuditRecord]) {
        match self.format {
            ReportFormat::Table if first.is_empty() => {}
            ReportFormat::Table => {
                self.widths = HEADINGS.map(str::len).into();
                for row in first
                    .iter()
                    .map(|record| columns(self.search.names(), record))
                {
                    for (width, cell) in self.widths.iter_mut().zip(row) {
                        *width = cell.chars().count().clamp(*width, MAX_WIDTH);
                    }
                }
                self.table_line(text, &HEADINGS);
            }
            ReportFormat::Csv => csv_line(text, &CSV_HEADINGS, CSV_HEADINGS.len()),
            ReportFormat::Json => text.push_str("{\"records\":["),
        }
    }

    fn add(&mut self, text: &mut String, record: &AuditRecord) {
        let node = self
            .search
            .names()
            .get(&record.member)
            .map_or("", String::as_str);
        match self.format {
            ReportFormat::Table => self.table_line(text, &columns(self.search.names(), record)),
            ReportFormat::Csv => {
                let number = |number: u64| {
                    if number == 0 {
                        String::new()
                    } else {
                        number.to_string()
                    }
                };
                let cells: [&str; 12] = [
                    &record.at.to_string(),
                    &number(record.sequence),
                    &number(record.revision),
                    &number(record.unrecorded),
                    node,
                    &record.identity,
                    action(record),
                    &String::from_utf8_lossy(&record.target),
                    result(record),
                    &reason(record),
                    &record.rule,
                    &record.address,
                ];
                csv_line(text, &cells, 4);
            }
            ReportFormat::Json => {
                let json = join(record.to_json(), json!({ "node": node }));
                text.push_str(if self.records == 0 { "\n" } else { ",\n" });
                text.push_str(&json.to_string());
            }
        }
        self.records += 1;
    }

    fn end(&mut self, text: &mut String) {
        self.has_ended = true;
        match self.format {
            ReportFormat::Table => {}
            ReportFormat::Csv => {
                for gap in self.search.gaps() {
                    csv_line(
                        text,
                        &["", "", "", "", "", "", "audit/gap", "", "", gap, "", ""],
                        0,
                    );
                }
            }
            ReportFormat::Json => {
                text.push_str(&format!("\n],\"gaps\":{}}}\n", json!(self.search.gaps())))
            }
        }
    }

    fn table_line(&self, text: &mut String, cells: &[impl AsRef<str>]) {
        for (cell, width) in cells.iter().zip(&self.widths) {
            // Writing to a string cannot fail.
            let _ = write!(text, "{:width$}  ", escape(cell.as_ref()));
        }
        text.truncate(text.trim_end_matches(' ').len());
        text.push('\n');
    }
}

const CSV_HEADINGS: [&str; 12] = [
    "at",
    "sequence",
    "revision",
    "unrecorded",
    "node",
    "identity",
    "action",
    "target",
    "result",
    "reason",
    "rule",
    "address",
];
const MAX_WIDTH: usize = 60;
