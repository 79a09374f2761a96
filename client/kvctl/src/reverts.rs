//! Warns of writes that revert a rollout.

use std::collections::BTreeSet;

use holdfast_client::{Capability, Client, Key, KeyRange, RangeOptions, ReadError};
use holdfast_model::rollout::unstaged;

use crate::output::Output;

/// Returns the revision at which the newest of these rollouts has begun, or 0. Says nothing about keys that the caller may not list.
pub(crate) async fn warn<'a>(
    output: &Output,
    client: &Client,
    written: impl IntoIterator<Item = &'a Key>,
) -> u64 {
    let written = BTreeSet::from_iter(written.into_iter().map(Key::as_bytes));
    let staged = in_rollouts(client, &written).await.unwrap_or_default();
    for (key, _) in &staged {
        output.warn(format_args!(
            "a rollout is changing {key}; writing or deleting this key reverts the whole rollout"
        ));
    }
    let revisions = staged.iter().map(|(_, revision)| *revision);
    revisions.max().unwrap_or(0)
}

/// The keys that have the new value of a rollout beside them, with the revision of that value.
async fn in_rollouts(
    client: &Client,
    keys: &BTreeSet<&[u8]>,
) -> Result<Vec<(Key, u64)>, ReadError> {
    let Some((first, last)) = keys.first().zip(keys.last()) else {
        return Ok(Vec::new());
    };
    let common = first
        .iter()
        .zip(*last)
        .take_while(|(one, other)| one == other);
    let range = KeyRange::prefix(&first[..common.count()]);
    let mut found = Vec::new();
    for range in client.access().allowed(Capability::List, range).await? {
        let options = RangeOptions {
            keys_only: true,
            ..RangeOptions::default()
        };
        let mut pages = client.pages(range, options);
        while let Some(page) = pages.next().await? {
            for entry in &page.entries {
                let key = unstaged(entry.key.as_bytes()).filter(|it| keys.contains(it));
                let key = key.and_then(|it| Key::new(it).ok());
                found.extend(key.map(|key| (key, entry.modified.get())));
            }
        }
    }
    Ok(found)
}
