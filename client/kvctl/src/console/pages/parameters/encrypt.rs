//! Makes a secret of a plain key, whatever its value looks like.

use holdfast_client::{Entry, Key, Secret, SecretPutOptions, secret};
use holdfast_formats::passwords::is_blank;
use holdfast_model::layer::marks_empty;
use maud::{Html, html};

use crate::{
    console::{
        pages::{Outcome, Reply, changes::proposal::propose},
        request::{Link, Request},
        rights::{KeyRights, Way, may_not_write},
        shown,
        state::Console,
        view::{Tone, keys},
    },
    convert::arguments::expected,
    error::CommandError,
};

/// Empty if the operator cannot encrypt the key. `fields` are further hidden fields.
pub(super) fn button(rights: &KeyRights, current: Option<&Entry>, fields: Html) -> Html {
    let encryptable = current.filter(|entry| secret_of(entry).is_some());
    let Some((entry, way)) = encryptable.zip(rights.way(current)) else {
        return html! {};
    };
    let question = format!(
        "Encrypt {}? Services then need the right to reveal it, and clients of etcd no longer see it.",
        keys::name(entry.key.as_bytes())
    );
    html! {
        form method="post" action=(Link::key("parameters-encrypt", &entry.key)) data-confirm=(question) data-keep {
            input type="hidden" name="revision" value=(entry.modified);
            (fields)
            button { @if way == Way::Propose { "Propose to encrypt" } @else { "Encrypt" } }
        }
    }
}

/// Encrypts the value that the page has shown.
pub(in crate::console::pages) async fn save(console: &Console, request: &Request) -> Outcome {
    let (key, revision) = (request.key()?, request.required("revision")?);
    let rights = KeyRights::ask(console, &key).await?;
    let current = rights.current(console, &key).await?;
    let way = rights.way(current.as_ref());
    let way = way.ok_or_else(|| may_not_write(&key))?;
    let secret = shown_secret(&key, current, revision)?;
    let note = NOTE.to_owned();
    if way == Way::Propose {
        return propose(console, &key, Vec::new(), vec![(key.clone(), secret)], note).await;
    }
    shown::check_rollout(console, request, vec![&key]).await?;
    let options = SecretPutOptions {
        expected: Some(expected(revision)),
        note,
        ..SecretPutOptions::default()
    };
    let secrets = console.client.secrets();
    let written = secrets.put_with(key.clone(), secret, options).await?;
    let message = Tone::Good.message(format!(
        "Encrypted at revision {}. The plaintext remains on the disks of the nodes and in backups, so choose a new password.",
        written.revision
    ));
    Ok(Reply::Done(Link::key("secrets-key", &key), message))
}

fn shown_secret(key: &Key, current: Option<Entry>, revision: u64) -> Result<Secret, CommandError> {
    let Some(entry) = current.filter(|entry| entry.modified.get() == revision) else {
        return Err(CommandError::failed(format!(
            "{key} has changed since its page was shown; nothing was encrypted, open the page again"
        )));
    };
    secret_of(&entry).ok_or_else(|| {
        CommandError::failed(format!(
            "{key} is empty, a secret or leased, or you may not read it; nothing was encrypted"
        ))
    })
}

/// A leased key belongs to the program that has written it.
fn secret_of(entry: &Entry) -> Option<Secret> {
    let is_setting = entry.lease.is_none() && !marks_empty(entry.key.as_bytes());
    let value = entry.value.as_ref().filter(|value| !is_blank(value))?;
    (is_setting && !entry.is_secret()).then(|| secret::from_value(value))
}

const NOTE: &str = "encrypted in the console";
