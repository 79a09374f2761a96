//! Nodes, findings and traffic. Uses only the monitor's report, so it loads at once in any state of the cluster.

use holdfast_client::{ClusterHealth, MemberStatus, Severity};
use maud::{Html, html};

use super::Reply;
use crate::{
    command::cluster::status::{member_row, newest_backup},
    console::{
        monitor::Monitor,
        operator::Operator,
        state::Console,
        view::{PAGE_ROWS, Tone, chart::chart, finding, number, table},
    },
    convert::{duration, text::size},
};

pub(super) fn show(console: &Console) -> Reply {
    let operator = console.operator.lock().clone();
    let monitor = console.monitor.lock();
    let content = match monitor.why_outdated() {
        Some(why) => unknown(&monitor, &why),
        None => known(&monitor, &operator),
    };
    Reply::page("Overview", html! { div id="overview" { (content) } })
}

/// The state of the cluster in one word.
pub(super) fn state(monitor: &Monitor) -> Html {
    let findings = monitor.health.findings.iter();
    match findings.map(|finding| finding.severity).max() {
        _ if monitor.why_outdated().is_some() => Tone::Bad.badge("Unknown"),
        _ if !monitor.health.status.has_quorum() => Tone::Bad.badge("No quorum"),
        Some(Severity::Critical) => Tone::Bad.badge("Critical"),
        Some(Severity::Warning) => Tone::Warning.badge("Warning"),
        Some(Severity::Notice) | None => Tone::Good.badge("Healthy"),
    }
}

/// An outdated report says nothing.
fn unknown(monitor: &Monitor, why: &str) -> Html {
    let age = duration::show(monitor.received.elapsed());
    html! {
        div id="summary" {
            (Tone::Bad.message(format!("No node has answered for {age}: {why}")))
            dl.figures {
                div.card { dt { "Cluster" } dd { (state(monitor)) } }
                @for figure in ["Nodes up", "Leader", "Findings"] { div.card { dt { (figure) } dd { "unknown" } } }
            }
        }
    }
}

fn known(monitor: &Monitor, operator: &Operator) -> Html {
    let ClusterHealth {
        status, findings, ..
    } = &monitor.health;
    let leader = status
        .members
        .iter()
        .find(|member| member.leader && member.reachable);
    let reachable = status
        .members
        .iter()
        .filter(|member| member.reachable)
        .count();
    let nothing = if operator.listable.cover("") {
        "Nothing needs attention."
    } else {
        "Nothing that your roles allow you to see needs attention."
    };
    let headings = [
        "Node", "State", "Role", "Address", "Applied", "Lag", "Version",
    ];
    html! {
        div id="summary" {
            dl.figures {
                div.card { dt { "Cluster" } dd { (state(monitor)) } }
                div.card { dt { "Nodes up" } dd { (reachable) " of " (status.members.len()) } }
                div.card { dt { "Leader" } dd { (leader.map_or("none", |leader| leader.member.name.as_str())) } }
                div.card { dt { "Keys" } dd { (number(status.keys)) } }
                div.card { dt { "Size" } dd { (size(status.state_bytes, "bytes")) } }
                div.card { dt { "Revision" } dd { (number(status.revision)) } }
            }
        }
        div.charts {
            (chart("reads", "Reads per second", &monitor.samples, |sample| sample.reads))
            (chart("writes", "Writes per second", &monitor.samples, |sample| sample.writes))
        }
        h2 { "Findings" }
        ul.card.findings id="findings" {
            @for one in findings.iter().take(PAGE_ROWS) { (finding::item(one, operator)) }
            @if findings.is_empty() { li.faint { (nothing) } }
            @if findings.len() > PAGE_ROWS { li { code { "kvctl check" } " lists all " (findings.len()) "." } }
        }
        h2 { "Nodes" }
        div id="nodes" {
            (table(&headings, "No nodes are reported.", html! { @for member in &status.members { (node(member)) } }))
            p.faint { "Term " (status.term) " · " (newest_backup(status)) }
        }
    }
}

fn node(member: &MemberStatus) -> Html {
    let [name, role, state, address, applied, lag, _, version] = member_row(member);
    let tone = match (member.reachable, member.leader) {
        (false, _) => Tone::Bad,
        (true, true) => Tone::Good,
        (true, false) => Tone::Neutral,
    };
    html! {
        tr {
            td { strong { (name) } }
            td { (tone.badge(&state)) }
            @for cell in [role, address, applied, lag, version] { td { (cell) } }
        }
    }
}
