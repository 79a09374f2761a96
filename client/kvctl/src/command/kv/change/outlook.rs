//! What the approval of a proposal would meet.

use std::future::ready;

use futures::{StreamExt as _, stream};
use holdfast_client::{Client, Key, ProposedChange, ProposedKey, ReadError, StoredChange};

use super::CONCURRENT_READS;
use crate::{output::Output, remarks, schemas};

pub(crate) struct ApprovalOutlook {
    /// True only if a node has said that the caller's approval would succeed.
    pub(crate) would_succeed: Result<bool, ReadError>,
    /// The result of [`remarks::warn_before`].
    pub(crate) rollout: u64,
}

/// Warns about keys that have changed since, and about values that would be refused. Readers get these warnings too. If there
/// is none, a node rehearses the caller's approval.
pub(crate) async fn warn_about_proposal(
    output: &Output,
    client: &Client,
    found: &StoredChange,
) -> ApprovalOutlook {
    let has_changed = warn_about_changed(output, client, &found.change).await;
    let keys = found.change.keys.iter();
    let keys: Vec<_> = keys
        .filter_map(|proposed| Some((Key::new(&proposed.key).ok()?, &proposed.value)))
        .collect();
    let written = Vec::from_iter(keys.iter().map(|(key, _)| key));
    let rollout = remarks::warn_before(output, client, written).await;
    let values = keys.iter().map(|(key, value)| (key, value.as_ref()));
    let breaks_rules = schemas::warn_about_refused(output, client, values).await;
    let would_succeed = if has_changed || breaks_rules {
        Ok(false)
    } else {
        rehearse(output, client, found).await
    };
    ApprovalOutlook {
        would_succeed,
        rollout,
    }
}

/// Returns whether a key has changed since it was proposed.
async fn warn_about_changed(output: &Output, client: &Client, change: &ProposedChange) -> bool {
    let checks = change.keys.iter().map(|it| changed_key(client, it));
    let checks = stream::iter(Vec::from_iter(checks)).buffered(CONCURRENT_READS);
    let changed: Vec<_> = checks.filter_map(ready).collect().await;
    for key in &changed {
        output.warn(format_args!(
            "{key} has changed since it was proposed, so the proposal cannot be approved"
        ));
    }
    !changed.is_empty()
}

/// `None` also if the key cannot be read.
async fn changed_key<'a>(client: &Client, proposed: &'a ProposedKey) -> Option<&'a str> {
    let present = client.get(proposed.key.as_str()).await.ok()?;
    let revision = present.map_or(0, |found| found.entry.modified.get());
    (revision != proposed.replaces).then_some(&proposed.key)
}

/// Returns whether a node would accept it. Many who look at a proposal may not approve it, so that is worth no warning.
async fn rehearse(
    output: &Output,
    client: &Client,
    found: &StoredChange,
) -> Result<bool, ReadError> {
    let preview = client.changes().preview(found).await?;
    if !preview.problem.is_empty() {
        output.warn(format_args!(
            "an approval would be refused: {}",
            preview.problem
        ));
    }
    Ok(!preview.is_denied && preview.problem.is_empty())
}
