//! The task that updates a mirror: follows the watch and verifies regularly that the mirror is
//! current.
//!
//! Invariant: a mirror that started from the cache does not go back to an older state, as a lagging
//! node would have, unless a majority confirms that there is nothing newer. Servers refuse the watch of a mirror
//! from another history, until an operator accepts theirs.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::time::MissedTickBehavior;

use super::{
    MirrorView, Shared,
    probe::{newest_revision, responsive_node},
};
use crate::{Client, EventKind, Reason, Watch, WatchError, WatchItem, transport::carrier};

/// The task that updates a mirror.
pub(super) struct Follower {
    client: Client,
    prefix: Bytes,
    watch: Watch,
    shared: Arc<Shared>,
    /// A revision that the cluster had, and when it was asked. Once the mirror reaches the
    /// revision, it is known to have been current at that time.
    pending: Option<(u64, Instant)>,
    /// The node's state, while it is older than the mirror's.
    lagging: Option<MirrorView>,
    /// Changes of the node since the mirror was last current. Each doubles the time to catch up.
    switches: u32,
}

impl Follower {
    pub(super) fn new(client: Client, prefix: Bytes, watch: Watch, shared: Arc<Shared>) -> Self {
        Self {
            client,
            prefix,
            watch,
            shared,
            pending: None,
            lagging: None,
            switches: 0,
        }
    }

    pub(super) fn run(mut self, check: Duration) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut ticks = tokio::time::interval(check);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut checking = None;
            let mut delivered_before = None;
            let mut hedging = Some(Box::pin(responsive_node(
                self.client.clone(),
                self.prefix.clone(),
            )));
            loop {
                self.watch.stay();
                tokio::select! {
                    item = self.watch.next() => {
                        hedging = None;
                        match item {
                            Ok(item) => self.apply(item),
                            Err(error) => {
                                self.record_error(error).await;
                                ticks.reset_immediately();
                            }
                        }
                    }
                    node = maybe(&mut hedging) => {
                        hedging = None;
                        if let Some(node) = node {
                            self.watch.start_at(node);
                        }
                    }
                    _ = ticks.tick(), if checking.is_none() => {
                        self.change_node_if_lagging(check);
                        delivered_before = self.watch.delivered();
                        checking = Some(Box::pin(newest_revision(self.client.clone(), self.prefix.clone())));
                    }
                    confirmed = maybe(&mut checking) => {
                        checking = None;
                        self.shared.has_quorum.store(confirmed.is_some(), Ordering::Release);
                        match confirmed {
                            // The cluster went back. The watch's connection may be dead.
                            Some((newest, _)) if Some(newest) < delivered_before.min(self.watch.delivered()) => {
                                self.watch.start_over();
                            }
                            Some(confirmed) => self.confirm(confirmed),
                            None => {}
                        }
                    }
                    () = self.shared.progress_wanted.notified() => {
                        self.watch.request_progress();
                    }
                }
            }
        })
    }

    fn apply(&mut self, item: WatchItem) {
        let confirmed_at = self.shared.confirmed_at();
        match (self.watch.agent_meta(), &item) {
            (None, _) => self.shared.note_server(),
            (Some(meta), WatchItem::Reset { .. }) => self.shared.note_agent(meta),
            // An agent's sign of life, without data.
            (Some(_), _) => {}
        }
        let shown = self.shared.view.load_full();
        let last_write = last_write(&item);
        let was_lagging = self.lagging.take();
        let (mut next, mut changed) = after(was_lagging.as_ref().unwrap_or(&shown), item);
        let revision = next.revision;
        if !self.shared.is_reverted() && self.shared.problem.borrow().is_some() {
            self.shared.problem.send_replace(None);
        }
        if revision < shown.revision && !self.is_newest(revision) {
            self.lagging = Some(next);
            return;
        }
        if was_lagging.is_some() {
            // The complete state was replaced.
            next.changed = revision;
            changed = true;
        }
        self.shared.node.store(self.watch.node());
        if changed {
            *self.shared.superseded.lock() = confirmed_at;
            self.client
                .earlier_mirrors()
                .record_change(&self.prefix, last_write);
        }
        if changed || revision > shown.revision {
            self.shared.view.store(Arc::new(next));
        }
        self.end_revert();
        self.confirm_pending(revision);
        if changed {
            self.shared.changed.send_replace(revision);
        }
        self.shared.reached.send_replace(revision);
    }

    /// Called after the view was replaced, so that no reader takes the old one for the cluster's.
    fn end_revert(&self) {
        if self.shared.is_reverted() && !self.watch.is_offline() {
            self.shared.problem.send_replace(None);
        }
    }

    /// Whether the cluster is known to have had nothing newer than `revision`.
    fn is_newest(&self, revision: u64) -> bool {
        self.pending.is_some_and(|(newest, _)| newest <= revision)
    }

    /// Handles the result of a check: `newest` was the cluster's revision at some time after
    /// `asked`.
    fn confirm(&mut self, (newest, asked): (u64, Instant)) {
        self.pending.get_or_insert((newest, asked));
        self.client.earlier_mirrors().record_quorum();
        // Only an item of the watch ends a denial, which keeps the cache from being used.
        if self.shared.problem.borrow().is_some() {
            self.watch.request_progress();
        }
        match self.watch.delivered() {
            Some(delivered) if delivered >= newest => {
                // Replaces an older pending check, since this one is more recent.
                self.pending = Some((newest, asked));
                if let Some(lagging) = self.lagging.take() {
                    // The whole cluster is older than the cache, as after an accepted revert.
                    self.shared.view.store(Arc::new(MirrorView {
                        changed: delivered,
                        ..lagging
                    }));
                    self.end_revert();
                    self.shared.changed.send_replace(delivered);
                }
                self.confirm_pending(delivered);
                self.shared.reached.send_replace(delivered);
            }
            _ => self.watch.request_progress(),
        }
    }

    fn confirm_pending(&mut self, reached: u64) {
        if let Some((newest, asked)) = self.pending
            && reached >= newest
        {
            self.shared.is_confirmed.store(true, Ordering::Release);
            self.shared.record_current(asked, Duration::ZERO);
            self.switches = 0;
            self.pending = None;
        }
    }

    /// Moves the watch to another node if the current one lags behind the cluster.
    fn change_node_if_lagging(&mut self, check: Duration) {
        if let Some((_, asked)) = self.pending
            && asked.elapsed() > check * (2 << self.switches.min(4))
            && !self.watch.is_receiving_snapshot()
        {
            tracing::warn!("the mirror's node lags behind the cluster; switching to another one");
            self.pending = None;
            self.switches += 1;
            self.watch.change_node();
        }
    }

    /// Records an error of the watch, and waits before the next attempt.
    async fn record_error(&mut self, mut error: WatchError) {
        if let WatchError::Denied { message } = &mut error {
            self.client.complete_advice(message);
        }
        let was_reverted = self.shared.is_reverted();
        let is_final =
            matches!(&error, WatchError::Refused { reason, .. } if carrier::has_ended(reason));
        let has_stopped =
            matches!(&error, WatchError::Refused { reason, .. } if carrier::has_stopped(reason));
        if !was_reverted && !has_stopped {
            tracing::warn!(%error, "the mirror cannot follow the cluster");
        }
        // Another cluster, as on a reinstalled host, neither takes a right away nor ends a denial.
        if self.watch.is_due_to_stranger(&error) && self.shared.view.load().revision > 0 {
            if self.shared.problem.borrow().is_none() {
                let (reason, message) = (Reason::WrongCluster, error.to_string());
                self.shared
                    .problem
                    .send_replace(Some(Arc::new(WatchError::Refused { reason, message })));
            }
        } else {
            self.shared.problem.send_replace(Some(Arc::new(error)));
        }
        self.pending = None;
        if self.shared.is_reverted() {
            self.watch.start_over();
            self.client.earlier_mirrors().forget_change(&self.prefix);
            self.shared
                .secrets_checked
                .send_if_modified(|()| !was_reverted);
        }
        if is_final {
            self.shared.has_quorum.store(false, Ordering::Release);
            return std::future::pending().await;
        }
        drop(tokio::time::timeout(RETRY_DELAY, self.client.until_new_credentials()).await);
    }
}

/// The revision of the latest write in an item. The item's own revision also counts the writes to other prefixes.
fn last_write(item: &WatchItem) -> u64 {
    let last = match item {
        WatchItem::Events { events, .. } => events.last().map(|event| event.entry.modified),
        WatchItem::Reset { entries, .. } => entries.iter().map(|entry| entry.modified).max(),
        WatchItem::Progress { .. } => None,
    };
    last.map_or(0, |revision| revision.get())
}

/// Applies an item to a view. Returns the new view and whether a key changed.
fn after(now: &MirrorView, item: WatchItem) -> (MirrorView, bool) {
    let mut entries = now.entries.clone();
    let resets = now.resets + u64::from(matches!(item, WatchItem::Reset { .. }));
    let (revision, changed) = match item {
        WatchItem::Events { revision, events } => {
            let changed = !events.is_empty();
            for event in events {
                match event.kind {
                    EventKind::Put => {
                        entries.insert(event.entry.key.clone(), Arc::new(event.entry));
                    }
                    EventKind::Delete => {
                        entries.remove(&event.entry.key);
                    }
                }
            }
            (revision.max(now.revision), changed)
        }
        WatchItem::Progress { revision } => (revision.max(now.revision), false),
        WatchItem::Reset {
            revision,
            entries: all,
        } => {
            let all = all.into_iter();
            entries = all
                .map(|entry| (entry.key.clone(), Arc::new(entry)))
                .collect();
            (revision, true)
        }
    };
    let view = MirrorView {
        entries,
        revision,
        resets,
        changed: if changed { revision } else { now.changed },
    };
    (view, changed)
}

/// Waits for the future, or forever if there is none.
async fn maybe<F: Future + Unpin>(future: &mut Option<F>) -> F::Output {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

const RETRY_DELAY: Duration = Duration::from_secs(2);
