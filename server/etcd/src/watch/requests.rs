//! Requests on a watch stream: create, cancel, report progress.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt as _;
use holdfast_core::State;
use holdfast_proto::etcd::etcdserverpb::{
    WatchCreateRequest, WatchRequest, WatchResponse, watch_request::RequestUnion,
};
use tonic::Status;

use super::{stream::Watches, watcher::Watcher};
use crate::{convert, error};

impl Watches {
    /// Receives the requests that have arrived.
    pub(super) fn receive_requests(&mut self) -> Result<(), Status> {
        while let Some(inbound) = &mut self.inbound {
            match inbound.message().now_or_never() {
                None => break,
                Some(Ok(Some(request))) => self.requests.push_back(request),
                Some(Ok(None)) => self.inbound = None,
                Some(Err(status)) => return Err(status),
            }
        }
        Ok(())
    }

    /// Processes the received requests.
    pub(super) async fn answer_requests(&mut self) -> Result<(), Status> {
        if self
            .requests
            .iter()
            .any(|request| starts_now(request) || self.is_denied(request))
        {
            // A watch from "now" starts after every acknowledged write, and a lagging node never denies
            // access on its own. Without a quorum, the local state has to do.
            let fresh = self.api.barrier(Instant::now() + BARRIER_TIMEOUT).await;
            if let Err(status) = fresh {
                tracing::debug!(%status, "a watch starts without a quorum");
            }
        }
        while let Some(request) = self.requests.pop_front() {
            match request.request_union {
                Some(RequestUnion::CreateRequest(create)) => self.create(create),
                Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel.watch_id),
                Some(RequestUnion::ProgressRequest(_)) => self.progress_asked = true,
                // Like etcd, ignore unknown requests.
                None => {}
            }
        }
        Ok(())
    }

    fn create(&mut self, create: WatchCreateRequest) {
        let newest = self.api.context.read(State::revision);
        let response = WatchResponse {
            header: self.api.header(newest),
            created: true,
            ..WatchResponse::default()
        };
        match self.begin(create, newest) {
            Ok(id) => self.outbox.push_back(WatchResponse {
                watch_id: id,
                ..response
            }),
            Err(why) => self.outbox.push_back(WatchResponse {
                watch_id: NO_WATCH,
                canceled: true,
                cancel_reason: why.to_owned(),
                ..response
            }),
        }
    }

    fn begin(&mut self, create: WatchCreateRequest, newest: u64) -> Result<i64, &'static str> {
        let next = match u64::try_from(create.start_revision) {
            Ok(0) => newest + 1,
            Ok(start) => start,
            Err(_) => return Err(error::COMPACTED),
        };
        let filters: Vec<_> = create.filters().collect();
        let key = first(&create.key);
        let end = create.range_end;
        if !end.is_empty() && end[..] != [0] && key >= end {
            return Err(error::EMPTY_WATCH);
        }
        let range = convert::range(&key, &end);
        let permit = self.caller.permit_now(&self.api.context);
        if let Err(denied) = permit.read(&range) {
            self.note(&denied);
            return Err(error::PERMISSION_DENIED);
        }
        if self.all.len() >= MAX_WATCHES {
            return Err(error::TOO_MANY_WATCHES);
        }
        let id = match create.watch_id {
            0 => self.free_id(),
            id if self.all.contains_key(&id) => return Err(error::DUPLICATE_WATCH),
            id => id,
        };
        let mut watcher = Watcher {
            range,
            next,
            settled: create.start_revision == 0,
            previous: create.prev_kv,
            puts: true,
            deletes: true,
            fragment: create.fragment,
            progress: create.progress_notify,
            idle: true,
        };
        watcher.filter(filters.into_iter());
        self.all.insert(id, watcher);
        Ok(id)
    }

    /// Returns whether this node's copy of the policy denies a watch.
    fn is_denied(&self, request: &WatchRequest) -> bool {
        let Some(RequestUnion::CreateRequest(create)) = &request.request_union else {
            return false;
        };
        let range = convert::range(&first(&create.key), &create.range_end);
        let permit = self.caller.permit_now(&self.api.context);
        permit.read(&range).is_err()
    }

    /// Returns the next id from 0 that the client has not chosen itself.
    fn free_id(&mut self) -> i64 {
        while self.all.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        let id = self.next_id;
        self.next_id += 1;
        id
    }

    fn cancel(&mut self, id: i64) {
        if self.all.remove(&id).is_some() {
            self.outbox.push_back(WatchResponse {
                header: self.api.header_now(),
                watch_id: id,
                canceled: true,
                ..WatchResponse::default()
            });
        }
    }
}

/// Returns the start of a range. An empty key means the first possible key.
fn first(key: &Bytes) -> Bytes {
    if key.is_empty() {
        Bytes::from_static(&[0])
    } else {
        key.clone()
    }
}

fn starts_now(request: &WatchRequest) -> bool {
    matches!(
        &request.request_union,
        Some(RequestUnion::CreateRequest(create)) if create.start_revision == 0
    )
}

/// The watch id of responses that are not about a single watch.
pub(super) const NO_WATCH: i64 = -1;
/// Most watches of one stream.
const MAX_WATCHES: usize = 10_000;
/// Limits the wait for a quorum.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
