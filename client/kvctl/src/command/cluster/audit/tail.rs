//! `audit tail`: shows recorded actions, and new ones with `--follow`.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use futures::{StreamExt as _, stream::SelectAll};
use holdfast_client::{AuditFrom, AuditRecord, AuditTail, NodeId, ReadError, Timestamp};
use serde_json::{Value as Json, json};

use crate::{
    arguments::Format, child_process::StopSignals, command::cluster::find_member::resolve,
    convert::time, error::CommandError, output::Output, session::Session,
};

/// Show the audit log, by default the last 20 records of each member
///
/// Each member records the requests that it receives. The records of all members are merged by time.
#[derive(Debug, clap::Args)]
pub(crate) struct Tail {
    /// Keep showing new records until Ctrl-C
    #[arg(short, long)]
    follow: bool,

    /// Show only the log of this member, by name or id [default: all members]
    #[arg(long, value_name = "MEMBER")]
    node: Option<String>,

    /// Start at the record with this sequence number in each log
    #[arg(long, value_name = "SEQUENCE", value_parser = clap::value_parser!(u64).range(1..))]
    from: Option<u64>,

    /// Show this many of the newest records of each log [default: 20]
    #[arg(long, value_name = "N", conflicts_with = "from", value_parser = clap::value_parser!(u64).range(1..))]
    last: Option<u64>,
}

impl Tail {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let members = client.cluster().member_list().await?.members;
        let names: BTreeMap<NodeId, String> = members
            .into_iter()
            .map(|member| (member.id, member.name))
            .collect();
        let selected = match &self.node {
            Some(node) => vec![resolve(&client, node).await?],
            None => names.keys().copied().collect(),
        };
        let from = match (self.from, self.last) {
            (Some(from), _) => AuditFrom::Sequence(from),
            (None, last) => AuditFrom::Last(last.unwrap_or(DEFAULT_LAST)),
        };
        let audit = client.audit();
        let view = View {
            output: &session.output,
            names: &names,
        };
        if self.follow {
            let tails = selected.iter().map(|id| audit.tail(*id, from, true));
            return view.follow(tails).await;
        }
        let mut records = Vec::new();
        for id in &selected {
            let mut tail = audit.tail(*id, from, false);
            let mut latest = Timestamp::default();
            while let Some(page) = tail.next().await.map_err(|error| view.error(*id, error))? {
                for record in page {
                    // Sorted by time, but in log order even if a member's clock was set back.
                    latest = latest.max(record.at);
                    records.push((latest, record));
                }
            }
        }
        records.sort_by_key(|(at, _)| *at);
        let records: Vec<_> = records.into_iter().map(|(_, record)| record).collect();
        view.show_all(&records)
    }
}

struct View<'a> {
    output: &'a Output,
    names: &'a BTreeMap<NodeId, String>,
}

impl View<'_> {
    async fn follow(&self, tails: impl Iterator<Item = AuditTail>) -> Result<(), CommandError> {
        let mut signals = StopSignals::listen()?;
        let mut all: SelectAll<_> = tails
            .map(|tail| Box::pin(futures::stream::try_unfold(tail, next)))
            .collect();
        loop {
            tokio::select! {
                records = all.next() => match records {
                    Some(records) => {
                        for record in records? {
                            match self.output.format {
                                Format::Json => self.output.json_line(&record_json(&record))?,
                                _ => self.output.line(columns(self.names, &record).join("\t"))?,
                            }
                        }
                    }
                    None => return Ok(()),
                },
                () = signals.next() => return Ok(()),
            }
        }
    }

    fn show_all(&self, records: &[AuditRecord]) -> Result<(), CommandError> {
        if self.output.format == Format::Json {
            let mut lines = records.iter().map(record_json);
            return lines.try_for_each(|line| self.output.json_line(&line));
        }
        let rows = records.iter().map(|record| columns(self.names, record));
        self.output.rows(HEADINGS, rows.collect())
    }

    fn error(&self, member: NodeId, error: ReadError) -> CommandError {
        let name = self.names.get(&member).map_or("?", String::as_str);
        CommandError::from(error).context(format_args!("could not read the log of {name}"))
    }
}

/// A record as text, in the order of `HEADINGS`.
pub(crate) fn columns(names: &BTreeMap<NodeId, String>, record: &AuditRecord) -> [String; 8] {
    let name = names.get(&record.member);
    let action = record.act.strip_prefix(API_PREFIX).unwrap_or(&record.act);
    let mut target = String::from_utf8_lossy(&record.target).into_owned();
    if record.revision != 0 {
        target = format!("{target} @{}", record.revision);
    }
    let reason = match (record.allowed, record.unrecorded) {
        (Some(false), 0) => record.rule.clone(),
        (Some(false), more) => format!("{} (and {more} more like it before)", record.rule),
        _ => record.reason.clone(),
    };
    [
        name.map_or_else(|| record.member.to_string(), String::clone),
        record.sequence.to_string(),
        time::short(record.at),
        match record.identity.as_str() {
            "" => "(log)".to_owned(),
            identity => identity.to_owned(),
        },
        action.to_owned(),
        target,
        match record.allowed {
            Some(true) => "allowed",
            Some(false) => "denied",
            None => "",
        }
        .to_owned(),
        reason,
    ]
    .map(|column| one_line(&column))
}

async fn next(mut tail: AuditTail) -> Result<Option<(Vec<AuditRecord>, AuditTail)>, ReadError> {
    Ok(tail.next().await?.map(|records| (records, tail)))
}

fn record_json(record: &AuditRecord) -> Json {
    let mut json = json!({
        "member": record.member.0,
        "sequence": record.sequence,
        "at": time::rfc3339(record.at),
        "identity": record.identity,
        "act": record.act,
        "target": String::from_utf8_lossy(&record.target),
        "revision": (record.revision != 0).then_some(record.revision),
        "allowed": record.allowed,
        "rule": record.rule,
        "reason": record.reason,
        "request": record.request,
        "address": record.address,
        "unrecorded": record.unrecorded,
    });
    if std::str::from_utf8(&record.target).is_err() {
        json["target_base64"] = json!(BASE64.encode(&record.target));
    }
    json
}

/// Escapes control characters, which a client may have put into a name or reason.
fn one_line(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        match character.is_control() {
            true => shown.extend(character.escape_default()),
            false => shown.push(character),
        }
    }
    shown
}

const HEADINGS: [&str; 8] = [
    "NODE",
    "SEQUENCE",
    "WHEN (UTC)",
    "IDENTITY",
    "ACTION",
    "TARGET",
    "RESULT",
    "REASON",
];
const DEFAULT_LAST: u64 = 20;
/// Left out of the column ACTION.
const API_PREFIX: &str = "holdfast.v1.";
