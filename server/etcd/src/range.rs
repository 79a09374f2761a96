//! Range reads with etcd's options, at the current or an older revision.
//!
//! Filters and sorting apply to the whole range, and the limit applies last. Without filters and
//! sorting, the limit applies while reading, like in etcd.

use std::{cmp::Ordering, sync::Arc, time::Instant};

use bytes::Bytes;
use holdfast_core::{State, ValueLocation, VersionAt};
use holdfast_disk::{HistoryError, Store};
use holdfast_kernel::{
    access::{Caller, Permit},
    api::history::on_blocking_thread,
    context::{NodeContext, range_counts::Visible},
    status,
};
use holdfast_proto::{
    Revision,
    etcd::{
        etcdserverpb::{
            RangeRequest, RangeResponse, ResponseHeader,
            range_request::{SortOrder, SortTarget},
        },
        mvccpb::KeyValue,
    },
};
use tonic::Status;

use super::{EtcdApi, check, convert, error, permit, secret_filter};

impl EtcdApi {
    /// `KV.Range`.
    pub(super) async fn range(
        &self,
        caller: &Caller,
        request: RangeRequest,
        deadline: Instant,
    ) -> Result<RangeResponse, Status> {
        check::range(&request)?;
        if request.serializable {
            self.wait_for_own_writes(deadline).await
        } else {
            self.barrier(deadline).await?
        }
        let may = |_: &State, permit: &Permit| permit::range(permit, &request);
        self.permit(caller, deadline, may).await?;
        if is_single(&request) {
            let (revision, pair) = self
                .context
                .read(|state| (state.revision(), single(state, request)));
            return Ok(RangeResponse {
                count: i64::from(pair.is_some()),
                kvs: pair.flatten().into_iter().collect(),
                header: self.header(revision),
                more: false,
            });
        }
        let state = self.view();
        let revision = state.revision();
        let mut answer = self.range_of(state, &request).await?;
        answer.header = self.header(revision);
        Ok(answer)
    }

    /// Answers a validated request from `state`. The response has no header yet.
    pub(super) async fn range_of(
        &self,
        state: State,
        request: &RangeRequest,
    ) -> Result<RangeResponse, Status> {
        let revision = match older_revision(request, &state) {
            Some(revision) => revision.get(),
            None if is_large(request, &state) => state.revision(),
            None => return at(&self.context, &state, request, state.revision()),
        };
        let (context, request) = (Arc::clone(&self.context), request.clone());
        on_blocking_thread(move || at(&context, &state, &request, revision)).await
    }
}

/// Returns whether a read would keep its thread from other requests for long.
fn is_large(request: &RangeRequest, state: &State) -> bool {
    const ROWS: usize = 2_000;
    let range = convert::range(&request.key, &request.range_end);
    most_rows(request) > ROWS && state.range(&range).nth(ROWS).is_some()
}

/// Returns the older revision that is requested, if any.
fn older_revision(request: &RangeRequest, state: &State) -> Option<Revision> {
    let asked = u64::try_from(request.revision).ok()?;
    Revision::new(asked).filter(|revision| revision.get() != state.revision())
}

/// Returns whether a request reads the current value of one key, which is the most frequent case.
fn is_single(request: &RangeRequest) -> bool {
    request.range_end.is_empty() && request.revision <= 0 && !has_filters(request)
}

/// Reads one key. The outer option says whether it exists, the inner one contains it unless only the
/// count was requested.
fn single(state: &State, request: RangeRequest) -> Option<Option<KeyValue>> {
    let entry = state
        .get(&request.key)
        .filter(|entry| !secret_filter::hides(entry))?;
    let shown = !request.count_only;
    Some(shown.then(|| convert::pair(request.key, entry, !request.keys_only)))
}

/// Blocks on the disk if the revision is not the current one.
fn at(
    context: &NodeContext,
    state: &State,
    request: &RangeRequest,
    revision: u64,
) -> Result<RangeResponse, Status> {
    let range = convert::range(&request.key, &request.range_end);
    let unreadable = |error| error::not_readable(&error);
    // Counting is faster without a filter.
    let secrets = revision == state.revision() && !state.has_secrets();
    let visible = Visible { revision, secrets };
    let count = || {
        context
            .range_counts
            .count(state, &range, visible)
            .map_err(unreadable)
    };
    let rows = state.versions_at(&range, revision).map_err(unreadable)?;
    if request.count_only {
        return count().map(counted);
    }
    let (most, with_values) = (most_rows(request), needs_values(request));
    let mut pairs = Vec::new();
    for row in rows {
        let row = row.map_err(unreadable)?;
        if pairs.len() == most {
            return Ok(arrange(pairs, count()?, request));
        }
        if visible.includes(state, row) {
            pairs.push(pair(state, context.replica.store(), row, with_values)?);
        }
    }
    let count = pairs.len() as u64;
    Ok(arrange(pairs, count, request))
}

fn pair(
    state: &State,
    store: &Store,
    row: VersionAt<'_>,
    with_value: bool,
) -> Result<KeyValue, Status> {
    let key = row.key.to_bytes();
    if !with_value {
        return Ok(convert::version(key, row.meta, None));
    }
    match &state.value_of(row) {
        ValueLocation::Memory(entry) => Ok(convert::version(key, row.meta, Some(&entry.value))),
        ValueLocation::Disk(id) => {
            let value = store.value(id).map_err(|error| unreadable_value(&error))?;
            Ok(convert::version(key, row.meta, Some(&value)))
        }
    }
}

/// An older value was compacted in the meantime, or cannot be read from disk.
pub(super) fn unreadable_value(error: &HistoryError) -> Status {
    match error {
        HistoryError::Missing => error::compacted(),
        error => status::no_past(error),
    }
}

fn counted(count: u64) -> RangeResponse {
    RangeResponse {
        count: convert::signed(count),
        ..RangeResponse::default()
    }
}

/// Returns how many rows to read: one more than the limit, to know whether there are more.
pub(super) fn most_rows(request: &RangeRequest) -> usize {
    let reads_all = has_filters(request) || !is_default_order(request);
    match usize::try_from(request.limit) {
        Ok(limit) if limit > 0 && !reads_all => limit.saturating_add(1),
        _ => usize::MAX,
    }
}

/// Returns whether values are part of the response or of the sort order.
pub(super) fn needs_values(request: &RangeRequest) -> bool {
    !request.keys_only || request.sort_target() == SortTarget::Value
}

fn has_filters(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

fn is_default_order(request: &RangeRequest) -> bool {
    match request.sort_order() {
        SortOrder::None => true,
        SortOrder::Ascend => request.sort_target() == SortTarget::Key,
        SortOrder::Descend => false,
    }
}

/// Filters, sorts and truncates the rows of a range with `count` keys.
pub(super) fn arrange(
    mut pairs: Vec<KeyValue>,
    count: u64,
    request: &RangeRequest,
) -> RangeResponse {
    if has_filters(request) {
        pairs.retain(|pair| passes(pair, request));
    }
    sort(&mut pairs, request);
    let limit = usize::try_from(request.limit).unwrap_or(0);
    let more = limit > 0 && pairs.len() > limit;
    if more {
        pairs.truncate(limit);
    }
    if request.keys_only && needs_values(request) {
        for pair in &mut pairs {
            pair.value = Bytes::new();
        }
    }
    RangeResponse {
        header: None::<ResponseHeader>,
        kvs: pairs,
        more,
        count: convert::signed(count),
    }
}

fn passes(pair: &KeyValue, request: &RangeRequest) -> bool {
    let within = |revision: i64, least: i64, most: i64| {
        (least == 0 || revision >= least) && (most == 0 || revision <= most)
    };
    within(
        pair.mod_revision,
        request.min_mod_revision,
        request.max_mod_revision,
    ) && within(
        pair.create_revision,
        request.min_create_revision,
        request.max_create_revision,
    )
}

/// Sorts rows that are in key order. The sort is stable.
fn sort(pairs: &mut [KeyValue], request: &RangeRequest) {
    let by: fn(&KeyValue, &KeyValue) -> Ordering = match request.sort_target() {
        SortTarget::Key => |one, other| one.key.cmp(&other.key),
        SortTarget::Version => |one, other| one.version.cmp(&other.version),
        SortTarget::Create => |one, other| one.create_revision.cmp(&other.create_revision),
        SortTarget::Mod => |one, other| one.mod_revision.cmp(&other.mod_revision),
        SortTarget::Value => |one, other| one.value.cmp(&other.value),
    };
    match (request.sort_order(), request.sort_target()) {
        (SortOrder::None | SortOrder::Ascend, SortTarget::Key) => {}
        (SortOrder::Descend, SortTarget::Key) => pairs.reverse(),
        (SortOrder::Descend, _) => pairs.sort_by(|one, other| by(other, one)),
        _ => pairs.sort_by(by),
    }
}
