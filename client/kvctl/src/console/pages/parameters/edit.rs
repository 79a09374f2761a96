//! Changing a parameter: edit, review the difference, save.
//!
//! A save replaces only the revision that the review has shown. No error discards what the operator has typed.

use axum::http::StatusCode;
use holdfast_client::{
    Entry, Key, PutOptions, SecretPutOptions, Value, ValueKind, WriteError, secret,
};
use holdfast_formats::passwords::{is_placeholder, looks_secret};
use maud::html;

use super::{draft::Draft, encryption, history};
use crate::{
    console::{
        names,
        pages::{Outcome, Reply, changes::proposal::propose},
        request::{Link, Request},
        rights::{KeyRights, Way, may_not_write},
        shown,
        state::Console,
        view::{Tone, diff::diff, keys, typed_mark, warnings},
    },
    convert::{
        time,
        value::{self, RawValue},
    },
    error::CommandError,
    output::Output,
    plain_write::PlainWrite,
    schemas::{Schemas, warn_about_refused},
};

pub(in crate::console::pages) fn create(request: &Request) -> Reply {
    let cancel = request.link("parameters", &["prefix"]);
    new_key(&request.text("prefix"), &Draft::of(None), &cancel, None)
}

pub(in crate::console::pages) async fn open(console: &Console, request: &Request) -> Outcome {
    let key = request.key()?;
    let draft = Draft::of(Target::of(console, &key).await?.current.as_ref());
    Ok(editor(console, &key, &draft, None).await)
}

/// Returns from the review to the editor.
pub(in crate::console::pages) async fn reopen(console: &Console, request: &Request) -> Outcome {
    Ok(editor(console, &request.key()?, &Draft::submitted(request)?, None).await)
}

pub(in crate::console::pages) async fn review(console: &Console, request: &Request) -> Outcome {
    let mut draft = Draft::submitted(request)?;
    let key = match usable_key(console, request, &draft).await {
        Ok(key) => key,
        Err(error) => {
            return Ok(new_key(
                &request.text("key"),
                &draft,
                &Link::to("parameters"),
                Some(error),
            ));
        }
    };
    match difference(console, &key, &mut draft).await {
        Err(error) => Ok(editor(console, &key, &draft, Some(error)).await),
        reply => reply,
    }
}

/// The form for a new setting can still correct its key.
async fn usable_key(
    console: &Console,
    request: &Request,
    draft: &Draft,
) -> Result<Key, CommandError> {
    let key = request.key()?;
    if draft.revision == 0 {
        PlainWrite::check(&console.client, &key).await?;
    }
    Ok(key)
}

/// Reviews a change back to an older value.
pub(in crate::console::pages) async fn roll_back(console: &Console, request: &Request) -> Outcome {
    let (key, to) = (request.key()?, request.required("to")?);
    let old = history::version(&console.client, &key, to).await?;
    if old.value.is_none() {
        return Err(CommandError::usage(format!(
            "revision {to} deleted {key}; select a version with a value"
        )));
    }
    let now = Target::of(console, &key).await?.current;
    if now.iter().chain([&old]).any(|entry| entry.lease.is_some()) {
        return Err(CommandError::usage(format!(
            "{key} has a lease, or had one at revision {to}, so it cannot be rolled back; change it in the program that writes it"
        )));
    }
    let rotated = console.client.secrets().rotated(&key.to_string()).await?;
    if rotated.contains_key(&key) {
        return Err(CommandError::usage(format!(
            "{key} belongs to a rotated login, so it cannot be rolled back; use `kvctl secret rotate`"
        )));
    }
    let mut draft = Draft {
        note: format!("rolled back to revision {to}"),
        revision: now.map_or(0, |entry| entry.modified.get()),
        ..Draft::of(Some(&old))
    };
    difference(console, &key, &mut draft).await
}

pub(in crate::console::pages) async fn save(console: &Console, request: &Request) -> Outcome {
    let (key, draft) = (request.key()?, Draft::submitted(request)?);
    match write(console, request, &key, &draft).await {
        Ok(Some(reply)) => Ok(reply),
        Ok(None) => review(console, request).await,
        Err(error) => Ok(editor(console, &key, &draft, Some(error)).await),
    }
}

/// `None`: the key has changed since the review, or a rollout of it has begun.
async fn write(
    console: &Console,
    request: &Request,
    key: &Key,
    draft: &Draft,
) -> Result<Option<Reply>, CommandError> {
    PlainWrite::check(&console.client, key).await?;
    let target = Target::of(console, key).await?;
    if target.revision() != draft.revision {
        return Ok(None);
    }
    let (value, client) = (draft.value()?, &console.client);
    let encrypts = offers_encryption(key, target.current.as_ref(), &value)
        && encryption::is_chosen(request, STORE_FIELD);
    let (expected, note) = (target.rights.expected(draft.revision), draft.note.clone());
    if target.way == Way::Propose {
        let (values, secrets) = if encrypts {
            (Vec::new(), vec![(key.clone(), secret::from_value(&value))])
        } else {
            (vec![(key.clone(), Some(value))], Vec::new())
        };
        return propose(console, key, values, secrets, note).await.map(Some);
    }
    if shown::check_rollout(console, request, vec![key])
        .await
        .is_err()
    {
        return Ok(None);
    }
    let saved = if encrypts {
        let options = SecretPutOptions {
            expected,
            note,
            ..SecretPutOptions::default()
        };
        let (secrets, secret) = (client.secrets(), secret::from_value(&value));
        let written = secrets.put_with(key.clone(), secret, options).await;
        written.map(|written| ("secrets-key", written.revision))
    } else {
        let options = PutOptions {
            expected,
            keep_lease: draft.revision != 0,
            note,
            ..PutOptions::default()
        };
        let written = client.put_with(key.clone(), value, options).await;
        written.map(|written| ("parameters-key", written.revision))
    };
    match saved {
        Ok((page, revision)) => {
            let message = Tone::Good.message(format!("Saved at revision {revision}."));
            Ok(Some(Reply::Done(Link::key(page, key), message)))
        }
        Err(WriteError::Conflict { .. }) if target.rights.may_list => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Compares the draft with the current value, and makes that the one that it replaces.
async fn difference(console: &Console, key: &Key, draft: &mut Draft) -> Outcome {
    let target = Target::of(console, key).await?;
    let current = &target.current;
    let write = PlainWrite::check(&console.client, key).await?;
    let schemas = schemas(console, key).await;
    if current.is_none() && draft.kind == ValueKind::Text {
        take_expected_kind(draft, &write, schemas.kind(key))?;
    }
    let value = draft.value()?;
    let revision = target.revision();
    let is_conflict = std::mem::replace(&mut draft.revision, revision) != revision;
    let output = Output::collecting();
    schemas.warn_about_unknown(&output, [key]);
    crate::similar_keys::warn(&output, &console.client, [key]).await;
    names::warn_unless_reported(&output, &console.client, key).await;
    let rollout = shown::warn_of_rollout(console, &output, &[key]).await;
    if !target.rights.may_read && (current.is_some() || !target.rights.may_list) {
        output.warn("your roles do not allow reading the value that this replaces");
    }
    let is_offered = offers_encryption(key, current.as_ref(), &value);
    let value = if is_offered {
        Value::Sealed(Default::default())
    } else {
        value
    };
    if target.rights.may_read {
        warn_about_refused(&output, &console.client, [(key, Some(&value))]).await;
    }
    let offer = html! {
        (shown::rollout_field(rollout))
        @if is_offered {
            (Tone::Neutral.message("This looks like a secret. If you encrypt it, services need the right to reveal it."))
            (encryption::choice("Store it", STORE_FIELD))
        }
    };
    let label = match target.way {
        Way::Propose => "Propose",
        Way::Save if is_conflict => "Replace their change",
        Way::Save => "Save",
    };
    let content = html! {
        @if is_conflict { (Tone::Bad.message(conflict(current.as_ref()))) }
        (warnings(output))
        (diff(current.as_ref().and_then(|entry| entry.value.as_ref()), Some(&value)))
        (draft.confirmation(key, label, offer))
    };
    let status = if is_conflict {
        StatusCode::CONFLICT
    } else {
        StatusCode::OK
    };
    Ok(Reply::with_status(
        status,
        format!("Review {}", keys::name(key.as_bytes())),
        content,
    ))
}

/// Gives the text of a new key the type of the key that it overrides, or else that of its schema.
fn take_expected_kind(
    draft: &mut Draft,
    write: &PlainWrite,
    of_schema: Option<ValueKind>,
) -> Result<(), CommandError> {
    let parse = |kind| value::parse(RawValue::Bytes(draft.text.clone().into()), Some(kind));
    if let Some((base, kind)) = write.inherited_kind() {
        parse(kind).map_err(|error| error.context(format_args!("{base} has the type {kind}")))?;
        (draft.kind, draft.is_text) = (kind, kind == ValueKind::Bytes);
    } else if let Some(kind) = of_schema.filter(|kind| parse(*kind).is_ok()) {
        (draft.kind, draft.is_text) = (kind, kind == ValueKind::Bytes);
    }
    Ok(())
}

/// If the present value is a password too, someone has already chosen plaintext. A secret would lose its lease.
fn offers_encryption(key: &Key, current: Option<&Entry>, value: &Value) -> bool {
    let is_secret = |value: &Value| looks_secret(&key.to_string(), value);
    let is_password = |value: &Value| is_secret(value) && !is_placeholder(value);
    let is_decided =
        |entry: &Entry| entry.lease.is_some() || entry.value.as_ref().is_some_and(is_password);
    is_secret(value) && !current.is_some_and(is_decided)
}

fn conflict(current: Option<&Entry>) -> String {
    match current {
        Some(entry) => format!(
            "Nothing was saved: {} changed this key at {} UTC (revision {}). Compare their value with yours.",
            entry.author,
            time::short(entry.at),
            entry.modified
        ),
        None => "Nothing was saved: the key has been deleted. Saving creates it again.".to_owned(),
    }
}

async fn editor(console: &Console, key: &Key, draft: &Draft, error: Option<CommandError>) -> Reply {
    let schemas = schemas(console, key).await;
    let above = html! {
        @if let Some(error) = &error { (Tone::Bad.message(error.for_console())) }
        @for expectation in schemas.expectations(key) { (Tone::Neutral.message(expectation.describe())) }
    };
    let form = draft.editor(
        &Link::key("parameters-review", key),
        &Link::key("parameters-key", key),
        above,
    );
    Reply::with_status(
        status(error.as_ref()),
        format!("Edit {}", keys::name(key.as_bytes())),
        form,
    )
}

fn new_key(key: &str, draft: &Draft, cancel: &Link, error: Option<CommandError>) -> Reply {
    let above = html! {
        @if let Some(error) = &error { (Tone::Bad.message(error.for_console())) }
        label {
            "Key"
            input name="key" value=(key) autocomplete="off" spellcheck="false" required autofocus;
            small { "Add @role:NAME or @node:NAME for a value that applies only there." }
        }
        (typed_mark())
    };
    let form = draft.editor(&Link::to("parameters-review"), cancel, above);
    Reply::with_status(status(error.as_ref()), "New setting", form)
}

fn status(error: Option<&CommandError>) -> StatusCode {
    error.map_or(StatusCode::OK, |_| StatusCode::UNPROCESSABLE_ENTITY)
}

/// A key that the operator can change in the editor.
struct Target {
    rights: KeyRights,
    way: Way,
    current: Option<Entry>,
}

impl Target {
    async fn of(console: &Console, key: &Key) -> Result<Self, CommandError> {
        let rights = KeyRights::ask(console, key).await?;
        let current = rights.current(console, key).await?;
        let way = rights
            .way(current.as_ref())
            .ok_or_else(|| may_not_write(key))?;
        if current.as_ref().is_some_and(Entry::is_secret) {
            return Err(CommandError::failed(format!(
                "{key} is a secret; replace it on its page, or with `kvctl secret put`"
            )));
        }
        Ok(Self {
            rights,
            way,
            current,
        })
    }

    /// 0 for a key that does not exist, as far as the operator can tell.
    fn revision(&self) -> u64 {
        self.current
            .as_ref()
            .map_or(0, |entry| entry.modified.get())
    }
}

async fn schemas(console: &Console, key: &Key) -> Schemas {
    Schemas::read_if_allowed(&console.client, &key.to_string()).await
}

const STORE_FIELD: &str = "store";
