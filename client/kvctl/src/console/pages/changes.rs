//! Proposals and rollouts.

pub(super) mod control;
mod instances;
pub(super) mod proposal;
pub(super) mod rollout;

use std::cmp::Reverse;

use holdfast_client::{Capability, ChangeState, Key, ProposedChange, Value};
use maud::{Html, html};

use super::{Outcome, Reply};
use crate::console::{
    request::{Link, Request},
    state::Console,
    view::{Tone, field, paged, table, typed_mark},
};
use crate::error::CommandError;

pub(super) async fn list(console: &Console, request: &Request) -> Outcome {
    let prefix = request.text("prefix");
    let folder = format!("{}{prefix}", ProposedChange::PREFIX);
    let with_proposals = console
        .allowed_prefixes(Capability::Read, folder.as_bytes())
        .await?;
    let mut proposals = Vec::new();
    for part in &with_proposals {
        let part = String::from_utf8_lossy(&part[ProposedChange::PREFIX.len()..]);
        proposals.extend(console.client.changes().list(&part).await?);
    }
    let mut rollouts = rollout::readable(console, &prefix).await?;
    proposals.sort_by_key(|found| {
        (
            found.change.state != ChangeState::Proposed,
            Reverse(found.revision),
        )
    });
    if let Some(rollouts) = &mut rollouts {
        // The page of an app has its trials.
        rollouts.retain(|rollout| holdfast_app::AppName::of_prefix(&rollout.prefix).is_none());
        rollouts.sort_by_key(|rollout| !rollout.state.is_active());
    }
    let (shown, links) = paged(&proposals, request, request.link("changes", &["prefix"]))?;
    let denied =
        |what: &str| Tone::Neutral.message(format!("Your roles do not allow reading {what} here."));
    let content = html! {
        form.row action="changes" role="search" {
            (field("Prefix", "prefix", &prefix, "All keys"))
            (typed_mark())
            button { "Show" }
        }
        div id="changes" {
            h2 { "Rollouts" }
            @if let Some(rollouts) = &rollouts {
                @let rows = html! { @for rollout in rollouts { (rollout::row(rollout)) } };
                (table(&["State", "Prefix", "Step", "New values", "Note"], "There are no rollouts.", rows))
            } @else { (denied("rollouts")) }
            h2 { "Proposals" }
            @if !with_proposals.is_empty() {
                @let rows = html! { @for found in shown { (proposal::row(found)) } };
                (table(&["State", "Name", "Changes", "When (UTC)", "By", "Note"], "There are no proposals.", rows))
                (links)
            } @else { (denied("proposals")) }
        }
    };
    Ok(Reply::page("Changes", content))
}

/// If a new value is a secret that the operator may reveal, a link to the page of its `staged` key.
async fn reveal_link(
    console: &Console,
    value: Option<&Value>,
    staged: Option<Key>,
) -> Result<Html, CommandError> {
    Ok(html! {
        @if let (Some(Value::Sealed(_)), Some(staged)) = (value, staged) {
            @if console.may(Capability::Reveal, &staged).await? {
                p { a href=(Link::key("secrets-key", &staged)) { "Reveal the new secret" } }
            }
        }
    })
}

const NOT_READABLE: &str = "Your roles do not allow reading all keys of this change.";
