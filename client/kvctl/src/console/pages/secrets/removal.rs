//! Deleting a secret, which a rollback undoes, and destroying one of its versions, which nothing undoes.

use holdfast_client::{DestroyOptions, Entry, Key, Revision, Version, kv::OverrideChoice};
use maud::{Html, html};

use crate::{
    console::{
        pages::{Outcome, Reply, parameters::detail},
        request::{Link, Request},
        rights::KeyRights,
        shown,
        state::Console,
        view::{Tone, field, keys, select, warnings},
    },
    error::CommandError,
    output::Output,
};

pub(super) async fn delete_button(console: &Console, entry: &Entry) -> Html {
    let output = Output::collecting();
    let rollout = shown::warn_of_rollout(console, &output, &[&entry.key]).await;
    let name = keys::name(entry.key.as_bytes());
    let mut question =
        format!("Delete {name}? Its overrides stay, and its versions stay in the history.");
    for warning in output.into_warnings() {
        question += &format!("\nWarning: {warning}.");
    }
    let action =
        Link::key("secrets-delete", &entry.key).with("revision", entry.modified.to_string());
    html! {
        form method="post" action=(action) data-confirm=(question) data-keep {
            (shown::rollout_field(rollout))
            button.danger { "Delete" }
        }
    }
}

/// Deletes it like any key, and returns to its versions.
pub(in crate::console::pages) async fn delete(console: &Console, request: &Request) -> Outcome {
    Ok(match detail::delete(console, request).await? {
        Reply::Done(_, result) => Reply::Done(Link::key("secrets-key", &request.key()?), result),
        other => other,
    })
}

/// Empty for a version without an encryption key. Only a history with values tells that of all versions.
pub(super) fn destroy_link(version: &Version, has_values: bool) -> Html {
    // A version from before the key was a secret has no digest.
    let is_encrypted = version.entry.is_secret() && !version.digest.is_empty();
    let is_kept = !version.deleted && !version.destroyed;
    let link = link(&version.entry.key, version.entry.modified);
    html! {
        @if is_kept && (is_encrypted || !has_values) { a.button href=(link) { "Destroy" } }
    }
}

/// A page of its own, so that the question does not depend on the script.
pub(in crate::console::pages) async fn confirm(console: &Console, request: &Request) -> Outcome {
    let (key, revision) = (request.key()?, revision(request)?);
    let (output, mut rollout) = (Output::collecting(), 0);
    if may_be_current(console, &key, revision).await? {
        output.warn("destroying the current version also deletes the key, so agents and services drop the secret");
        rollout = shown::warn_of_rollout(console, &output, &[&key]).await;
    }
    let content = html! {
        form.card.stack method="post" action=(link(&key, revision)) {
            p {
                "This destroys the version of revision " (revision) " permanently. Backups made earlier still contain it, "
                "and people who have revealed it still know it. Change the password where it is used, too."
            }
            (warnings(output))
            (shown::rollout_field(rollout))
            p { "An override for a node or a role may have the same value. To compare them, you must be allowed to reveal both." }
            (select("Overrides", "overrides", Some("destroy those with the same value"), &[DESTROY_ALL, KEEP_ALL], ""))
            (field("Note for the history, not encrypted", "note", "", "Why is it destroyed?"))
            div.actions {
                button.danger { "Destroy" }
                a.button href=(Link::key("secrets-key", &key)) { "Cancel" }
            }
        }
    };
    let title = format!("Destroy a version of {}", keys::name(key.as_bytes()));
    Ok(Reply::page(title, content))
}

pub(in crate::console::pages) async fn destroy(console: &Console, request: &Request) -> Outcome {
    let (key, revision) = (request.key()?, revision(request)?);
    if may_be_current(console, &key, revision).await? {
        shown::check_rollout(console, request, vec![&key]).await?;
    }
    let result = destroy_version(console, request, &key, revision).await?;
    Ok(Reply::Done(Link::key("secrets-key", &key), result))
}

async fn destroy_version(
    console: &Console,
    request: &Request,
    key: &Key,
    revision: Revision,
) -> Result<Html, CommandError> {
    let options = DestroyOptions {
        revision: Some(revision),
        note: request.text("note"),
    };
    let overrides = match request.text("overrides").as_str() {
        DESTROY_ALL => OverrideChoice::Destroy,
        KEEP_ALL => OverrideChoice::Keep,
        _ => OverrideChoice::SameValue,
    };
    let secrets = console.client.secrets();
    let destroyed = secrets.destroy_with_overrides(key.clone(), options, overrides);
    let destroyed = destroyed.await?;
    let mut result = format!(
        "The version of revision {revision} was destroyed. Backups made earlier still contain it."
    );
    for key in &destroyed.destroyed_overrides {
        result += &format!(" It was also destroyed in the override {key}.");
    }
    for key in &destroyed.kept_overrides {
        result += &format!(" The override {key} stays.");
    }
    Ok(Tone::Good.message(result))
}

async fn may_be_current(
    console: &Console,
    key: &Key,
    revision: Revision,
) -> Result<bool, CommandError> {
    let rights = KeyRights::ask(console, key).await?;
    let current = rights.current(console, key).await?;
    Ok(!rights.may_list || current.is_some_and(|entry| entry.modified == revision))
}

/// Without a revision, the cluster would destroy all versions.
fn revision(request: &Request) -> Result<Revision, CommandError> {
    request.revision("revision")?.ok_or_else(|| {
        CommandError::usage(
            "no version is selected; nothing was destroyed, choose one on the page of the secret",
        )
    })
}

fn link(key: &Key, revision: Revision) -> Link {
    Link::key("secrets-destroy", key).with("revision", revision.to_string())
}

const DESTROY_ALL: &str = "destroy all";
const KEEP_ALL: &str = "keep all";
