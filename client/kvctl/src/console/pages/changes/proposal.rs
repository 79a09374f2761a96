//! A proposal: its difference, and the decision. Only the revision that the page has shown is decided.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use holdfast_client::{Capability, ChangeState, Key, ProposedKey, Secret, StoredChange, Value};
use holdfast_model::proposal::secret_key;
use maud::{Html, html};

use super::{NOT_READABLE, reveal_link};
use crate::{
    command::kv::change::{
        self,
        outlook::warn_about_proposal,
        show::{authors, replaced},
    },
    console::{
        pages::{Outcome, Reply},
        request::{Link, Request},
        shown,
        state::Console,
        view::{Tone, diff::diff, field, keys, shorten, warnings},
    },
    convert::{
        text::{count, escape},
        time,
    },
    error::CommandError,
    output::Output,
};

pub(super) fn row(found: &StoredChange) -> Html {
    html! {
        tr {
            td { (badge(found.change.state)) }
            td.wrap { a href=(Link::key("changes-proposal", &found.key)) { (name(found)) } }
            td { (count(found.change.keys.len() as u64, "key")) }
            td.faint { (time::short(found.at)) }
            td.faint { (escape(&authors(found))) }
            td.wrap { (shorten(&escape(&found.change.note), NOTE_CHARACTERS)) }
        }
    }
}

pub(in crate::console::pages) async fn show(console: &Console, request: &Request) -> Outcome {
    let found = find(console, request).await?;
    let change = &found.change;
    let is_open = change.state == ChangeState::Proposed;
    let differences = change.keys.iter().map(|it| difference(console, &found, it));
    let differences = stream::iter(Vec::from_iter(differences)).buffered(change::CONCURRENT_READS);
    let differences: Vec<_> = differences.try_collect().await?;
    let may_read = differences.iter().all(Option::is_some);
    let may_reject = is_open && console.may(Capability::Write, &found.key).await?;
    let output = Output::collecting();
    let (mut would_succeed, mut rollout) = (Ok(false), 0);
    if is_open && may_read {
        let outlook = warn_about_proposal(&output, &console.client, &found).await;
        would_succeed = outlook.would_succeed;
        rollout = outlook.rollout;
    }
    let is_own = console.operator.lock().identity == found.author;
    let action = |page| Link::key(page, &found.key);
    let content = html! {
        p { (badge(change.state)) " by " (escape(&authors(&found))) ", " (time::short(found.at)) " UTC" }
        @for text in [&change.note, &change.reason] { @if !text.is_empty() { (Tone::Neutral.quote(text)) } }
        (warnings(output))
        @for difference in differences.iter().flatten() { (difference) }
        @if !may_read { (Tone::Neutral.message(NOT_READABLE)) }
        @if is_open && is_own {
            (Tone::Neutral.message("This is your own proposal, so another person has to approve it."))
        } @else if let Err(error) = &would_succeed {
            (Tone::Warning.message(format!("Approve is not offered, because no node has said that it would succeed: {error}")))
        } @else if let Ok(true) = would_succeed {
            form.actions method="post" action=(action("changes-approve")) data-keep {
                (shown::field(found.revision))
                (shown::rollout_field(rollout))
                button.primary { "Approve" }
            }
        }
        @if may_reject {
            form.row method="post" action=(action("changes-reject")) data-keep {
                (shown::field(found.revision))
                (field("Reason", "reason", "", "Why not?"))
                button { @if is_own { "Withdraw" } @else { "Reject" } }
            }
        }
    };
    Ok(Reply::page(format!("Proposal {}", name(&found)), content))
}

/// `None` if the operator may not read the key.
async fn difference(
    console: &Console,
    found: &StoredChange,
    proposed: &ProposedKey,
) -> Result<Option<Html>, CommandError> {
    let key = Key::new(&proposed.key).map_err(|error| CommandError::failed(error.to_string()))?;
    if !console.may(Capability::Read, &key).await? {
        return Ok(None);
    }
    let before = replaced(&console.client, &key, proposed).await?;
    let staged = secret_key(&found.key, key.as_bytes()).ok();
    let link = reveal_link(console, proposed.value.as_ref(), staged).await?;
    Ok(Some(html! {
        h2 { (keys::name(key.as_bytes())) }
        (diff(before.as_ref(), proposed.value.as_ref()))
        (link)
    }))
}

/// Proposes the new value of one key, which is in one of the two lists.
pub(in crate::console::pages) async fn propose(
    console: &Console,
    key: &Key,
    values: Vec<(Key, Option<Value>)>,
    secrets: Vec<(Key, Secret)>,
    note: String,
) -> Outcome {
    let changes = console.client.changes();
    let proposed = changes.propose_with_secrets(change::folder(key), values, secrets, note);
    Ok(Reply::Done(
        Link::key("changes-proposal", &proposed.await?),
        Tone::Good.message("Proposed. Another person has to approve it."),
    ))
}

pub(in crate::console::pages) async fn approve(console: &Console, request: &Request) -> Outcome {
    let found = find_shown(console, request).await?;
    let written = Vec::from_iter(found.change.keys.iter().flat_map(|it| Key::new(&it.key)));
    shown::check_rollout(console, request, written.iter().collect()).await?;
    let revision = console.client.changes().approve(&found).await?;
    Ok(done(&found, format!("Applied at revision {revision}.")))
}

pub(in crate::console::pages) async fn reject(console: &Console, request: &Request) -> Outcome {
    let found = find_shown(console, request).await?;
    console
        .client
        .changes()
        .reject(&found, request.text("reason"))
        .await?;
    Ok(done(&found, "Rejected.".to_owned()))
}

fn done(found: &StoredChange, message: String) -> Reply {
    Reply::Done(
        Link::key("changes-proposal", &found.key),
        Tone::Good.message(message),
    )
}

async fn find(console: &Console, request: &Request) -> Result<StoredChange, CommandError> {
    let found = console.client.changes().get(&request.key()?).await?;
    found.ok_or_else(|| CommandError::failed("there is no such proposal; select one from the list"))
}

async fn find_shown(console: &Console, request: &Request) -> Result<StoredChange, CommandError> {
    let found = find(console, request).await?;
    shown::check(request, found.revision, "someone has decided this proposal")?;
    Ok(found)
}

fn name(found: &StoredChange) -> String {
    escape(&change::name(&found.key))
}

fn badge(state: ChangeState) -> Html {
    let tone = match state {
        ChangeState::Proposed => Tone::Warning,
        ChangeState::Approved => Tone::Good,
        ChangeState::Emergency => Tone::Bad,
        _ => Tone::Neutral,
    };
    tone.badge(state.as_str())
}

const NOTE_CHARACTERS: usize = 200;
