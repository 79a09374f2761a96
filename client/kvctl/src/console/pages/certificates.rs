//! Certificates: when they expire, where they are installed, and what is served there.

use std::time::SystemTime;

use holdfast_client::{
    Capability, Fleet, Timestamp,
    certificates::{CertificateChain, CertificateName, StoredCertificate},
};
use maud::{Html, html};

use super::{Outcome, Reply};
use crate::{
    command::certificate::{
        list::{SOON, first_to_expire, names},
        missing,
        status::Installed,
    },
    console::{
        request::{Link, Request},
        state::Console,
        view::{Tone, paged, prose, table},
    },
    convert::{duration, text::escape, time},
    error::CommandError,
};

pub(super) async fn list(console: &Console, request: &Request) -> Outcome {
    let Some((mut all, fleet)) = readable(console).await? else {
        let message = Tone::Neutral.message("Your roles do not allow reading any certificate.");
        return Ok(Reply::page("Certificates", message));
    };
    all.sort_by_key(end);
    let (shown, links) = paged(&all, request, Link::to("certificates"))?;
    let rows = html! {
        @for one in shown {
            @let nodes = installations(one, &fleet);
            @let newest = nodes.iter().filter(|node| node.is_current).count();
            tr {
                td { a href=(Link::to("certificates-show").with("name", one.name.as_str())) { (one.name) } }
                td { (expiry(one)) }
                td.wrap { (escape(&names(one))) }
                td { @if nodes.is_empty() { "not reported" } @else { "newest on " (newest) " of " (nodes.len()) } }
                td.wrap {
                    @let mut problems = one.problem.iter().chain(nodes.iter().map(|node| &node.problem));
                    @if let Some(problem) = problems.find(|problem| !problem.is_empty()) { (prose(&escape(problem))) }
                }
            }
        }
    };
    let empty = "There are no certificates. Add one with `kvctl certificate issue` or `import`.";
    let table = table(
        &["Name", "Expires", "Valid for", "Installed", "Problem"],
        empty,
        rows,
    );
    Ok(Reply::page("Certificates", html! { (table) (links) }))
}

/// The certificates that the operator may read, and the reports about them.
async fn readable(
    console: &Console,
) -> Result<Option<(Vec<StoredCertificate>, Fleet)>, CommandError> {
    let (client, folder) = (&console.client, CertificateName::PREFIX);
    let prefixes = console
        .allowed_prefixes(Capability::Read, folder.as_bytes())
        .await?;
    let Some((first, others)) = prefixes.split_first() else {
        return Ok(None);
    };
    let mut fleet = client.fleet().list(first.clone()).await?;
    for other in others {
        fleet
            .entries
            .extend(client.fleet().list(other.clone()).await?.entries);
    }
    let mut all = Vec::new();
    for prefix in &prefixes {
        all.extend(client.certificates().list_below(prefix).await?);
    }
    Ok(Some((all, fleet)))
}

pub(super) async fn show(console: &Console, request: &Request) -> Outcome {
    let name: CertificateName = request.required("name")?;
    let one = console
        .client
        .certificates()
        .get(&name)
        .await?
        .ok_or_else(|| missing(&name))?;
    let nodes = installations(&one, &console.client.fleet().list(name.prefix()).await?);
    let (shown, links) = paged(
        &nodes,
        request,
        request.link("certificates-show", &["name"]),
    )?;
    let rows = html! {
        @for node in shown {
            @let tone = if node.is_current { Tone::Good } else { Tone::Warning };
            tr {
                td { (escape(&node.node)) }
                td { (tone.badge(node.state)) }
                td.wrap { (escape(&node.certificate)) }
                td.wrap { @if node.served.is_empty() { span.faint { "unknown" } } @else { (escape(&node.served)) } }
                td.wrap { @if node.hook.is_empty() { span.faint { "not checked" } } @else { (escape(&node.hook)) } }
                td.wrap { (prose(&escape(&node.problem))) }
                td { (node.heard) }
            }
        }
    };
    let date = |at| time::short(Timestamp::from(at));
    let headings = [
        "Node",
        "Installed",
        "Certificate",
        "Served",
        "Hook and probe",
        "Problem",
        "Last report",
    ];
    let content = html! {
        @if let Some(problem) = &one.problem { (Tone::Bad.message(problem)) }
        @if let Some(Err(error)) = &one.chain { (Tone::Bad.message(error)) }
        dl.card.properties {
            dt { "Expires" } dd { (expiry(&one)) }
            @if let Some(info) = chain(&one).map(CertificateChain::info) {
                dt { "Valid (UTC)" } dd { (date(info.not_before)) " to " (date(info.not_after)) }
                @if let Some(first) = chain(&one).map(first_to_expire).filter(|it| it.not_after < info.not_after) {
                    dt { "Chain ends (UTC)" } dd { (date(first.not_after)) " with " (escape(&first.subject)) }
                }
                dt { "Valid for" } dd { (escape(&names(&one))) }
                dt { "Issuer" } dd { (escape(&info.issuer)) }
                dt { "Serial" } dd { code { (info.serial) } }
                dt { "SHA-256" } dd { code { (info.fingerprint) } }
            }
            @if let Ok(settings) = &one.settings {
                dt { "Purpose" } dd { (settings.purpose.as_str()) }
                dt { "Source" } dd { (settings.source.as_str()) }
            }
            dt { "Changed (UTC)" } dd { (time::short(one.at)) " by " (escape(&one.author)) }
        }
        h2 { "Where it is installed" }
        div id="installations" {
            (table(&headings, "No agent reports it. Install it with `[[certificate]]` in `kvagent.toml`.", rows))
            (links)
        }
    };
    let content = html! { div id="certificate" { (content) } };
    Ok(Reply::page(format!("Certificate {name}"), content))
}

fn chain(one: &StoredCertificate) -> Option<&CertificateChain> {
    one.chain.as_ref()?.as_ref().ok()
}

fn end(one: &StoredCertificate) -> Option<SystemTime> {
    Some(first_to_expire(chain(one)?).not_after)
}

fn installations(one: &StoredCertificate, fleet: &Fleet) -> Vec<Installed> {
    let prefix = one.name.prefix();
    let reports = fleet
        .entries
        .iter()
        .filter(|entry| entry.report.subject.prefix().starts_with(prefix.as_bytes()));
    reports.map(|entry| Installed::of(entry, one)).collect()
}

fn expiry(one: &StoredCertificate) -> Html {
    match end(one).map(|end| end.duration_since(SystemTime::now())) {
        None if one.chain.is_some() => Tone::Bad.badge("damaged"),
        None => Tone::Neutral.badge("requested"),
        Some(Err(_)) => Tone::Bad.badge("expired"),
        Some(Ok(left)) => {
            let tone = if left < SOON {
                Tone::Warning
            } else {
                Tone::Good
            };
            tone.badge(&format!("in {}", duration::show(left)))
        }
    }
}
