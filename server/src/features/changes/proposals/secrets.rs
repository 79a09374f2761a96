//! The secrets of a proposal begin and end with it, so an approval applies exactly what the reviewer could reveal.

use std::collections::BTreeSet;

use holdfast_kernel::admission::{
    Actor, Failure,
    review::{Review, broken},
};
use holdfast_model::{
    proposal::{self, ChangeState, ProposedChange},
    record::{Violation, require},
};
use holdfast_proto::Key;

use crate::features::changes::{is_secret, text};

/// Checks the changed `secrets`, after the changed `proposals` have passed their review.
pub(super) fn review(
    review: &Review<'_>,
    proposals: &[&Key],
    secrets: &[&Key],
) -> Result<(), Failure> {
    let mut explained = BTreeSet::new();
    for key in proposals {
        explained.extend(check_proposal(review, key).map_err(broken(key))?);
    }
    for key in secrets.iter().filter(|key| !explained.contains(**key)) {
        match (review.after.get(key.as_bytes()), review.actor) {
            // Its proposal, if it still has one, can then only be rejected.
            (None, Actor::Client(caller)) => {
                caller.permit(review.before).destroy(key.as_bytes())?
            }
            _ => {
                let why = "a proposed secret cannot be edited; make a new proposal";
                return Err(broken(key)(Violation(why.to_owned())));
            }
        }
    }
    Ok(())
}

/// Returns the secrets that may change together with a proposal.
fn check_proposal(review: &Review<'_>, key: &Key) -> Result<Vec<Key>, Violation> {
    let Some(entry) = review.after.get(key.as_bytes()) else {
        return Ok(Vec::new());
    };
    let change = ProposedChange::from_json(text(entry))?;
    let secrets = change.secret_keys(key)?;
    for secret in &secrets {
        let name = secret.as_bytes();
        if change.state == ChangeState::Proposed {
            let is_new = review.before.get(name).is_none() && is_secret(review.after, name);
            require(is_new && proposal::unstaged(name).is_some(), || {
                format!("its secret {secret} is missing; make the proposal with `kvctl`")
            })?;
        } else {
            require(review.after.get(name).is_none(), || {
                "the secrets of a proposal end together with it; use `kvctl change reject`"
                    .to_owned()
            })?;
        }
    }
    Ok(secrets)
}
