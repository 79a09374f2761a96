//! A single watch: its filters and its position.

use holdfast_core::Change;
use holdfast_proto::{
    KeyRange,
    etcd::{
        etcdserverpb::{WatchResponse, watch_create_request::FilterType},
        mvccpb::{Event, event::EventType},
    },
};
use prost::Message as _;

use crate::{convert, secret_filter};

pub(super) struct Watcher {
    pub(super) range: KeyRange,
    /// The first revision that it has not seen.
    pub(super) next: u64,
    /// The watch is not affected by compactions any more.
    pub(super) settled: bool,
    /// Events contain the previous value.
    pub(super) previous: bool,
    pub(super) puts: bool,
    pub(super) deletes: bool,
    pub(super) fragment: bool,
    /// The client requested progress notifications.
    pub(super) progress: bool,
    /// Nothing was sent since the last progress interval.
    pub(super) idle: bool,
}

impl Watcher {
    /// Applies the client's filters.
    pub(super) fn filter(&mut self, filters: impl Iterator<Item = FilterType>) {
        for filter in filters {
            match filter {
                FilterType::Noput => self.puts = false,
                FilterType::Nodelete => self.deletes = false,
            }
        }
    }

    /// Adds the events of a change. Previous values before a compacted revision are left out.
    pub(super) fn collect_events(&self, change: &Change, compacted: u64, events: &mut Vec<Event>) {
        let revision = change.revision.get();
        if revision < self.next {
            return;
        }
        let previous = self.previous && revision > compacted;
        for event in change.events_in(&self.range) {
            let wanted = if event.now.is_some() {
                self.puts
            } else {
                self.deletes
            };
            if !wanted {
                continue;
            }
            let before = event.before.as_ref();
            let (kind, pair) = match &event.now {
                Some(entry) if secret_filter::hides(entry) => continue,
                None if before.is_some_and(|before| secret_filter::hides(before)) => continue,
                Some(entry) => (
                    EventType::Put,
                    convert::pair(event.key.to_bytes(), entry, true),
                ),
                None => (
                    EventType::Delete,
                    convert::deleted(event.key.to_bytes(), revision),
                ),
            };
            let before = before.filter(|before| previous && !secret_filter::hides(before));
            events.push(Event {
                r#type: kind.into(),
                kv: Some(pair),
                prev_kv: before.map(|entry| convert::pair(event.key.to_bytes(), entry, true)),
            });
        }
    }

    /// Adds the responses for `events`: one, or several if the client accepts fragments.
    pub(super) fn responses(
        &mut self,
        events: Vec<Event>,
        head: WatchResponse,
        send: &mut impl Extend<WatchResponse>,
    ) {
        self.idle = false;
        let whole = WatchResponse { events, ..head };
        if !self.fragment || whole.encoded_len() <= FRAGMENT_BYTES {
            send.extend([whole]);
            return;
        }
        let mut parts = Vec::new();
        let mut bytes = 0;
        for event in whole.events {
            let more = event.encoded_len() + EVENT_OVERHEAD;
            if parts.is_empty() || bytes + more > FRAGMENT_BYTES {
                parts.push(Vec::new());
                bytes = 0;
            }
            bytes += more;
            if let Some(part) = parts.last_mut() {
                part.push(event);
            }
        }
        let last = parts.len().saturating_sub(1);
        send.extend(
            parts
                .into_iter()
                .enumerate()
                .map(|(index, events)| WatchResponse {
                    events,
                    fragment: index < last,
                    header: whole.header,
                    watch_id: whole.watch_id,
                    ..WatchResponse::default()
                }),
        );
    }
}

/// Larger responses are split if the client accepts fragments. This is etcd's largest request with its
/// overhead.
const FRAGMENT_BYTES: usize = 2 * 1024 * 1024;
/// The tag and the length of an event in its message.
const EVENT_OVERHEAD: usize = 8;
