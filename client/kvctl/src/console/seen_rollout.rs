//! A form reverts only a rollout of which its page has warned. It carries the revision at which that rollout has begun.

use holdfast_client::Key;
use maud::{Markup, html};

use super::{request::Request, state::Console};
use crate::{error::CommandError, output::Output, remarks};

/// The field for the result of [`remarks::warn_before`].
pub(super) fn field(revision: u64) -> Markup {
    html! { input type="hidden" name=(FIELD) value=(revision); }
}

/// Fails if writing these keys would revert another rollout.
pub(super) async fn check(
    console: &Console,
    request: &Request,
    written: Vec<&Key>,
) -> Result<(), CommandError> {
    let output = Output::collecting();
    let newest = remarks::warn_before(&output, &console.client, written).await;
    if newest <= request.optional(FIELD)?.unwrap_or(0) {
        return Ok(());
    }
    Err(CommandError::failed(format!(
        "{}. Nothing was changed, because the page had not said so; open it again",
        output.into_warnings().join(". ")
    )))
}

const FIELD: &str = "reverts";
