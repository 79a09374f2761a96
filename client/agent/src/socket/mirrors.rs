//! Mirrors of all prefixes that services may read, opened before the first request.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use holdfast_client::{Client, Mirror, MirrorView, Origin, RangeOptions};
use holdfast_proto::{Backoff, KeyRange, v1};
use parking_lot::RwLock;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use crate::values::{MirrorPool, secret_of};

/// The open mirrors, by prefix and by whether they contain plaintext secrets.
pub(super) struct PreloadedMirrors {
    mirrors: RwLock<BTreeMap<(String, bool), Mirror>>,
    /// Those whose first attempt to open has not ended.
    starting: watch::Sender<Vec<(String, bool)>>,
    start_deadline: Instant,
    /// A revision that a quorum has confirmed since the start. No cache is newer.
    start_revision: watch::Sender<Option<u64>>,
}

/// The age and origin of a mirror. Must be read before the mirror's contents.
#[derive(Clone, Copy)]
pub(super) struct Freshness {
    age: Duration,
    origin: Origin,
}

impl PreloadedMirrors {
    /// `expected` are the arguments with which [`Self::open`] will be called.
    pub(super) fn new(expected: impl IntoIterator<Item = (String, bool)>) -> Self {
        Self {
            mirrors: RwLock::default(),
            starting: watch::Sender::new(expected.into_iter().collect()),
            start_deadline: Instant::now() + START_TIMEOUT,
            start_revision: watch::Sender::new(None),
        }
    }

    /// After a start, waits for the mirrors of a range. Only they can tell that a node has an older state than the cache.
    pub(super) async fn until_started(&self, range: &KeyRange) {
        let covers = |(prefix, _): &(String, bool)| range.is_within(&KeyRange::prefix(prefix));
        let mut starting = self.starting.subscribe();
        let started = starting.wait_for(|starting| !starting.iter().any(covers));
        drop(timeout_at(self.start_deadline, started).await);
    }

    /// The same, unless a quorum shows that a node at this revision has missed nothing from before the start.
    pub(super) async fn until_comparable(&self, range: &KeyRange, revision: u64) {
        let mut start = self.start_revision.subscribe();
        tokio::select! {
            () = self.until_started(range) => {}
            _ = start.wait_for(|start| start.is_some_and(|start| start <= revision)) => {}
        }
    }

    /// Asks a quorum for the revision at the start.
    pub(super) async fn confirm_start(&self, client: &Client) {
        let Some((prefix, _)) = self.starting.borrow().first().cloned() else {
            return;
        };
        let options = RangeOptions {
            count_only: true,
            ..RangeOptions::default()
        };
        if let Ok(page) = client.range(KeyRange::prefix(prefix), options).await {
            self.start_revision.send_replace(Some(page.revision));
        }
    }

    /// Opens a mirror. Retries with increasing delays, because each attempt may transfer all values.
    pub(super) async fn open(&self, mirrors: &Arc<MirrorPool>, prefix: String, reveals: bool) {
        let mut delay = BACKOFF.pauses();
        let key = (prefix.clone(), reveals);
        let end_start = || {
            self.starting
                .send_modify(|starting| starting.retain(|other| *other != key))
        };
        loop {
            match mirrors.partial_mirror(&prefix, reveals).await {
                Ok(mirror) => {
                    tracing::info!(prefix, reveals, "a prefix is available to services");
                    self.mirrors.write().insert((prefix, reveals), mirror);
                    return end_start();
                }
                Err(error) => {
                    tracing::warn!(prefix, %error, "cannot open a prefix for services yet");
                    // While secrets cannot be opened, the other values are still useful.
                    if reveals && let Ok(mirror) = mirrors.mirror(&prefix, false).await {
                        let plain = (prefix.clone(), false);
                        self.mirrors.write().insert(plain, mirror);
                    }
                    end_start();
                    tokio::time::sleep(delay()).await;
                }
            }
        }
    }

    /// The revision of the last change in each mirror.
    pub(super) fn changes(&self) -> Vec<u64> {
        let mirrors = self.mirrors.read();
        mirrors.values().map(|it| it.view().changed()).collect()
    }

    /// The most current mirror that contains a range.
    pub(super) fn covering(&self, range: &KeyRange) -> Option<Mirror> {
        self.find(range, false)
    }

    /// The most current mirror that contains a range with plaintext secrets.
    pub(super) fn revealing(&self, range: &KeyRange) -> Option<Mirror> {
        self.find(range, true)
    }

    /// The state of a range at a revision. For 0, the newest one whose secrets in that range have all arrived.
    pub(super) fn copy(
        &self,
        range: &KeyRange,
        revision: u64,
    ) -> Option<(Arc<MirrorView>, Freshness)> {
        let mirror = self.covering(range)?;
        let (freshness, view) = (Freshness::of(&mirror), mirror.view());
        // The range has not changed between these revisions.
        let has_revision = |view: &MirrorView| {
            revision == 0 || (view.changed()..=view.revision()).contains(&revision)
        };
        let is_needed = |revealing: &Mirror| match revision {
            0 => view
                .range(range)
                .any(|entry| entry.is_secret() && secret_of(revealing, entry).is_none()),
            _ => !has_revision(&view),
        };
        let complete = self
            .revealing(range)
            .filter(is_needed)
            .and_then(|revealing| {
                let origin = revealing.origin();
                let (view, age) = revealing.complete_view()?;
                Some((view, Freshness { age, origin }))
            });
        complete
            .or(Some((view, freshness)))
            .filter(|(view, _)| has_revision(view))
    }

    /// Whether the [copy](Self::copy) of a range has a change that a node at this revision has missed.
    pub(super) fn is_ahead_of(&self, range: &KeyRange, revision: u64) -> bool {
        let is_newer = |view: &MirrorView| view.changed() > revision;
        // The first condition is cheap, and rarely holds.
        self.covering(range)
            .is_some_and(|mirror| is_newer(&mirror.read()))
            && self.copy(range, 0).is_some_and(|(view, _)| is_newer(&view))
    }

    fn find(&self, range: &KeyRange, must_reveal: bool) -> Option<Mirror> {
        let mirrors = self.mirrors.read();
        let matching = mirrors.iter().filter(|((prefix, reveals), _)| {
            (*reveals || !must_reveal) && range.is_within(&KeyRange::prefix(prefix))
        });
        // If the cluster denies a prefix to the agent, its old copy must not be served.
        let allowed = matching.filter(|(_, mirror)| !mirror.is_denied());
        let freshest = allowed.min_by_key(|(_, mirror)| (Reverse(mirror.revision()), mirror.age()));
        freshest.map(|(_, mirror)| mirror.clone())
    }
}

impl Freshness {
    pub(super) fn of(mirror: &Mirror) -> Self {
        Self {
            age: mirror.age(),
            origin: mirror.origin(),
        }
    }

    /// `Duration::MAX` if unknown.
    pub(super) fn age(&self) -> Duration {
        self.age
    }

    /// The header of a response from this mirror.
    pub(super) fn header(&self, cluster: &str, revision: u64) -> v1::Header {
        let origin = match self.origin {
            Origin::Disk => v1::Origin::AgentDisk,
            _ => v1::Origin::AgentMemory,
        };
        v1::Header {
            cluster: cluster.to_owned(),
            revision,
            origin: origin.into(),
            age_ms: (self.age != Duration::MAX).then(|| millis(self.age)),
            ..v1::Header::default()
        }
    }
}

/// Rounded up, so that no response claims to be newer than it is.
fn millis(age: Duration) -> u64 {
    u64::try_from(age.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX)
}

const BACKOFF: Backoff = Backoff::from_millis(2_000, 60_000);
/// Longer than a mirror waits for servers before it uses its cache.
const START_TIMEOUT: Duration = Duration::from_secs(7);
