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

pub(super) async fn list(console: &Console, request: &Request) -> Outcome {
    let prefix = request.text("prefix");
    let may_read = async |folder: &str, prefix: &str| {
        console
            .may_below(Capability::Read, format!("{folder}{prefix}").as_bytes())
            .await
    };
    let may_read_proposals = may_read(ProposedChange::PREFIX, &prefix).await?;
    let may_read_rollouts = may_read(
        Rollout::PREFIX,
        prefix.split('/').next().unwrap_or_default(),
    )
    .await?;
    let (mut proposals, mut rollouts) = (Vec::new(), Vec::new());
    if may_read_proposals {
        proposals = console.client.changes().list(&prefix).await?;
    }
    if may_read_rollouts {
        rollouts = console.client.rollouts().list(&prefix).await?;
    }
    proposals.sort_by_key(|found| {
        (
            found.change.state != ChangeState::Proposed,
            Reverse(found.revision),
        )
    });
    rollouts.sort_by_key(|rollout| !rollout.state.is_active());
    let (shown, links) = paged(&proposals, request, request.link("changes", &["prefix"]))?;
    let denied = |what: &str| {
        Tone::Neutral.message(format!(
            "Your roles do not allow reading all {what} here. Try a longer prefix."
        ))
    };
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
