//! The audit logs of all nodes, newest record first.
//!
//! A page reads a window of each log. Its link to older records has a field `before-ID` for each node: the sequence
//! number at which that node's next window ends.
//!
//! Nodes record each such read. The page leaves out those of its own viewer, unless the search names their action.

use futures::future::join_all;
use holdfast_client::{AuditFrom, AuditRecord, Client, NodeId, ReadError};
use maud::{Html, html};

use super::{Outcome, Reply};
use crate::{
    command::cluster::audit::{
        tail::{columns, names},
        verify::lines,
    },
    console::{
        names::TypedIdentity,
        request::{Link, Request},
        state::Console,
        view::{PAGE_ROWS, Tone, field, prose, select, table},
    },
    convert::text::escape,
};

/// A part of one node's log.
struct Window {
    node: NodeId,
    /// Oldest first.
    records: Vec<AuditRecord>,
    /// The first sequence number that was read; 1 if no older records exist.
    start: u64,
    gap: Option<String>,
}

pub(super) async fn show(console: &Console, request: &Request) -> Outcome {
    let names = names(&console.client).await?;
    let (node, mut problems, mut reads) = (request.text("node"), Vec::new(), Vec::new());
    for (id, _) in names
        .iter()
        .filter(|(_, name)| node.is_empty() || node == **name)
    {
        reads.push(Window::read(
            &console.client,
            *id,
            request.optional(&format!("before-{id}"))?,
        ));
    }
    let mut windows = Vec::new();
    for read in join_all(reads).await {
        match read {
            Ok(window) => {
                let name = &names[&window.node];
                problems.extend(window.gap.iter().map(|gap| format!("{name}: {gap}")));
                windows.push(window);
            }
            Err(error @ ReadError::Denied { .. }) => return Err(error.into()),
            Err(error) => problems.push(format!("The records of a node are missing: {error}")),
        }
    }
    let viewer = console.operator.lock().identity.clone();
    let shows_own_reads = request.text("search").to_lowercase().contains("tail");
    let (mut rows, mut is_within_record) = (Vec::new(), false);
    while (rows.len() < PAGE_ROWS || is_within_record)
        && let Some(record) = take_newest(&mut windows)
    {
        // The keys of one record share its number, so a page cannot end between them.
        is_within_record = windows
            .iter()
            .any(|window| window.node == record.member && window.end() > record.sequence);
        if is_read_of_log(&record, &viewer) && !shows_own_reads {
            continue;
        }
        let columns = columns(&names, &record);
        if is_match(request, &columns) {
            rows.push(row(&record, columns));
        }
    }
    let link = request.link("audit", &["search", "identity", "node", "result"]);
    let older = windows.iter().fold(link, |link, window| {
        link.with(&format!("before-{}", window.node), window.end().to_string())
    });
    let nodes: Vec<&str> = names.values().map(String::as_str).collect();
    let content = html! {
        form.toolbar method="post" action="audit-verify" {
            span.faint { "Each node keeps its own log, anchored in the replicated state, and copies of the others." }
            a.button href="audit-report" { "Report" }
            button { "Verify the logs" }
        }
        form.row action="audit" role="search" {
            (field("Action, target, reason or date", "search", &request.text("search"), "Press / to search"))
            (field("Identity", "identity", &request.text("identity"), "All"))
            (select("Node", "node", Some("All"), &nodes, &node))
            (select("Result", "result", Some("All"), &["allowed", "denied"], &request.text("result")))
            button { "Filter" }
        }
        @for damage in damages(console) { (Tone::Bad.message(damage)) }
        @for problem in problems { (Tone::Warning.message(problem)) }
        div id="listing" data-rows=(PAGE_ROWS) {
            (table(&HEADINGS, "No records found.", html! { @for row in rows { (row) } }))
            p.actions id="more" {
                @if windows.iter().any(|window| window.end() > 1) {
                    a.button rel="next" href=(older) { "Older records" }
                }
            }
        }
    };
    Ok(Reply::page("Audit", content))
}

pub(super) async fn verify(console: &Console) -> Outcome {
    let reports = console.client.audit().verify(None).await?;
    console.refresh_health().await;
    let result = html! {
        @for report in &reports {
            @let tone = if report.is_whole() { Tone::Good } else { Tone::Bad };
            (tone.message(anstream::adapter::strip_str(&lines(report).join("\n"))))
        }
    };
    Ok(Reply::Done(Link::to("audit"), result))
}

/// The logs whose last verification has failed.
fn damages(console: &Console) -> Vec<String> {
    let monitor = console.monitor.lock();
    let findings = monitor.health.findings.iter();
    let damages = findings.filter(|finding| finding.id == "audit-damaged");
    damages.map(|finding| finding.description.clone()).collect()
}

impl Window {
    async fn read(client: &Client, node: NodeId, before: Option<u64>) -> Result<Self, ReadError> {
        let from = before.map_or(AuditFrom::Last(WINDOW_RECORDS), |before| {
            AuditFrom::Sequence(before.saturating_sub(WINDOW_RECORDS).max(1))
        });
        let end = before.unwrap_or(u64::MAX);
        let mut tail = client.audit().tail(node, from, false);
        let mut records = Vec::new();
        while end > 1
            && let Some(batch) = tail.next().await?
        {
            records.extend(batch);
            if records.len() as u64 >= WINDOW_RECORDS {
                break;
            }
        }
        records.retain(|record| record.sequence < end);
        let start = records.first().map_or(1, |record| record.sequence);
        Ok(Self {
            node,
            records,
            start,
            gap: tail.take_gap(),
        })
    }

    /// The records before this sequence number have not been taken.
    fn end(&self) -> u64 {
        self.records
            .last()
            .map_or(self.start, |record| record.sequence + 1)
    }
}

/// Stops when a log needs its next window, which may hold newer records than the other logs have left.
fn take_newest(windows: &mut [Window]) -> Option<AuditRecord> {
    if windows
        .iter()
        .any(|window| window.records.is_empty() && window.start > 1)
    {
        return None;
    }
    let newest = windows
        .iter_mut()
        .max_by_key(|window| window.records.last().map(|record| record.at))?;
    newest.records.pop()
}

fn is_read_of_log(record: &AuditRecord, identity: &str) -> bool {
    record.act == TAIL && record.allowed == Some(true) && record.identity == identity
}

fn is_match(
    request: &Request,
    [_, _, at, identity, action, target, result, reason]: &[String; 8],
) -> bool {
    let contains = |text: &str, name| {
        text.to_lowercase()
            .contains(&request.text(name).trim().to_lowercase())
    };
    let searched = TypedIdentity::new(&request.text("search"));
    let is_found = |text: &&String| contains(text, "search") || searched.is_named_in(text);
    TypedIdentity::new(&request.text("identity")).is_part_of(identity)
        && contains(result, "result")
        && [at, action, target, reason].iter().any(is_found)
}

pub(super) fn row(
    record: &AuditRecord,
    [node, sequence, at, identity, action, target, result, reason]: [String; 8],
) -> Html {
    let tone = if result == "denied" {
        Tone::Bad
    } else {
        Tone::Good
    };
    // The column has the reason that the caller has given, and then why the node has refused.
    let (given, reason) = (escape(&record.reason), escape(&reason));
    let refusal = reason.strip_prefix(&given).unwrap_or_default();
    html! {
        tr {
            td { (at) }
            td { (identity) }
            td { (action) }
            td.wrap { (escape(&target)) }
            td { @if !result.is_empty() { (tone.badge(&result)) } }
            td.wrap { (given) (prose(refusal)) }
            td.faint { (node) " #" (sequence) }
        }
    }
}

pub(super) const HEADINGS: [&str; 7] = [
    "When (UTC)",
    "Identity",
    "Action",
    "Target",
    "Result",
    "Reason",
    "Record",
];
const TAIL: &str = "holdfast.v1.Audit/Tail";
const WINDOW_RECORDS: u64 = 2_000;
