//! The versions of all keys in a range, also of the deleted ones.

use std::{cmp::Reverse, collections::BTreeSet};

use futures::{StreamExt as _, TryStreamExt as _, future::BoxFuture, stream};
use holdfast_proto::{Key, KeyRange, Revision};

use super::{History, HistoryOptions};
use crate::{Client, Page, ReadError, WatchError, WatchItem, WatchOptions};

/// The history of a range, and how complete it is.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RangeHistory {
    /// Whole revisions, newest first, and by key within each.
    pub history: History,
    /// Keys that were deleted before this revision are missing.
    pub deletions_from: u64,
}

impl Client {
    /// The versions of the keys in `present`, and of those that were deleted from `range`, up to the revision of `present`.
    #[doc(hidden)]
    pub fn range_history(
        &self,
        range: KeyRange,
        present: Page,
        mut options: HistoryOptions,
    ) -> BoxFuture<'_, Result<RangeHistory, ReadError>> {
        Box::pin(async move {
            let changed = self.changed_keys(range, present.revision).await;
            let (mut keys, deletions_from) = changed.map_err(read_error)?;
            keys.extend(present.entries.into_iter().map(|entry| entry.key));
            // A later revision would appear only for the keys that are read after it.
            let end = Revision::after(Revision::new(present.revision));
            options.before = Some(options.before.map_or(end, |before| before.min(end)));
            let each = stream::iter(keys).map(|key| self.key_history(key, options.clone()));
            let each = each.buffered(CONCURRENT_REQUESTS).try_collect().await?;
            Ok(RangeHistory {
                history: merge(each, options.limit),
                deletions_from,
            })
        })
    }

    /// Only a replay of the changes names the deleted keys. Also returns the revision at which the replay has begun.
    async fn changed_keys(
        &self,
        range: KeyRange,
        until: u64,
    ) -> Result<(BTreeSet<Key>, u64), WatchError> {
        let (mut keys, mut from) = (BTreeSet::new(), 1);
        'replay: while from <= until {
            let options = WatchOptions {
                from: Revision::new(from),
                give_up_after: Some(self.timeout()),
                ..WatchOptions::default()
            };
            let (mut watch, mut seen) = (self.watch(range.clone(), options), 0);
            watch.established().await?;
            while seen < until {
                watch.request_progress();
                seen = match watch.next().await? {
                    WatchItem::Events { revision, events } => {
                        keys.extend(events.into_iter().map(|event| event.entry.key));
                        revision
                    }
                    WatchItem::Progress { revision } => revision,
                    WatchItem::Reset { .. } => {
                        let oldest = watch.oldest_retained;
                        from = if oldest > from { oldest } else { until + 1 };
                        continue 'replay;
                    }
                };
            }
            break;
        }
        Ok((keys, from))
    }
}

/// Never splits a revision, because the next page begins before the last revision of this one.
fn merge(histories: Vec<History>, limit: u64) -> History {
    let has_older = histories.iter().any(|history| history.more);
    let mut versions = Vec::from_iter(histories.into_iter().flat_map(|history| history.versions));
    versions.sort_by_key(|version| Reverse(version.entry.modified));
    let all = versions.len();
    let last = usize::try_from(limit).ok().and_then(|it| it.checked_sub(1));
    if let Some(last) = last.and_then(|index| versions.get(index)) {
        let oldest = last.entry.modified;
        versions.retain(|version| version.entry.modified >= oldest);
    }
    let more = has_older || versions.len() < all;
    History { versions, more }
}

fn read_error(error: WatchError) -> ReadError {
    match error {
        WatchError::Unreachable { waited, last } => ReadError::Unreachable { waited, last },
        WatchError::Unauthorized { message } => ReadError::Unauthorized { message },
        WatchError::Denied { message } => ReadError::Denied { message },
        WatchError::Refused { reason, message } => ReadError::Refused { reason, message },
        WatchError::Invalid { message } => ReadError::Invalid { message },
    }
}

const CONCURRENT_REQUESTS: usize = 16;
