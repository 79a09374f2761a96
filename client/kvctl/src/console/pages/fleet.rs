//! Which service uses which revision of its configuration.

use std::collections::BTreeSet;

use holdfast_client::{Capability, FleetEntry, Standing};
use maud::{Html, html};

use super::{Outcome, Reply};
use crate::{
    command::config::fleet::show::{instance, problems, revision, subject, summary},
    console::{
        request::Request,
        state::Console,
        view::{Tone, keys, paged, prose, table},
    },
    convert::{duration, text::escape},
};

pub(super) async fn show(console: &Console, request: &Request) -> Outcome {
    let (prefix, search) = (
        request.bytes("prefix"),
        request.text("search").to_lowercase(),
    );
    let form = keys::search_form("fleet", request, "Instance or identity");
    let prefixes = console.allowed_prefixes(Capability::List, prefix).await?;
    let Some((first, others)) = prefixes.split_first() else {
        return Ok(Reply::page(
            "Fleet",
            html! { (form) (keys::not_listable("fleet", prefix)) },
        ));
    };
    let mut fleet = console.client.fleet().list(first.clone()).await?;
    for other in others {
        fleet
            .entries
            .extend(console.client.fleet().list(other.clone()).await?.entries);
    }
    // A set is listed under each of its prefixes.
    let mut seen = BTreeSet::new();
    fleet.entries.retain(|it| {
        seen.insert((
            it.identity.clone(),
            it.instance.clone(),
            it.report.subject.clone(),
        ))
    });
    fleet.entries.retain(|entry| {
        format!("{} {}", instance(entry), entry.identity)
            .to_lowercase()
            .contains(&search)
    });
    let (shown, links) = paged(
        &fleet.entries,
        request,
        request.link("fleet", &["prefix", "search"]),
    )?;
    let headings = [
        "State",
        "Subject",
        "Instance",
        "Identity",
        "Revision",
        "Last report",
        "Problem",
    ];
    let empty = "No reports found. Agents, and services that use the SDK, report automatically.";
    let content = html! {
        (form)
        div id="reports" {
            (table(&headings, empty, html! { @for entry in shown { (row(entry)) } }))
            @if !shown.is_empty() { p.faint { (summary(&fleet)) } }
            (links)
        }
    };
    Ok(Reply::page("Fleet", content))
}

fn row(entry: &FleetEntry) -> Html {
    let tone = match entry.standing() {
        Standing::Applied => Tone::Good,
        Standing::Rejected | Standing::Stale => Tone::Bad,
        _ => Tone::Warning,
    };
    html! {
        tr {
            td { (tone.badge(entry.standing().as_str())) }
            td.wrap { (escape(&subject(entry))) }
            td.wrap { (escape(&instance(entry))) }
            td { (entry.identity) }
            td { (revision(entry)) }
            td { (duration::show(entry.heard)) " ago" }
            td.wrap { (prose(&escape(&problems(entry).join("; ")))) }
        }
    }
}
