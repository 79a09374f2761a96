//! Events of revisions that are no longer in memory. Their metadata is in the state, values are on disk.

use std::ops::Range;

use holdfast_core::{OlderEvent, ReadError, State, ValueLocation, VersionMeta};
use holdfast_disk::Store;
use holdfast_proto::{
    Value,
    etcd::mvccpb::{Event, event::EventType},
};
use tonic::Status;

use super::watcher::Watcher;
use crate::{convert, error, range::unreadable_value};

/// The result of reading older revisions.
pub(super) enum Older {
    /// The events, and the first revision after them.
    Kept(Vec<Event>, u64),
    /// The revisions are compacted. Contains the oldest one that is kept.
    Gone(u64),
}

/// The part of a [`Watcher`] that selects events.
#[derive(Clone)]
pub(super) struct Selection {
    range: holdfast_proto::KeyRange,
    previous: bool,
    puts: bool,
    deletes: bool,
}

impl Selection {
    pub(super) fn of(watcher: &Watcher) -> Self {
        Self {
            range: watcher.range.clone(),
            previous: watcher.previous,
            puts: watcher.puts,
            deletes: watcher.deletes,
        }
    }
}

/// Reads events of whole revisions, up to the size of one message. Blocks on the disk.
pub(super) fn events(
    state: &State,
    store: &Store,
    selection: &Selection,
    revisions: Range<u64>,
) -> Result<Older, Status> {
    let found = state.older_changes(
        &selection.range,
        revisions.start,
        revisions.end,
        EVENTS_AT_ONCE,
    );
    let changes = match found {
        Ok(changes) => changes,
        Err(ReadError::Compacted { oldest }) => return Ok(Older::Gone(oldest)),
        Err(ReadError::Future { .. }) => return Err(error::future_revision()),
    };
    let mut events = Vec::new();
    let mut bytes = 0;
    let by_revision = changes
        .events
        .chunk_by(|one, other| one.now.revision == other.now.revision);
    for changed in by_revision {
        if bytes > MESSAGE_BYTES {
            return Ok(Older::Kept(events, changed[0].now.revision.get()));
        }
        for event in changed {
            let Some(event) = convert_event(state, store, event, selection)? else {
                continue;
            };
            bytes += prost::Message::encoded_len(&event);
            events.push(event);
        }
    }
    Ok(Older::Kept(events, changes.next))
}

fn convert_event(
    state: &State,
    store: &Store,
    event: &OlderEvent,
    selection: &Selection,
) -> Result<Option<Event>, Status> {
    let deleted = event.now.is_deletion();
    if (deleted && !selection.deletes) || (!deleted && !selection.puts) {
        return Ok(None);
    }
    let is_secret = |meta: &VersionMeta| state.serves_as_secret(&event.key, meta);
    let before = event.before.as_ref();
    if is_secret(&event.now) || (deleted && before.is_some_and(|(meta, _)| is_secret(meta))) {
        return Ok(None);
    }
    let key = event.key.to_bytes();
    let pair = match &event.value {
        Some(located) => convert::version(key.clone(), &event.now, Some(&resolve(store, located)?)),
        None => convert::deleted(key.clone(), event.now.revision.get()),
    };
    let before = match &event.before {
        Some((meta, located)) if selection.previous && !is_secret(meta) => {
            Some(convert::version(key, meta, Some(&resolve(store, located)?)))
        }
        _ => None,
    };
    let kind = if deleted {
        EventType::Delete
    } else {
        EventType::Put
    };
    Ok(Some(Event {
        r#type: kind.into(),
        kv: Some(pair),
        prev_kv: before,
    }))
}

fn resolve(store: &Store, located: &ValueLocation) -> Result<Value, Status> {
    match located {
        ValueLocation::Memory(entry) => Ok(entry.value.clone()),
        ValueLocation::Disk(id) => store.value(id).map_err(|error| unreadable_value(&error)),
    }
}

const MESSAGE_BYTES: usize = 1024 * 1024;
const EVENTS_AT_ONCE: usize = 1_024;
