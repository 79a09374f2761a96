//! Names and versions of secrets. The script fetches a value separately, so that no page contains one.

mod overrides;
pub(super) mod removal;
pub(super) mod write;

use axum::{body::Bytes, response::IntoResponse as _};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use holdfast_client::{Capability, Entry, History, HistoryOptions, RevealOptions};
use holdfast_model::secret::list;
use maud::{Html, html};
use zeroize::Zeroizing;

use super::{Outcome, Reply};
use crate::{
    command::secret::{
        dates::{self, Dates},
        history::shown_kind,
        list::age,
    },
    console::{
        request::{Link, Request},
        rights::KeyRights,
        scan::{Scan, Scanned, Visit},
        shown,
        state::Console,
        view::{Tone, field, keys, select, table, typed_mark, warnings},
    },
    convert::text::escape,
    error::CommandError,
    output::Output,
    plaintext::is_printable,
};

pub(super) async fn list(console: &Console, request: &Request) -> Outcome {
    let (prefix, search) = (
        request.bytes("prefix"),
        request.text("search").to_lowercase(),
    );
    let ranges = console.allowed(Capability::List, prefix).await?;
    let may_create = console.may_somewhere(Capability::Create, prefix).await?;
    let revealable = console.allowed(Capability::Reveal, prefix).await?;
    let has_unlisted =
        (revealable.iter()).any(|it| !ranges.iter().any(|range| it.is_within(range)));
    let listing = if !ranges.is_empty() {
        let scan = Scan {
            ranges,
            from: request.bytes("from"),
            values: false,
            batch: Scan::SEARCH,
        };
        let scanned = scan
            .run(&console.client, |entry| visit(entry, &search))
            .await?;
        let dates = Dates::of(&console.client, &scanned.rows).await?;
        let rows = scanned.rows.iter().zip(&dates);
        let scanned = Scanned {
            rows: rows.map(|(entry, dates)| row(entry, dates)).collect(),
            next: scanned.next,
            remaining: scanned.remaining,
        };
        let headings = [
            "Name",
            "Version",
            "Age",
            "Author",
            "Expires (UTC)",
            "Next rotation",
        ];
        keys::listing("secrets", request, &headings, &scanned)
    } else {
        keys::not_listable("secrets", prefix)
    };
    let content = html! {
        div.toolbar {
            (keys::breadcrumbs("secrets", prefix))
            @if may_create { a.button.primary href=(request.link("secrets-new", &["prefix"])) { "New secret" } }
        }
        (keys::search_form("secrets", request, "Name"))
        (listing)
        @if has_unlisted {
            form.row action="secrets-key" { (field("A secret that is not listed", "key", "", "Its key")) (typed_mark()) button { "Open" } }
        }
    };
    Ok(Reply::page("Secrets", content))
}

fn visit(entry: &Entry, search: &str) -> Visit<Entry> {
    if !entry.is_secret() || !entry.key.to_string().to_lowercase().contains(search) {
        return Visit::Skip;
    }
    Visit::Row(entry.clone())
}

fn row(entry: &Entry, dates: &Dates) -> Html {
    html! {
        tr {
            td.wrap { a href=(Link::key("secrets-key", &entry.key)) { (keys::name(entry.key.as_bytes())) } }
            td { (entry.version) }
            td { (age(entry.at)) }
            td { (escape(&entry.author)) }
            td { (dates::cell(dates.expires_at)) }
            td { (dates::cell(dates.next_rotation_at)) }
        }
    }
}

pub(super) async fn show(console: &Console, request: &Request) -> Outcome {
    let key = request.key()?;
    let rights = KeyRights::ask(console, &key).await?;
    let current = rights.current(console, &key).await?;
    // Only a history with values tells secret versions from plain and destroyed ones. The values are not shown.
    let values = rights.may_read;
    let may_reveal = console.may(Capability::Reveal, &key).await?;
    let may_delete = console.may(Capability::Delete, &key).await?;
    let deletion = match current.as_ref().filter(|_| may_delete) {
        Some(entry) => removal::delete_button(console, entry).await,
        None => html! {},
    };
    let overrides = overrides::section(console, &key).await?;
    let options = HistoryOptions {
        limit: PAGE_VERSIONS,
        before: request.revision("before")?,
        values,
    };
    let history = if rights.may_list {
        console.client.key_history(key.clone(), options).await?
    } else {
        History {
            versions: Vec::new(),
            more: false,
        }
    };
    let kept = history
        .versions
        .iter()
        .filter(|it| !it.deleted && !it.destroyed);
    let secret = kept.filter(|version| !values || version.entry.is_secret());
    let revisions: Vec<String> = secret
        .map(|version| version.entry.modified.to_string())
        .collect();
    let revisions: Vec<&str> = revisions.iter().map(String::as_str).collect();
    let entries = Vec::from_iter(history.versions.iter().map(|it| it.entry.clone()));
    let expiries = console.client.secrets().expiries(&entries).await?;
    let rows = html! {
        @for (version, expires) in history.versions.iter().zip(expiries) {
            tr {
                td { (version.entry.version) }
                td { (version.entry.modified) }
                @let tone = if version.destroyed { Tone::Bad } else { Tone::Neutral };
                td { @if values || version.deleted { (tone.badge(shown_kind(version))) } }
                td { (age(version.entry.at)) }
                td { (dates::cell(expires)) }
                (keys::authorship(&version.entry))
                td { @if may_delete { (removal::destroy_link(version, values)) } }
            }
        }
    };
    let headings = [
        "Version",
        "Revision",
        "Kind",
        "Age",
        "Expires (UTC)",
        "When (UTC)",
        "Author",
        "Note",
        "Action",
    ];
    let empty = if rights.may_list {
        "No versions are kept."
    } else {
        "Your roles do not allow listing the versions."
    };
    let revision = current.as_ref().map_or(0, |entry| entry.modified.get());
    let output = Output::collecting();
    shown::warn_of_rollout(console, &output, &[&key]).await;
    let content = html! {
        div.toolbar { (keys::breadcrumbs("secrets", key.as_bytes())) (deletion) }
        @if may_reveal {
            // Another id makes a refresh hide a value that is no longer the current one.
            div id={ "reveal-at-" (revision) } {
                (reveal_form(&Link::key("secrets-reveal", &key), select("Revision", "revision", Some("Current"), &revisions, "")))
            }
        } @else {
            (Tone::Neutral.message("Your roles do not allow revealing this secret."))
        }
        @if let Some(way) = rights.way(current.as_ref()) {
            h2 { "Change it" }
            (warnings(output))
            (write::replacement(&key, revision, way))
        }
        (overrides)
        h2 { "Versions" }
        (table(&headings, empty, rows))
        p.actions { (keys::older_versions("secrets-key", &history)) }
    };
    Ok(Reply::page(keys::name(key.as_bytes()), content))
}

/// The form whose answer the script shows for a moment. `choice` selects what is revealed.
pub(super) fn reveal_form(action: &Link, choice: Html) -> Html {
    html! {
        div.card.stack {
            form.row id="reveal" method="post" action=(action) {
                label { "Reason, for the audit log" input name="reason" autocomplete="off" required; }
                (choice)
                button.primary { "Reveal" }
            }
            div id="revealed" hidden data-own {
                pre id="secret" translate="no" {}
                div.actions {
                    button id="copy" { "Copy" }
                    button id="hide" { "Hide" }
                    span.faint { "Hidden after 30 seconds, or when you leave this tab." }
                }
            }
        }
    }
}

/// The reason in a request of that form.
pub(super) fn reason(request: &Request) -> Result<String, CommandError> {
    // Without the script, the browser would show the response as a page and keep it in its history.
    if !request.is_from_script() {
        return Err(CommandError::usage(
            "revealing needs JavaScript; enable it, or use `kvctl secret get`",
        ));
    }
    request.required("reason")
}

pub(super) async fn reveal(console: &Console, request: &Request) -> Outcome {
    let options = RevealOptions {
        reason: reason(request)?,
        revision: request.revision("revision")?,
        ..RevealOptions::default()
    };
    let revealed = console
        .client
        .secrets()
        .reveal_with(request.key()?, options)
        .await?;
    Ok(plaintext(list::bare(revealed.secret).expose()))
}

/// The answer to that form.
pub(super) fn plaintext(bytes: &[u8]) -> Reply {
    let text = Zeroizing::new(if is_printable(bytes) {
        bytes.to_vec()
    } else {
        [
            b"base64:",
            Zeroizing::new(BASE64_STANDARD.encode(bytes)).as_bytes(),
        ]
        .concat()
    });
    Reply::Other(Bytes::from_owner(text).into_response())
}

const PAGE_VERSIONS: u64 = 20;
