//! `Secrets.FolderHistory`: the histories of the keys of a folder, as versions of the whole.

use std::{collections::BTreeMap, time::Instant};

use holdfast_core::{State, VersionMeta};
use holdfast_kernel::{access::Caller, api::history::on_blocking_thread, context::NodeContext};
use holdfast_proto::{Key, KeyRange, Revision, Timestamp, ValueKind, v1};
use tonic::Status;

use super::folder::{is_field, range_of};

pub(super) async fn read(
    context: &NodeContext,
    request: v1::FolderHistoryRequest,
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::FolderHistoryResponse, Status> {
    let range = range_of(&request.folder)?;
    context.barrier(deadline).await?;
    context
        .permit(caller, deadline, |_, permit| permit.list(&range))
        .await?;
    let state = context.replica.store().view();
    let mut response = on_blocking_thread(move || Ok(history(&state, &range))).await?;
    response.header = context.header_now();
    Ok(response)
}

fn history(state: &State, range: &KeyRange) -> v1::FolderHistoryResponse {
    let present = state.range(range).map(|(key, _)| key);
    let deleted = state
        .deletions_at(range, state.revision())
        .map(|(key, _)| key);
    let keys = present.chain(deleted).filter(|key| is_field(range, key));
    let histories: Vec<_> = keys
        .map(|key| (key, state.history(key.as_bytes())))
        .collect();
    let can_decrypt =
        |key: &Key, meta: &VersionMeta| state.wrap(key.as_bytes(), meta.revision).is_some();

    let (mut response, mut changes) = (v1::FolderHistoryResponse::default(), BTreeMap::new());
    for (key, history) in &histories {
        changes.extend(history.iter().map(|meta| (meta.revision, meta.at)));
        if history.iter().any(|meta| can_decrypt(key, meta)) {
            response.secrets.push(key.to_bytes());
        }
    }
    // A loss of history may have changed any folder, so it counts as a write to each.
    for skip in state.folder_versions().skips() {
        let at = Timestamp::from_millis(skip.at_ms);
        changes.extend(Revision::new(skip.revision).map(|revision| (revision, at)));
    }
    let mut deleted_at_ms = 0;
    for (revision, at) in changes.into_iter().rev() {
        let fields = histories.iter().filter_map(|(key, history)| {
            let meta = history.iter().find(|meta| meta.revision <= revision)?;
            (!meta.is_deletion()).then_some((*key, meta))
        });
        let mut fields = fields.peekable();
        if fields.peek().is_none() {
            deleted_at_ms = at.as_millis();
            continue;
        }
        response.versions.push(v1::FolderVersion {
            revision: revision.get(),
            at_ms: at.as_millis(),
            deleted_at_ms: std::mem::take(&mut deleted_at_ms),
            destroyed: fields
                .any(|(key, meta)| meta.kind == Some(ValueKind::Sealed) && !can_decrypt(key, meta)),
        });
        if response.versions.len() == MAX_VERSIONS {
            break;
        }
    }
    response.versions.reverse();
    response
}

/// As many as Vault keeps by default.
const MAX_VERSIONS: usize = 10;
