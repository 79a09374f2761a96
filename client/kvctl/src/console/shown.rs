//! A button acts on the state that its page has shown.
//!
//! Its form carries that state, usually as a revision. The action compares it with the present one, and then writes on the
//! condition that the present one still holds.

use std::fmt::Display;

use holdfast_client::{Capability, Key};
use maud::{Html, html};

use super::{request::Request, state::Console};
use crate::{error::CommandError, output::Output, remarks};

/// The field with the state that a form acts on.
pub(super) fn field(state: impl Display) -> Html {
    html! { input type="hidden" name=(STATE) value=(state); }
}

/// Fails unless the form has carried the `present` state. `change` says what has happened otherwise.
pub(super) fn check(
    request: &Request,
    present: impl Display,
    change: impl Display,
) -> Result<(), CommandError> {
    if request.text(STATE) == present.to_string() {
        Ok(())
    } else {
        Err(refusal(change))
    }
}

/// The state of a form that has carried a revision.
pub(super) fn revision(request: &Request) -> Result<u64, CommandError> {
    request.required(STATE)
}

pub(super) fn refusal(change: impl Display) -> CommandError {
    CommandError::failed(format!(
        "{change} since the page was shown; nothing was done, look at the page again"
    ))
}

/// [`remarks::warn_before`], for the keys that the operator may know about. Asking for others could be a denial in the audit log.
pub(super) async fn warn_of_rollout(console: &Console, output: &Output, written: &[&Key]) -> u64 {
    let mut known = Vec::new();
    for key in written {
        for capability in [Capability::List, Capability::Write, Capability::Delete] {
            if console.may(capability, key).await.unwrap_or(true) {
                known.push(*key);
                break;
            }
        }
    }
    if known.is_empty() {
        return 0;
    }
    remarks::warn_before(output, &console.client, known).await
}

/// The field for the result of [`warn_of_rollout`]. A form reverts only a rollout of which its page has warned.
pub(super) fn rollout_field(revision: u64) -> Html {
    html! { input type="hidden" name=(ROLLOUT) value=(revision); }
}

/// Fails if writing these keys would revert another rollout.
pub(super) async fn check_rollout(
    console: &Console,
    request: &Request,
    written: Vec<&Key>,
) -> Result<(), CommandError> {
    let output = Output::collecting();
    let newest = warn_of_rollout(console, &output, &written).await;
    if newest <= request.optional(ROLLOUT)?.unwrap_or(0) {
        return Ok(());
    }
    Err(CommandError::failed(format!(
        "{}. Nothing was changed, because the page had not said so; open it again",
        output.into_warnings().join(". ")
    )))
}

pub(super) const STATE: &str = "shown";
const ROLLOUT: &str = "reverts";
