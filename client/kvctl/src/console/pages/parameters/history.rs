//! The versions of a parameter, and the comparison of two of them.

use holdfast_client::{Client, Entry, History, HistoryOptions, Key, Revision};
use maud::{Html, html};

use crate::{
    console::{
        pages::{Outcome, Reply},
        request::{Link, Request},
        state::Console,
        view::{Tone, diff::diff, keys, table},
    },
    error::CommandError,
};

pub(super) fn section(
    key: &Key,
    history: &History,
    current: Option<Revision>,
    may_edit: bool,
) -> Html {
    let versions = &history.versions;
    let may_compare =
        versions.len() > 1 && versions.iter().any(|version| version.entry.value.is_some());
    let rows = html! {
        @for (index, version) in versions.iter().enumerate() {
            @let entry = &version.entry;
            @let revision = entry.modified.to_string();
            tr {
                td {
                    @if may_compare {
                        input type="radio" name="from" value=(revision) checked[index == 1]
                            aria-label={ "Compare from revision " (revision) };
                        input type="radio" name="to" value=(revision) checked[index == 0]
                            aria-label={ "Compare to revision " (revision) };
                    }
                    (revision)
                }
                td.wrap {
                    @if version.deleted { (Tone::Bad.badge("deleted")) }
                    @else { code { (keys::preview(entry.value.as_ref())) } }
                }
                (keys::authorship(entry))
                td {
                    @if Some(entry.modified) == current {
                        (Tone::Good.badge("current"))
                    } @else if may_edit && !version.deleted && !entry.is_secret() && entry.lease.is_none() {
                        a href=(Link::key("parameters-rollback", key).with("to", &revision)) { "Roll back" }
                    }
                }
            }
        }
    };
    html! {
        form id="history" method="post" action=(Link::key("parameters-compare", key)) {
            (table(&["Revision", "Value", "When (UTC)", "Author", "Note", ""], "No versions are kept.", rows))
            p.actions {
                @if may_compare { button { "Compare the selected revisions" } }
                (keys::older_versions("parameters-key", history))
            }
        }
    }
}

/// Leads to the comparison. A form with the method `GET` could not carry a key that is not UTF-8.
pub(in crate::console::pages) fn select(request: &Request) -> Reply {
    Reply::redirect(&request.link("parameters-compare", &["key", "from", "to"]))
}

pub(in crate::console::pages) async fn compare(console: &Console, request: &Request) -> Outcome {
    let key = request.key()?;
    let from = version(&console.client, &key, request.required("from")?).await?;
    let to = version(&console.client, &key, request.required("to")?).await?;
    let rows = html! {
        @for (side, entry) in [("From", &from), ("To", &to)] {
            tr { td { (side) " " (entry.modified) } (keys::authorship(entry)) }
        }
    };
    let content = html! {
        (table(&["Revision", "When (UTC)", "Author", "Note"], "", rows))
        @if from.is_secret() && to.is_secret() {
            (Tone::Neutral.message("Secrets cannot be compared."))
        } @else {
            (diff(from.value.as_ref(), to.value.as_ref()))
        }
        a.button href=(Link::key("parameters-key", &key)) { "Back to the setting" }
    };
    Ok(Reply::page(
        format!("Compare {}", keys::name(key.as_bytes())),
        content,
    ))
}

/// The version that was written at a revision. A deletion has no value.
pub(super) async fn version(
    client: &Client,
    key: &Key,
    revision: u64,
) -> Result<Entry, CommandError> {
    let options = HistoryOptions {
        limit: 1,
        before: Revision::new(revision.saturating_add(1)),
        values: true,
    };
    match client
        .key_history(key.clone(), options)
        .await?
        .versions
        .pop()
    {
        Some(mut version) if version.entry.modified == revision => {
            version.entry.value.take_if(|_| version.deleted);
            Ok(version.entry)
        }
        _ => Err(CommandError::failed(format!(
            "no version of {key} at revision {revision} is kept; select one from its history"
        ))),
    }
}
