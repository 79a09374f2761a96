//! The versions of all keys below a prefix, also of the deleted ones.

use std::{cmp::Reverse, collections::BTreeSet};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use holdfast_client::{self as sdk, Client, Key, RangeOptions, Revision, WatchItem, WatchOptions};
use serde_json::json;

use super::{History, VersionView, row};
use crate::{
    convert::{
        prefix::Prefix,
        view::{KeyView, join},
    },
    error::CommandError,
    selection::Selection,
    session::Session,
};

/// Newest first.
pub(super) async fn read(
    session: &Session,
    client: &Client,
    command: &History,
) -> Result<sdk::History, CommandError> {
    let keys = keys(session, client, &Prefix::of_key(&command.key)).await?;
    let read = |key| super::read(client, key, command.limit, !command.no_values);
    let each: Vec<_> = stream::iter(&keys)
        .map(read)
        .buffered(REQUESTS)
        .try_collect()
        .await?;
    let has_older = each.iter().any(|history| history.more);
    let mut versions = Vec::from_iter(each.into_iter().flat_map(|history| history.versions));
    versions.sort_by_key(|version| Reverse(version.entry.modified));
    let limit = command
        .limit
        .and_then(|it| usize::try_from(it).ok())
        .unwrap_or(usize::MAX);
    let more = has_older || versions.len() > limit;
    versions.truncate(limit);
    Ok(sdk::History { versions, more })
}

pub(super) fn show(
    session: &Session,
    prefix: &Key,
    history: &sdk::History,
) -> Result<(), CommandError> {
    let versions = history.versions.iter();
    if session.is_json() {
        let versions = versions.map(|it| join(KeyView::new(&it.entry.key), VersionView::new(it)));
        return session.output.json(&json!({ "prefix": prefix.to_string(), "versions": Vec::from_iter(versions), "more": history.more }));
    }
    let rows = versions.map(|version| {
        let [revision, when, author, kind, value, note] = row(version);
        [
            revision,
            when,
            author,
            version.entry.key.to_string(),
            kind,
            value,
            note,
        ]
    });
    session.output.rows(
        [
            "REVISION",
            "WHEN (UTC)",
            "AUTHOR",
            "KEY",
            "TYPE",
            "VALUE",
            "NOTE",
        ],
        rows.collect(),
    )
}

/// Only a replay of the changes names the keys that were deleted.
async fn keys(
    session: &Session,
    client: &Client,
    prefix: &Prefix,
) -> Result<BTreeSet<Key>, CommandError> {
    let options = RangeOptions {
        keys_only: true,
        ..RangeOptions::default()
    };
    let present = Selection::new(client, &session.output, prefix)
        .read(options)
        .await?;
    let mut keys = BTreeSet::from_iter(present.entries.into_iter().map(|entry| entry.key));
    let options = WatchOptions {
        from: Revision::new(1),
        give_up_after: Some(client.timeout()),
        ..WatchOptions::default()
    };
    let (mut watch, mut seen) = (client.watch(prefix.range(), options), 0);
    watch.established().await?;
    while seen < present.revision {
        watch.request_progress();
        seen = match watch.next().await? {
            WatchItem::Events { revision, events } => {
                keys.extend(events.into_iter().map(|event| event.entry.key));
                revision
            }
            WatchItem::Progress { revision } => revision,
            _ => {
                session.output.warn("older changes were removed from the history, so deleted keys are not shown; ask for such a key by name");
                break;
            }
        };
    }
    Ok(keys)
}

const REQUESTS: usize = 16;
