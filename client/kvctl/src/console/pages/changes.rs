//! Proposals and rollouts.

pub(super) mod proposal;
pub(super) mod rollout;

use std::cmp::Reverse;

use holdfast_client::{Capability, ChangeState, ProposedChange, Rollout};
use maud::html;

use super::{Outcome, Reply};
use crate::console::{
    request::Request,
    state::Console,
    view::{Tone, field, paged, table},
};
use crate::error::CommandError;

pub(super) async fn list(console: &Console, request: &Request) -> Outcome {
    let prefix = request.text("prefix");
    let readable = async |folder: &str, prefix: &str| {
        let allowed = console
            .allowed_prefixes(Capability::Read, format!("{folder}{prefix}").as_bytes())
            .await?;
        let parts = allowed
            .iter()
            .map(|part| String::from_utf8_lossy(&part[folder.len()..]).into_owned());
        Ok::<Vec<String>, CommandError>(parts.collect())
    };
    let with_proposals = readable(ProposedChange::PREFIX, &prefix).await?;
    // A rollout may be of a shorter prefix than its keys.
    let with_rollouts = readable(
        Rollout::PREFIX,
        prefix.split('/').next().unwrap_or_default(),
    )
    .await?;
    let (may_read_proposals, may_read_rollouts) =
        (!with_proposals.is_empty(), !with_rollouts.is_empty());
    let (mut proposals, mut rollouts) = (Vec::new(), Vec::new());
    for part in &with_proposals {
        proposals.extend(console.client.changes().list(part).await?);
    }
    for part in &with_rollouts {
        rollouts.extend(console.client.rollouts().list(part).await?);
    }
    rollouts.retain(|rollout| rollout.prefix.starts_with(&prefix));
    proposals.sort_by_key(|found| {
        (
            found.change.state != ChangeState::Proposed,
            Reverse(found.revision),
        )
    });
    rollouts.sort_by_key(|rollout| !rollout.state.is_active());
    let (shown, links) = paged(&proposals, request, request.link("changes", &["prefix"]))?;
    let denied =
        |what: &str| Tone::Neutral.message(format!("Your roles do not allow reading {what} here."));
    let content = html! {
        form.row action="changes" role="search" {
            (field("Prefix", "prefix", &prefix, "All keys"))
            button { "Show" }
        }
        div id="changes" data-live {
            h2 { "Rollouts" }
            @if may_read_rollouts {
                @let rows = html! { @for rollout in &rollouts { (rollout::row(rollout)) } };
                (table(&["State", "Prefix", "Step", "New values", "Note"], "There are no rollouts.", rows))
            } @else { (denied("rollouts")) }
            h2 { "Proposals" }
            @if may_read_proposals {
                @let rows = html! { @for found in shown { (proposal::row(found)) } };
                (table(&["State", "Name", "Changes", "When (UTC)", "By", "Note"], "There are no proposals.", rows))
                (links)
            } @else { (denied("proposals")) }
        }
    };
    Ok(Reply::page("Changes", content))
}
