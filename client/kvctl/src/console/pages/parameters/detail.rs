//! One parameter: its value, layers and history.

use holdfast_client::{Capability, DeleteOptions, Entry, HistoryOptions, KeyRange};
use maud::html;

use super::{encrypt, history, layers};
use crate::{
    console::{
        pages::{Outcome, Reply},
        request::{Link, Request},
        rights::KeyRights,
        shown,
        state::Console,
        view::{Tone, keys, warnings},
    },
    convert::{arguments::expected, text::escape_lines},
    output::Output,
};

pub(in crate::console::pages) async fn show(console: &Console, request: &Request) -> Outcome {
    let (client, key) = (&console.client, request.key()?);
    let rights = KeyRights::ask(console, &key).await?;
    let (may_read, current) = (rights.may_read, rights.current(console, &key).await?);
    if current.as_ref().is_some_and(Entry::is_secret) {
        return Ok(Reply::redirect(&Link::key("secrets-key", &key)));
    }
    let may_edit = rights.way(current.as_ref()).is_some();
    let may_delete = console.may(Capability::Delete, &key).await?;
    let layers = layers::section(console, &key, request).await?;
    let revision = current.as_ref().map(|entry| entry.modified);
    let options = HistoryOptions {
        limit: PAGE_VERSIONS,
        before: request.revision("before")?,
        values: may_read,
    };
    let history = if rights.may_list {
        match client.key_history(key.clone(), options).await {
            Ok(versions) => history::section(&key, &versions, revision, may_edit && may_read),
            // The value is still useful while a node rebuilds its history.
            Err(error) => Tone::Warning.message(error),
        }
    } else {
        Tone::Neutral.message("Your roles do not allow listing the versions of this key.")
    };
    let output = Output::collecting();
    let rollout = shown::warn_of_rollout(console, &output, &[&key]).await;
    let name = keys::name(key.as_bytes());
    let content = html! {
        div.toolbar {
            (keys::breadcrumbs("parameters", key.as_bytes()))
            @if let Some(revision) = revision.filter(|_| may_delete) {
                form method="post" action=(Link::key("parameters-delete", &key)) data-confirm={ "Delete " (name) "?" } data-keep {
                    input type="hidden" name="revision" value=(revision);
                    (shown::rollout_field(rollout))
                    button.danger { "Delete" }
                }
            }
            (encrypt::button(&rights, current.as_ref(), shown::rollout_field(rollout)))
            @if may_edit {
                a.button.primary href=(Link::key("parameters-edit", &key)) {
                    @if current.is_some() || !rights.may_list { "Edit" } @else { "Create" }
                }
            }
        }
        @if let Some(entry) = &current {
            div.card {
                @if let Some(value) = &entry.value {
                    pre id="value" { "\n" (escape_lines(&keys::editable(value))) }
                    (Tone::Neutral.badge(value.kind().as_str()))
                } @else {
                    p { "Your roles do not allow reading this value." }
                }
                span.faint {
                    " version " (entry.version) " · revision " (entry.modified)
                    @if let Some(lease) = entry.lease { " · lease " (lease) }
                }
            }
        } @else if rights.may_list {
            (Tone::Neutral.message("This key does not exist."))
        }
        (warnings(output))
        (layers)
        h2 { "History" }
        (history)
    };
    Ok(Reply::page(name, content))
}

/// Deletes the key, unless it has changed since the page was shown.
pub(in crate::console::pages) async fn delete(console: &Console, request: &Request) -> Outcome {
    let key = request.key()?;
    shown::check_rollout(console, request, vec![&key]).await?;
    let options = DeleteOptions {
        expected: Some(expected(request.required("revision")?)),
        ..DeleteOptions::default()
    };
    console
        .client
        .delete_range(KeyRange::single(&key), options)
        .await?;
    Ok(Reply::Done(
        Link::key("parameters-key", &key),
        Tone::Good.message("Deleted."),
    ))
}

const PAGE_VERSIONS: u64 = 20;
