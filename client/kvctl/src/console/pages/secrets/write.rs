//! Writing a secret. The script sends the form, so that a mistake keeps what was typed although no page contains it.

use holdfast_client::{Key, Secret, SecretPutOptions, WriteError};
use maud::{Html, html};

use crate::{
    console::{
        names,
        pages::{Outcome, Reply, changes::proposal::propose},
        request::{Link, Request},
        rights::{KeyRights, Way, may_not_write},
        shown,
        state::Console,
        view::{Tone, field, typed_mark, warnings},
    },
    error::CommandError,
    output::Output,
    plain_write::check_key_of_secret,
    similar_keys,
};

pub(in crate::console::pages) fn create(request: &Request) -> Reply {
    let key = html! {
        label {
            "Key"
            input name="key" value=(request.text("prefix")) autocomplete="off" spellcheck="false" required autofocus;
        }
        (typed_mark())
    };
    Reply::page(
        "New secret",
        form(&Link::to("secrets-save"), key, 0, "Save"),
    )
}

/// The form on the page of a key. `revision` is the one that it replaces; 0: none.
pub(super) fn replacement(key: &Key, revision: u64, way: Way) -> Html {
    let label = match (way, revision) {
        (Way::Propose, _) => "Propose",
        (Way::Save, 0) => "Save",
        (Way::Save, _) => "Replace",
    };
    form(&Link::key("secrets-save", key), html! {}, revision, label)
}

pub(in crate::console::pages) async fn save(console: &Console, request: &Request) -> Outcome {
    let (key, secret, note) = (request.key()?, secret(request)?, request.text("note"));
    let rights = KeyRights::ask(console, &key).await?;
    let current = rights.current(console, &key).await?;
    check_key_of_secret(&console.client, &key).await?;
    let way = rights.way(current.as_ref());
    if way.ok_or_else(|| may_not_write(&key))? == Way::Propose {
        return propose(console, &key, Vec::new(), vec![(key.clone(), secret)], note).await;
    }
    check_no_rollout(console, &key).await?;
    let options = SecretPutOptions {
        expected: rights.expected(request.required("replaces")?),
        note,
        ..SecretPutOptions::default()
    };
    let secrets = console.client.secrets();
    let revision = match secrets.put_with(key.clone(), secret, options).await {
        Err(WriteError::Conflict { .. }) => {
            return Err(CommandError::failed(format!(
                "{key} has a version that it did not have when this page was opened; nothing was saved, open the page of that key again"
            )));
        }
        written => written?.revision,
    };
    let output = Output::collecting();
    similar_keys::warn(&output, &console.client, [&key]).await;
    names::warn_unless_reported(&output, &console.client, &key).await;
    let saved = Tone::Good.message(format!("Saved at revision {revision}."));
    let result = html! { (saved) (warnings(output)) };
    Ok(Reply::Done(Link::key("secrets-key", &key), result))
}

/// This form has no review that could warn.
async fn check_no_rollout(console: &Console, key: &Key) -> Result<(), CommandError> {
    let output = Output::collecting();
    shown::warn_of_rollout(console, &output, &[key]).await;
    match output.into_warnings().first() {
        Some(warning) => Err(CommandError::failed(format!(
            "{warning}; nothing was saved, wait for its end or revert it on the page Changes"
        ))),
        None => Ok(()),
    }
}

/// A single line loses the line break that was pasted with it.
fn secret(request: &Request) -> Result<Secret, CommandError> {
    let mut text = request.lines("secret");
    if text.lines().count() == 1 && text.ends_with('\n') {
        text.pop();
    }
    if text.is_empty() {
        return Err(CommandError::usage(
            "the secret is empty; nothing was saved",
        ));
    }
    Ok(Secret::from(text.into_bytes()))
}

fn form(action: &Link, above: Html, revision: u64, label: &str) -> Html {
    html! {
        form.card.stack id="write" method="post" action=(action) data-keep {
            (above)
            // The page cannot show a newer secret, so a refresh must not agree to replace it.
            input type="hidden" name="replaces" value=(revision) data-own;
            label {
                "New secret"
                textarea.concealed name="secret" rows="2" autocomplete="off" spellcheck="false" required {}
            }
            (field("Note for the history, not encrypted", "note", "", "Why does it change?"))
            div { button.primary { (label) } }
        }
    }
}
