//! The watches of one stream and their positions in the history.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_core::{Changes, State, access::PolicyVersion};
use holdfast_kernel::{
    access::{Caller, Denied},
    api::history::on_blocking_thread,
    context::deadline,
};
use holdfast_proto::etcd::etcdserverpb::{WatchRequest, WatchResponse};
use holdfast_raft::Leadership;
use tokio::{
    sync::watch,
    time::{Interval, MissedTickBehavior},
};
use tonic::{Status, Streaming};

use super::{
    older::{self, Older, Selection},
    requests::NO_WATCH,
    watcher::Watcher,
};
use crate::{EtcdApi, error, methods::WATCH};

/// The watches of one stream. A watch is up to date if its `next` equals the stream's, behind if it is
/// lower, and waits for a future revision if it is higher.
pub(super) struct Watches {
    pub(super) api: Arc<EtcdApi>,
    pub(super) caller: Caller,
    /// `None` after the client has closed its side.
    pub(super) inbound: Option<Streaming<WatchRequest>>,
    /// Received requests that are not processed yet.
    pub(super) requests: VecDeque<WatchRequest>,
    pub(super) all: BTreeMap<i64, Watcher>,
    /// The next id to try for a watch without one.
    pub(super) next_id: i64,
    pub(super) outbox: VecDeque<WatchResponse>,
    /// The client has requested a progress notification for all watches.
    pub(super) progress_asked: bool,
    /// The first revision that up-to-date watches have not seen.
    next: u64,
    revisions: watch::Receiver<u64>,
    /// The policy against which all watches were last checked.
    policy: PolicyVersion,
    timer: Interval,
    /// Ends the stream when there is no leader for [`LEADER_TIMEOUT`], if the client requires one.
    leader: Option<LeaderWatch>,
}

/// Observes the leadership and since when there is no leader.
struct LeaderWatch {
    leadership: watch::Receiver<Leadership>,
    quorum: watch::Receiver<bool>,
    none_since: Option<Instant>,
}

impl Watches {
    pub(super) fn new(
        api: Arc<EtcdApi>,
        caller: Caller,
        inbound: Streaming<WatchRequest>,
        needs_leader: bool,
    ) -> Self {
        let revisions = api.context.replica.store().revisions();
        let mut timer = tokio::time::interval_at(
            (Instant::now() + PROGRESS_INTERVAL).into(),
            PROGRESS_INTERVAL,
        );
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let leader = needs_leader.then(|| LeaderWatch {
            leadership: api.leadership.clone(),
            quorum: api.context.quorum.subscribe(),
            none_since: None,
        });
        Self {
            next: api.context.read(State::revision) + 1,
            policy: api.context.read(|state| state.access().version()),
            api,
            caller,
            inbound: Some(inbound),
            requests: VecDeque::new(),
            all: BTreeMap::new(),
            next_id: 0,
            outbox: VecDeque::new(),
            progress_asked: false,
            revisions,
            timer,
            leader,
        }
    }

    /// Returns the next response for the client. An error ends the stream.
    pub(super) async fn next(&mut self) -> Result<WatchResponse, Status> {
        loop {
            while let Some(response) = self.outbox.pop_front() {
                if let Some(response) = self.authorize(response) {
                    return Ok(response);
                }
            }
            if self.api.context.closing.is_cancelled() || self.api.context.fence.reason().is_some()
            {
                return Err(error::stopped());
            }
            self.revisions.mark_unchanged();
            if self.catch_up().await?
                || self.advance()
                || self.follow_policy()
                || self.report_progress()
            {
                self.receive_requests()?;
            } else {
                self.wait().await?;
            }
            self.answer_requests().await?;
        }
    }

    async fn wait(&mut self) -> Result<(), Status> {
        let inbound = async {
            match &mut self.inbound {
                Some(inbound) => inbound.message().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            // Changes are the most frequent case, so they are polled first.
            biased;
            changed = self.revisions.changed() => changed.map_err(|_| error::stopped())?,
            request = inbound => {
                match request? {
                    Some(request) => self.requests.push_back(request),
                    None => self.inbound = None,
                }
                self.receive_requests()?;
            }
            _ = self.timer.tick() => self.send_due_progress(),
            () = self.api.context.closing.cancelled() => {}
            _ = self.api.context.fence.raised() => {}
            _ = self.api.context.outage.left_behind() => return Err(error::stopped()),
            () = leader_lost(&mut self.leader) => return Err(error::no_leader()),
        }
        Ok(())
    }

    /// Advances one watch that is behind by one batch. Returns `false` if there is none.
    async fn catch_up(&mut self) -> Result<bool, Status> {
        let behind = self
            .all
            .iter_mut()
            .find(|(_, watcher)| watcher.next < self.next);
        let Some((&id, watcher)) = behind else {
            return Ok(false);
        };
        let (from, settled) = (watcher.next, watcher.settled);
        let store = self.api.context.replica.store();
        let (changes, compacted) = store.read(|state| {
            // A compaction does not affect existing watches whose changes are still in memory.
            let allowed = settled || from >= state.compacted_for_etcd();
            let recent = allowed
                .then(|| state.recent_changes(from, BATCH_BYTES))
                .flatten();
            let changes = recent.map_or_else(
                || state.clone().for_etcd().changes_since(from, BATCH_BYTES),
                Changes::Recent,
            );
            (changes, state.compacted_for_etcd())
        });
        watcher.settled = true;
        match changes {
            Changes::Recent(changes) => {
                let mut events = Vec::new();
                for change in &changes {
                    watcher.collect_events(change, compacted, &mut events);
                }
                let newest = changes
                    .last()
                    .map_or(self.next - 1, |last| last.revision.get());
                watcher.next = newest + 1;
                self.send(id, events, newest);
            }
            Changes::Older { below } => {
                let (state, store, selection) =
                    (self.api.view(), store.clone(), Selection::of(watcher));
                let read = move || older::events(&state, &store, &selection, from..below);
                match on_blocking_thread(read).await? {
                    Older::Kept(events, next) => {
                        watcher.next = next;
                        self.send(id, events, next - 1);
                    }
                    Older::Gone(oldest) => self.cancel_compacted(id, oldest),
                }
            }
            Changes::Compacted { oldest } => {
                let held = store.read(|state| state.recent_changes(compacted, 0).is_some());
                let resume = if held && from < compacted {
                    compacted
                } else {
                    oldest
                };
                self.cancel_compacted(id, resume);
            }
        }
        Ok(true)
    }

    /// Advances the up-to-date watches. Returns `false` if there are no new changes.
    fn advance(&mut self) -> bool {
        let next = self.next;
        let store = self.api.context.replica.store();
        let (changes, newest, compacted) = store.read(|state| {
            let newest = state.revision();
            let changes = if newest < next || self.all.is_empty() {
                Some(Vec::new())
            } else {
                state.recent_changes(next, BATCH_BYTES)
            };
            (changes, newest, state.compacted_for_etcd())
        });
        if newest < next {
            return false;
        }
        let Some(changes) = changes else {
            // The stream is too slow for the changes in memory: all its watches are behind now.
            self.next = newest + 1;
            return true;
        };
        let newest = changes.last().map_or(newest, |last| last.revision.get());
        self.next = newest + 1;
        let mut seen = Vec::new();
        for (&id, watcher) in &mut self.all {
            if watcher.next > newest {
                continue;
            }
            let mut events = Vec::new();
            for change in &changes {
                watcher.collect_events(change, compacted, &mut events);
            }
            watcher.next = newest + 1;
            watcher.settled = true;
            if !events.is_empty() {
                seen.push((id, events));
            }
        }
        for (id, events) in seen {
            self.send(id, events, newest);
        }
        true
    }

    /// Queues the events of a watch up to the revision `newest`, if there are any.
    fn send(&mut self, id: i64, events: Vec<holdfast_proto::etcd::mvccpb::Event>, newest: u64) {
        if events.is_empty() {
            return;
        }
        let head = WatchResponse {
            header: self.api.header(newest),
            watch_id: id,
            ..WatchResponse::default()
        };
        if let Some(watcher) = self.all.get_mut(&id) {
            watcher.responses(events, head, &mut self.outbox);
        }
    }

    /// Checks the caller's rights again before events are sent, and cancels the watch if they are gone.
    /// The policy is at least as new as the events.
    fn authorize(&mut self, response: WatchResponse) -> Option<WatchResponse> {
        if response.events.is_empty() {
            return Some(response);
        }
        // The watch may have been cancelled in the meantime.
        self.all.get(&response.watch_id)?;
        Some(self.cancel_if_denied(response.watch_id).unwrap_or(response))
    }

    /// After a change of the policy, cancels the watches that it denies. Returns `false` if there are none.
    fn follow_policy(&mut self) -> bool {
        let policy = self.api.context.read(|state| state.access().version());
        if std::mem::replace(&mut self.policy, policy) == policy {
            return false;
        }
        let ids: Vec<i64> = self.all.keys().copied().collect();
        for id in ids {
            let cancellation = self.cancel_if_denied(id);
            self.outbox.extend(cancellation);
        }
        !self.outbox.is_empty()
    }

    fn cancel_if_denied(&mut self, id: i64) -> Option<WatchResponse> {
        let permit = self.caller.permit_now(&self.api.context);
        let denied = permit.read(&self.all.get(&id)?.range).err()?;
        self.note(&denied);
        self.all.remove(&id);
        Some(WatchResponse {
            header: self.api.header_now(),
            watch_id: id,
            canceled: true,
            cancel_reason: error::PERMISSION_DENIED.to_owned(),
            ..WatchResponse::default()
        })
    }

    /// Records a denied watch in the audit log.
    pub(super) fn note(&self, denied: &Denied) {
        let audit = &self.api.context.audit;
        audit.note_refusal(|| self.caller.who(), WATCH, &error::denied(denied));
    }

    /// Cancels a watch whose revision is compacted.
    fn cancel_compacted(&mut self, id: i64, resume: u64) {
        self.all.remove(&id);
        self.outbox.push_back(WatchResponse {
            header: self.api.header_now(),
            watch_id: id,
            canceled: true,
            compact_revision: crate::convert::signed(resume),
            ..WatchResponse::default()
        });
    }

    /// Answers a progress request once all watches are up to date. Like etcd, sends nothing if there are
    /// no watches or one waits for a future revision.
    fn report_progress(&mut self) -> bool {
        if !std::mem::take(&mut self.progress_asked) {
            return false;
        }
        let in_step = self.all.values().all(|watcher| watcher.next == self.next);
        if in_step && !self.all.is_empty() {
            self.push_progress(NO_WATCH);
        }
        true
    }

    /// Sends progress notifications to the watches that requested them and were idle for an interval.
    fn send_due_progress(&mut self) {
        let mut due = Vec::new();
        for (&id, watcher) in &mut self.all {
            if watcher.progress && watcher.idle && watcher.next == self.next {
                due.push(id);
            }
            watcher.idle = true;
        }
        for id in due {
            self.push_progress(id);
        }
    }

    fn push_progress(&mut self, id: i64) {
        self.outbox.push_back(WatchResponse {
            header: self.api.header(self.next - 1),
            watch_id: id,
            ..WatchResponse::default()
        });
    }
}

/// Returns when there has been no leader for [`LEADER_TIMEOUT`].
async fn leader_lost(leader: &mut Option<LeaderWatch>) {
    let Some(watch) = leader else {
        return std::future::pending().await;
    };
    loop {
        let has_quorum = *watch.quorum.borrow_and_update();
        let leaderless = watch.leadership.borrow_and_update().leader.is_none() || !has_quorum;
        watch.none_since = match (leaderless, watch.none_since) {
            (true, since) => since.or_else(|| Some(Instant::now())),
            (false, _) => None,
        };
        let too_long = watch.none_since.map(|since| since + LEADER_TIMEOUT);
        tokio::select! {
            changed = watch.leadership.changed() => if changed.is_err() { return },
            changed = watch.quorum.changed() => if changed.is_err() { return },
            () = deadline::passed(too_long) => return,
        }
    }
}

/// The size of a batch of changes, in bytes.
const BATCH_BYTES: usize = 256 * 1024;
/// How often idle watches receive a progress notification.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// Longer than an election takes.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
