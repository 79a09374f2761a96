//! `holdfast.v1.Watch`: changes of a key range, revision by revision.
//!
//! A watcher has no queue. It is a cursor over the changes in the store, woken by the newest revision.
//! HTTP/2 flow control requests the next message, so a slow consumer is a cursor that lags.
//!
//! Invariants:
//!
//! 1. Revisions are delivered in order, whole and once. One that exceeds a message is split, and only the
//!    last part says that the revision is delivered.
//! 2. If the cursor's revision is compacted, the stream says so and continues with a snapshot of the
//!    range.
//! 3. The caller's rights to the whole range are checked before every message, and after each change of the policy.
//! 4. A progress notification is never ahead of an event, and is sent only after a quorum has confirmed
//!    that this node is up to date. So the watchers of a partitioned node notice that they lag.
//! 5. A watch does not continue in another history than the one that its client has [seen].

mod cursor;
mod events;
mod seen;

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use futures::{Stream, future::BoxFuture, stream};
use holdfast_core::State;
use holdfast_proto::{
    KeyRange,
    v1::{self, watch_request::Request as Asked, watch_response::Body, watch_server::Watch},
};
use tokio::{
    sync::watch,
    time::{Interval, MissedTickBehavior},
};
use tonic::{Request, Response, Status, Streaming};

use self::cursor::{Advance, Cursor};
use crate::{
    access::{Caller, Permit},
    api::convert,
    audit::action,
    context::NodeContext,
    status::{self, Reason, invalid},
};

/// `holdfast.v1.Watch` of one node.
pub struct WatchService {
    context: Arc<NodeContext>,
}

impl WatchService {
    pub fn new(context: Arc<NodeContext>) -> Self {
        Self { context }
    }
}

#[tonic::async_trait]
impl Watch for WatchService {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<v1::WatchResponse, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<Streaming<v1::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let caller = Caller::of(&request);
        let mut inbound = request.into_inner();
        let Some(v1::WatchRequest {
            request: Some(Asked::Create(create)),
        }) = inbound.message().await?
        else {
            return Err(invalid(
                "the first message of a watch must be a create request",
            ));
        };
        let watcher = Watcher::begin(self.context.clone(), caller, create, inbound).await?;
        let responses = stream::try_unfold(watcher, |mut watcher| async move {
            Ok(Some((watcher.next().await?, watcher)))
        });
        Ok(Response::new(Box::pin(responses)))
    }
}

/// A watch of a client.
struct Watcher {
    context: Arc<NodeContext>,
    caller: Caller,
    range: KeyRange,
    cursor: Cursor,
    outbox: VecDeque<Body>,
    /// `None` after the client has closed its side.
    inbound: Option<Streaming<v1::WatchRequest>>,
    revisions: watch::Receiver<u64>,
    timer: Interval,
    mark: Option<Mark>,
    _counted: Counted,
}

/// A pending progress notification.
enum Mark {
    /// Waiting for a quorum to confirm that this node is up to date.
    Confirming(BoxFuture<'static, Option<u64>>),
    /// To be sent when the cursor has passed this revision.
    At(u64),
}

/// Why a watcher was woken.
enum Woken {
    Changed,
    Asked,
    Time,
    Confirmed(Option<u64>),
    HungUp,
}

impl Watcher {
    async fn begin(
        context: Arc<NodeContext>,
        caller: Caller,
        create: v1::WatchCreate,
        inbound: Streaming<v1::WatchRequest>,
    ) -> Result<Self, Status> {
        // The program that embeds this node has no other one to turn to, and must start with what is here.
        if !caller.is_embedded() {
            context.outage.check_following()?;
        }
        let range = convert::range(create.range)?;
        let deadline = Instant::now() + BARRIER_TIMEOUT;
        if create.snapshot || create.from == 0 {
            // Start after every acknowledged write if possible. Without a quorum, the local state has to
            // do. The time that this node has already waited for a quorum counts.
            let timeout = if context.lacks_quorum.load(Ordering::Relaxed) {
                Duration::ZERO
            } else {
                BARRIER_TIMEOUT.saturating_sub(context.outage.reads.waited())
            };
            let fresh = context
                .barrier(Instant::now() + timeout.max(MIN_BARRIER_TIMEOUT))
                .await;
            if let Err(status) = fresh {
                tracing::debug!(%status, "a watch starts without a quorum");
            }
        }
        let check = |_: &State, permit: &Permit| permit.read(&range);
        context
            .permit(&caller, Instant::now() + BARRIER_TIMEOUT, check)
            .await?;
        // What a client has from before a recovery may be lost.
        let generation = context.generation.revision();
        let starts_over = match create.seen {
            Some(seen) if seen.revision < generation => true,
            None if (1..=generation).contains(&create.from) => true,
            Some(seen) => seen::verify(&context, &caller, range.clone(), seen, deadline).await?,
            None => false,
        };
        let watched = range.clone();
        let store = context.replica.store();
        let revisions = store.revisions();
        let cursor = if create.snapshot || starts_over {
            Cursor::from_snapshot(range, create.previous, store.view())
        } else {
            let from = match create.from {
                0 => store.read(State::revision) + 1,
                from => from,
            };
            Cursor::from_revision(range, create.previous, from)
        };
        let every = match create.progress_ms {
            0 => PROGRESS_INTERVAL,
            every => {
                Duration::from_millis(every).clamp(MIN_PROGRESS_INTERVAL, MAX_PROGRESS_INTERVAL)
            }
        };
        let mut timer = tokio::time::interval_at((Instant::now() + every).into(), every);
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let created = Body::Created(v1::WatchCreated {
            from: cursor.from(),
            previous_at_ms: store
                .read(|state| seen::time_of(state, cursor.from().saturating_sub(1)))
                .unwrap_or(0),
        });
        let mut outbox = VecDeque::from([created]);
        if starts_over && !create.snapshot {
            let compacted = cursor.from();
            outbox.push_back(Body::Compacted(v1::WatchCompacted { compacted }));
        }
        Ok(Self {
            context,
            caller,
            range: watched,
            cursor,
            outbox,
            inbound: Some(inbound),
            revisions,
            timer,
            mark: None,
            _counted: Counted::new(),
        })
    }

    /// Returns the next message for the client.
    async fn next(&mut self) -> Result<v1::WatchResponse, Status> {
        loop {
            if self.context.closing.is_cancelled() {
                return Err(status::closing());
            }
            if let Some(why) = self.context.fence.reason() {
                return Err(Reason::Fenced.status(why.to_string()));
            }
            let newest = *self.revisions.borrow_and_update();
            if let Some(body) = self.outbox.pop_front() {
                self.check()?;
                return Ok(self.respond(body, newest));
            }
            match self.cursor.advance(self.context.replica.store()).await? {
                Advance::Deliver(bodies) => self.outbox.extend(bodies),
                Advance::Passed => tokio::task::yield_now().await,
                Advance::CaughtUp => {
                    self.check()?;
                    if let Some(progress) = self.due_mark() {
                        return Ok(self.respond(progress, newest));
                    }
                    self.wait().await?;
                }
            }
        }
    }

    /// Checks the caller's rights again. The policy is at least as new as the events.
    fn check(&self) -> Result<(), Status> {
        let permit = self.caller.permit_now(&self.context);
        permit.read(&self.range).map_err(|denied| {
            let status = denied.into();
            let audit = &self.context.audit;
            audit.note_refusal(|| self.caller.who(), action::WATCH, &status);
            status
        })
    }

    fn respond(&self, body: Body, newest: u64) -> v1::WatchResponse {
        v1::WatchResponse {
            header: self.context.header(newest),
            body: Some(body),
        }
    }

    async fn wait(&mut self) -> Result<(), Status> {
        let woken = tokio::select! {
            changed = self.revisions.changed() => match changed {
                Ok(()) => Woken::Changed,
                Err(_) => return Err(status::closing()),
            },
            asked = next_request(&mut self.inbound) => asked?,
            _ = self.timer.tick() => Woken::Time,
            confirmed = confirmed(&mut self.mark) => Woken::Confirmed(confirmed),
            () = self.context.closing.cancelled() => Woken::Changed,
            _ = self.context.fence.raised() => Woken::Changed,
            status = self.context.outage.left_behind(), if !self.caller.is_embedded() => return Err(status),
        };
        match woken {
            Woken::Changed => {}
            Woken::HungUp => self.inbound = None,
            Woken::Asked | Woken::Time => {
                self.mark
                    .get_or_insert_with(|| confirm(self.context.clone()));
            }
            Woken::Confirmed(revision) => self.mark = revision.map(Mark::At),
        }
        Ok(())
    }

    /// Returns the pending progress notification if the cursor has reached its revision.
    fn due_mark(&mut self) -> Option<Body> {
        let delivered = self.cursor.delivered();
        match self.mark {
            Some(Mark::At(revision)) if revision <= delivered => {
                self.mark = None;
                Some(Body::Progress(v1::WatchProgress {
                    revision: delivered,
                }))
            }
            _ => None,
        }
    }
}

/// Confirms with a quorum. Every acknowledged write is below the returned revision.
fn confirm(context: Arc<NodeContext>) -> Mark {
    Mark::Confirming(Box::pin(async move {
        context
            .barrier(Instant::now() + BARRIER_TIMEOUT)
            .await
            .ok()?;
        Some(context.read(State::revision))
    }))
}

async fn confirmed(mark: &mut Option<Mark>) -> Option<u64> {
    match mark {
        Some(Mark::Confirming(confirmed)) => confirmed.await,
        _ => std::future::pending().await,
    }
}

async fn next_request(inbound: &mut Option<Streaming<v1::WatchRequest>>) -> Result<Woken, Status> {
    let Some(stream) = inbound else {
        return std::future::pending().await;
    };
    match stream.message().await? {
        None => Ok(Woken::HungUp),
        Some(v1::WatchRequest {
            request: Some(Asked::Progress(_)),
        }) => Ok(Woken::Asked),
        Some(_) => Err(invalid(
            "a stream has one watch; open another stream for the next one",
        )),
    }
}

/// Counts the watchers of this node for the metrics.
struct Counted;

impl Counted {
    fn new() -> Self {
        metrics::gauge!("holdfast_watchers").increment(1.0);
        Self
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        metrics::gauge!("holdfast_watchers").decrement(1.0);
    }
}

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const MIN_PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
const MAX_PROGRESS_INTERVAL: Duration = Duration::from_secs(600);
/// Limits the wait for a quorum.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
const MIN_BARRIER_TIMEOUT: Duration = Duration::from_millis(100);
