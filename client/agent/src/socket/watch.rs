//! Watches of services. Each is served by a watch of the agent, which continues when servers fail.
//!
//! If a caller requests a snapshot and no server responds in time, or only one that lags, it receives the agent's copy with its age, and
//! then the changes since that revision as soon as a server responds.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use holdfast_client::{
    EventKind, Reason, Revision, Watch, WatchError, WatchEvent, WatchItem, WatchOptions,
    internal::forward::to_wire,
};
use holdfast_proto::{
    KeyRange,
    reason::{FOUND, REASON, Reason as Sent},
    v1::{self, watch_request::Request as Asked, watch_response::Body},
};
use prost::Message as _;
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use super::{Shared, forward::LOCAL_TIMEOUT, offline};

/// The responses to the caller.
pub(super) type Responses = ReceiverStream<Result<Bytes, Status>>;

/// A caller's watch.
struct WatchSession {
    shared: Arc<Shared>,
    range: KeyRange,
    watch: Watch,
    options: WatchOptions,
    responses: mpsc::Sender<Result<Bytes, Status>>,
    /// Whether the requested snapshot has not been sent yet.
    needs_snapshot: bool,
    /// Whether the watch has ended or the caller is gone.
    is_closed: bool,
    last_sent: Instant,
}

/// Starts a watch. The caller has been authorized.
pub(super) fn start(
    shared: Arc<Shared>,
    create: v1::WatchCreate,
    requests: Streaming<Bytes>,
) -> Responses {
    let (responses, stream) = mpsc::channel(MAX_QUEUED);
    let range = KeyRange::from(create.range.unwrap_or_default());
    let interval = match create.progress_ms {
        0 => PROGRESS_INTERVAL,
        millis => Duration::from_millis(millis).clamp(MIN_PROGRESS_INTERVAL, MAX_PROGRESS_INTERVAL),
    };
    let options = WatchOptions {
        from: Revision::new(create.from),
        snapshot: create.snapshot,
        previous: create.previous,
        // The client gives up a silent server after three intervals.
        progress: interval.min(PROGRESS_INTERVAL),
        give_up_after: None,
    };
    let session = WatchSession {
        watch: shared
            .client
            .watch(range.clone(), options.clone())
            .having_seen(create.seen),
        shared,
        range,
        options,
        responses,
        needs_snapshot: create.snapshot,
        is_closed: false,
        last_sent: Instant::now(),
    };
    tokio::spawn(session.run(requests, interval));
    ReceiverStream::new(stream)
}

impl WatchSession {
    async fn run(mut self, mut requests: Streaming<Bytes>, interval: Duration) {
        if !self.send_created().await {
            return;
        }
        let responses = self.responses.clone();
        let mut has_requests = true;
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let first_wait = if self.shared.reachability.is_unreachable() {
            Duration::ZERO
        } else {
            LOCAL_TIMEOUT
        };
        let mut use_copy_at = Instant::now() + first_wait;
        while !self.is_closed {
            tokio::select! {
                () = responses.closed() => return,
                item = self.watch.next() => match item {
                    Ok(item) => self.send_item(item).await,
                    // As if no server had answered.
                    Err(error) if self.watch.is_due_to_stranger(&error) && self.shared.mirrors.covering(&self.range).is_some() => {
                        tokio::time::sleep(STRANGER_DELAY).await;
                    }
                    Err(error) => self.end(error).await,
                },
                request = requests.message(), if has_requests => match request {
                    Ok(Some(message)) => self.handle_request(&message).await,
                    Ok(None) => has_requests = false,
                    Err(_) => return,
                },
                () = sleep_until(use_copy_at), if self.needs_snapshot => {
                    self.send_local_copy().await;
                    use_copy_at = Instant::now() + LOCAL_TIMEOUT;
                }
                _ = ticks.tick() => self.send_progress(interval).await,
            }
        }
    }

    /// Sends the first revision of the events. Returns `false` if the watch has ended.
    async fn send_created(&mut self) -> bool {
        let from = match (self.options.snapshot, self.options.from) {
            (true, _) => 0,
            (false, Some(from)) => from.get(),
            (false, None) => {
                let responses = self.responses.clone();
                tokio::select! {
                    () = responses.closed() => return false,
                    established = self.watch.established() => match established {
                        Ok(from) => from.map_or(0, Revision::get),
                        Err(error) => {
                            self.end(error).await;
                            return false;
                        }
                    }
                }
            }
        };
        self.send(
            self.header(),
            Body::Created(v1::WatchCreated {
                from,
                previous_at_ms: 0,
            }),
        )
        .await;
        true
    }

    /// Sends an item from a server.
    async fn send_item(&mut self, item: WatchItem) {
        self.shared.reachability.mark_reachable();
        if self.needs_snapshot
            && let WatchItem::Reset { revision, .. } = item
        {
            self.shared
                .mirrors
                .until_comparable(&self.range, revision)
                .await;
        }
        let header = self.header();
        match item {
            WatchItem::Events { revision, events } => {
                for events in messages(events, revision) {
                    self.send(header.clone(), Body::Events(events)).await;
                }
            }
            WatchItem::Progress { revision } => {
                self.send(header, Body::Progress(v1::WatchProgress { revision }))
                    .await;
            }
            WatchItem::Reset { revision, .. }
                if self.needs_snapshot && self.is_lagging(revision) =>
            {
                self.send_local_copy().await;
            }
            WatchItem::Reset { revision, entries } => {
                if !self.needs_snapshot {
                    let compacted = v1::WatchCompacted {
                        compacted: revision,
                    };
                    self.send(header.clone(), Body::Compacted(compacted)).await;
                }
                self.send_snapshot(header, revision, offline::pages(entries.iter()))
                    .await;
            }
            _ => {}
        }
    }

    /// Whether a node at this revision has missed a change that the agent has. In a cluster that was reverted, the
    /// watch could not continue from the agent's copy.
    fn is_lagging(&self, revision: u64) -> bool {
        let mirrors = &self.shared.mirrors;
        mirrors.is_ahead_of(&self.range, revision)
            && mirrors
                .covering(&self.range)
                .is_some_and(|mirror| !mirror.is_reverted())
    }

    /// Sends the agent's copy as the snapshot.
    async fn send_local_copy(&mut self) {
        let Some((view, freshness)) = self.shared.mirrors.copy(&self.range, 0) else {
            return;
        };
        let revision = view.revision();
        let header = freshness.header(self.shared.client.cluster_name(), revision);
        let entries = view.range(&self.range).map(|entry| &**entry);
        self.send_snapshot(header, revision, offline::pages(entries))
            .await;
        // Later changes come from the next server that responds.
        self.options.snapshot = false;
        self.options.from = Revision::new(revision + 1);
        let (range, options) = (self.range.clone(), self.options.clone());
        let seen = view.seen(&range, freshness.age());
        self.watch = self
            .shared
            .client
            .watch(range, options)
            .having_seen(Some(seen));
    }

    async fn send_snapshot(
        &mut self,
        header: v1::Header,
        revision: u64,
        pages: Vec<Vec<v1::Entry>>,
    ) {
        let last = pages.len() - 1;
        for (index, entries) in pages.into_iter().enumerate() {
            let page = v1::WatchSnapshot {
                revision,
                entries,
                last: index == last,
            };
            self.send(header.clone(), Body::Snapshot(page)).await;
        }
        self.needs_snapshot = false;
    }

    /// Handles a further request of the caller.
    async fn handle_request(&mut self, message: &Bytes) {
        let request = v1::WatchRequest::decode(message.clone());
        match request.map(|message| message.request) {
            Ok(Some(Asked::Progress(_))) => self.watch.request_progress(),
            _ => {
                let why = "a stream carries one watch; open another stream for the next one";
                self.fail(Sent::Invalid.status(why)).await;
            }
        }
    }

    /// Sends progress while the servers are silent, so that the caller does not give up the agent. The header shows
    /// that the revision was not confirmed by a server.
    async fn send_progress(&mut self, interval: Duration) {
        let Some(revision) = self.watch.delivered() else {
            return;
        };
        if self.needs_snapshot || self.last_sent.elapsed() < interval {
            return;
        }
        let header = v1::Header {
            origin: v1::Origin::AgentMemory.into(),
            ..self.header()
        };
        self.send(header, Body::Progress(v1::WatchProgress { revision }))
            .await;
    }

    fn header(&self) -> v1::Header {
        v1::Header {
            cluster: self.shared.client.cluster_name().to_owned(),
            revision: self.watch.delivered().unwrap_or(0),
            ..v1::Header::default()
        }
    }

    async fn send(&mut self, header: v1::Header, body: Body) {
        let response = v1::WatchResponse {
            header: Some(header),
            body: Some(body),
        };
        let sent = self
            .responses
            .send(Ok(response.encode_to_vec().into()))
            .await;
        self.is_closed |= sent.is_err();
        self.last_sent = Instant::now();
    }

    async fn end(&mut self, error: WatchError) {
        let is_reverted = matches!(
            error,
            WatchError::Refused {
                reason: Reason::Reverted,
                ..
            }
        );
        let mut status = status(error);
        if is_reverted {
            let accepted_at_ms = self.watch.seen().accepted_after_ms;
            status.metadata_mut().insert(FOUND, accepted_at_ms.into());
        }
        self.fail(status).await;
    }

    async fn fail(&mut self, status: Status) {
        self.is_closed = true;
        // Fails only if the caller is gone.
        let _ = self.responses.send(Err(status)).await;
    }
}

/// The status with which a server would have ended the watch.
fn status(error: WatchError) -> Status {
    match error {
        WatchError::Denied { message } => Sent::NotAllowed.status(message),
        WatchError::Unauthorized { message } => Status::unauthenticated(format!(
            "the certificate check between the agent of this node and the servers failed: {message}"
        )),
        WatchError::Refused { reason, message } => {
            let code = match reason.as_str() {
                "compacted" | "future" => Code::OutOfRange,
                _ => Code::FailedPrecondition,
            };
            let mut status = Status::new(code, message);
            if let Ok(value) = reason.as_str().parse() {
                status.metadata_mut().insert(REASON, value);
            }
            status
        }
        other => Sent::Internal.status(other.to_string()),
    }
}

/// Splits events into messages of limited size. The revision of a message is the one up to which all events have
/// been sent.
fn messages(events: Vec<WatchEvent>, revision: u64) -> Vec<v1::WatchEvents> {
    let mut messages = Vec::new();
    let (mut current, mut bytes) = (v1::WatchEvents::default(), 0);
    for event in events {
        let at = event.entry.modified.get();
        let event = wire(&event);
        let more = event.encoded_len();
        if bytes > 0 && bytes + more > MAX_MESSAGE_BYTES {
            // The next message may contain events of the same revision.
            current.revision = at - 1;
            messages.push(std::mem::take(&mut current));
            bytes = 0;
        }
        bytes += more;
        current.events.push(event);
    }
    current.revision = revision;
    messages.push(current);
    messages
}

fn wire(event: &WatchEvent) -> v1::Event {
    let kind = match event.kind {
        EventKind::Put => v1::event::Type::Put,
        EventKind::Delete => v1::event::Type::Delete,
    };
    v1::Event {
        r#type: kind.into(),
        entry: Some(to_wire(&event.entry)),
        previous: event.previous.as_ref().map(to_wire),
    }
}

/// Messages that are queued for a slow caller.
const MAX_QUEUED: usize = 8;
const MAX_MESSAGE_BYTES: usize = 1024 * 1024;
/// The interval of the SDK's own watches.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// Before the next attempt, if a server of another cluster has answered.
const STRANGER_DELAY: Duration = Duration::from_millis(200);
const MIN_PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
const MAX_PROGRESS_INTERVAL: Duration = Duration::from_secs(600);
