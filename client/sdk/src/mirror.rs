//! Mirrors: a copy of all keys with a prefix in memory, always at exactly one revision.
//!
//! [`Client::mirror`](crate::Client::mirror) creates a [`Mirror`]. It keeps its last state while no server is reachable. To keep
//! that state across restarts, see [`cache`](crate::cache). Single reads and watches belong to [`kv`](crate::kv).

mod awaited_revision;
mod complete;
mod follower;
mod probe;
pub(crate) mod rate_limit;
mod refusal;
mod rights;
mod secret_fetcher;
mod snapshot;
mod start;
mod task;
mod view;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use self::task::Task;
pub use self::{
    awaited_revision::AwaitedRevision,
    view::{MirrorRead, MirrorView},
};
pub(crate) use self::{
    refusal::{Refusal, Refusals},
    secret_fetcher::{RevealedSecret, Secrets},
    snapshot::{ChangeReceiver, MirrorSnapshot, SecretSnapshot},
    start::InitialState,
};
pub use crate::options::{MirrorOptions, MirrorReveal};
use crate::{
    Entry, Key, Origin, Reason, Secret, WatchError,
    transport::{node::Node, response_meta::ResponseMeta},
};

/// A copy in memory of all keys with one prefix. [`Client::mirror`](crate::Client::mirror) creates one. Clones share the
/// data; updates stop when the last clone is dropped.
///
/// Reads are lock-free and need no server. A [`crate::Watch`] keeps the mirror up to date; while no
/// server is reachable, it keeps its last state and catches up later.
///
/// The age counts from before the latest linearizable read whose revision the mirror has reached. A
/// partitioned node therefore cannot make old data look current. If the mirror does not reach the
/// cluster's revision, it moves to another node.
///
/// Secrets are mirrored as metadata. Their plaintext is kept only with
/// [`crate::MirrorOptions::reveal`], separately from the entries.
///
/// ```no_run
/// use holdfast_client::Client;
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let mirror = client.mirror("shop/").await?;
/// if let Some(greeting) = mirror.get("shop/greeting") {
///     println!("{:?}, {:?} old", greeting.entry.value, mirror.age());
/// }
///
/// let mut changes = mirror.changes();
/// while let Some(revision) = changes.changed().await {
///     println!("{} keys at revision {revision}", mirror.read().len());
/// }
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Mirror {
    shared: Arc<Shared>,
    follower: Arc<Task>,
    _secret_fetcher: Option<Arc<Task>>,
}

/// The result of reading a key from a mirror.
#[derive(Clone, Debug, PartialEq)]
pub struct Mirrored {
    /// The version of the key that the mirror has.
    pub entry: Arc<Entry>,
    /// The mirror's revision.
    pub revision: u64,
    /// Where the entry comes from: [`Origin::Cache`], or [`Origin::Disk`] until a server has responded.
    pub origin: Origin,
    /// An upper bound of the time since the mirror was current; `Duration::MAX` if that is not known.
    pub age: Duration,
}

/// A revealed secret from a mirror. The plaintext is wiped when both the mirror and this value have dropped it.
#[derive(Debug)]
pub struct MirroredSecret {
    pub(crate) revealed: Arc<RevealedSecret>,
    /// Whether the plaintext belongs to the mirror's current version of the key. If not, the current version is being
    /// revealed.
    pub is_newest: bool,
    /// An upper bound of the time since the mirror was current.
    pub age: Duration,
}

/// Notifies about changes of a mirror. Created by [`Mirror::changes`].
#[derive(Debug)]
pub struct MirrorChanges(ChangeReceiver);

/// Why a secret cannot be revealed.
struct RevealProblem {
    text: String,
    /// Whether the cluster denied access.
    is_denied: bool,
}

struct Shared {
    view: ArcSwap<MirrorView>,
    /// When the mirror was last current, in microseconds since `start`. Negative if an agent
    /// reported an earlier time. [`NEVER`]: not known.
    current_at_us: AtomicI64,
    start: Instant,
    /// A majority has confirmed the state.
    is_confirmed: AtomicBool,
    /// A majority has responded to the latest check.
    has_quorum: AtomicBool,
    /// The node that delivered the state.
    node: ArcSwapOption<Node>,
    /// The latest data comes from an agent that reached no server.
    from_agent: AtomicBool,
    /// The agent read it from its own disk.
    from_agent_disk: AtomicBool,
    /// The age of the cached initial state at `start`. It grows with the monotonic clock.
    initial_age: Option<Duration>,
    /// When the state before the last change was last known to be current.
    superseded: Mutex<Option<SystemTime>>,
    /// The revision of the last change.
    changed: watch::Sender<u64>,
    /// The current revision.
    reached: watch::Sender<u64>,
    /// Notified when a caller waits for a revision.
    progress_wanted: Notify,
    /// Why the mirror cannot follow the cluster.
    problem: watch::Sender<Option<Arc<WatchError>>>,
    /// Selects the secrets to reveal.
    needs_secret: crate::client::SecretFilter,
    /// The secrets that a service is using.
    held: ArcSwap<BTreeSet<Key>>,
    /// The revealed secrets.
    secrets: ArcSwap<Secrets>,
    /// The newest state that was seen with all its secrets.
    complete: Mutex<Option<MirrorSnapshot>>,
    /// Why a secret cannot be revealed.
    reveal_problem: Mutex<Option<RevealProblem>>,
    /// Which secret the policy no longer allows to reveal.
    lost_right: Mutex<Option<String>>,
    /// When the policy was last asked about the secrets, with an answer.
    rights_checked_at: Mutex<Option<Instant>>,
    /// The secrets that it does without.
    refused: ArcSwap<Refusals>,
    /// Notified after each attempt to reveal secrets, and when a revert is noticed.
    secrets_checked: watch::Sender<()>,
    /// Whether a [supervised](Mirror::supervise) task has panicked.
    has_lost_task: AtomicBool,
}

impl Mirror {
    /// Borrows the mirrored keys, all at one revision. The call is wait-free and takes a few nanoseconds.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # fn example(mirror: holdfast_client::Mirror) {
    /// let view = mirror.read();
    /// for entry in view.iter() {
    ///     println!("{} at revision {}", entry.key, view.revision());
    /// }
    /// # }
    /// ```
    pub fn read(&self) -> MirrorRead {
        MirrorRead(self.shared.view.load())
    }

    /// Returns the mirrored keys at the current revision, as a view that the caller can keep.
    pub fn view(&self) -> Arc<MirrorView> {
        self.shared.view.load_full()
    }

    /// Returns the entry of a key with the mirror's revision and age, or `None` if the mirror has no such key. Pass the
    /// complete key with its prefix.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<Mirrored> {
        // Read before the view, so that the data is at least as recent as reported.
        let (origin, age) = (self.origin(), self.age());
        let view = self.shared.view.load();
        let entry = Arc::clone(view.entries.get(key.as_ref())?);
        Some(Mirrored {
            entry,
            revision: view.revision,
            origin,
            age,
        })
    }

    /// Returns the revealed secret under a key. Pass the complete key with its prefix.
    ///
    /// Returns `None` if there is no such secret, or if it was not revealed: see [`crate::MirrorOptions::reveal`] and
    /// [`Mirror::problem`]. While a newer version is being revealed, the previous one is returned and marked as such.
    pub fn secret(&self, key: impl AsRef<[u8]>) -> Option<MirroredSecret> {
        let key = key.as_ref();
        let age = self.age();
        // The entry decides: a deleted secret must not be readable even if it is still in memory.
        let entry = Arc::clone(self.shared.view.load().entries.get(key)?);
        let revealed = self.shared.secrets.load().get(key).cloned();
        let revealed = revealed.filter(|_| entry.is_secret())?;
        Some(MirroredSecret {
            is_newest: revealed.entry.is_same_version(&entry),
            revealed,
            age,
        })
    }

    /// Returns the current view with its revealed secrets.
    pub(crate) fn snapshot(&self) -> MirrorSnapshot {
        self.shared.snapshot(self._secret_fetcher.is_some())
    }

    /// Whether a majority has responded to the latest check.
    pub(crate) fn has_quorum(&self) -> bool {
        self.shared.has_quorum.load(Ordering::Acquire)
    }

    /// Whether the data comes from an agent that reached no server.
    pub(crate) fn is_from_agent(&self) -> bool {
        self.shared.from_agent.load(Ordering::Acquire)
    }

    /// When the state before the last change was last known to be current; `None`: never.
    pub(crate) fn superseded(&self) -> Option<SystemTime> {
        *self.shared.superseded.lock()
    }

    /// The revision of the last change.
    pub(crate) fn last_change(&self) -> u64 {
        *self.shared.changed.borrow()
    }

    /// Subscribes to changes after a revision, including those of secrets.
    pub(crate) fn watch_from(&self, revision: u64) -> ChangeReceiver {
        let mut changed = self.shared.changed.subscribe();
        if *changed.borrow_and_update() > revision {
            changed.mark_changed();
        }
        ChangeReceiver {
            changed,
            secrets_checked: self.shared.secrets_checked.subscribe(),
        }
    }

    /// Returns the revision that the mirror has reached.
    pub fn revision(&self) -> u64 {
        self.shared.view.load().revision
    }

    /// Returns an upper bound of the time since the mirror was current, or `Duration::MAX` if that is not known.
    pub fn age(&self) -> Duration {
        self.shared.age()
    }

    /// Whether a majority has confirmed this mirror's state since its creation. Its age then counts
    /// from such a confirmation and not from the cache.
    pub fn is_confirmed(&self) -> bool {
        self.shared.is_confirmed.load(Ordering::Acquire)
    }

    /// Returns where the mirror's data comes from: memory, or this host's disk until a server has responded to this
    /// process or the agent.
    pub fn origin(&self) -> Origin {
        match self.shared.initial_age {
            Some(_) if *self.shared.reached.borrow() == 0 && !self.is_confirmed() => Origin::Disk,
            _ if self.shared.from_agent_disk.load(Ordering::Acquire) => Origin::Disk,
            _ => Origin::Cache,
        }
    }

    /// Returns why the mirror cannot follow the cluster or reveal a secret, or `None` if it can. Unreachable servers are
    /// not reported here; they make the [age](Self::age) grow.
    pub fn problem(&self) -> Option<String> {
        self.failure().or_else(|| Some(self.refusal()?.to_string()))
    }

    /// [`Mirror::problem`], except for the secrets that it does without. For the agent.
    #[doc(hidden)]
    pub fn failure(&self) -> Option<String> {
        if let Some(ended) = self.ended_task() {
            return Some(ended.to_owned());
        }
        let following = self
            .shared
            .problem
            .borrow()
            .as_ref()
            .map(ToString::to_string);
        let opening = self.shared.reveal_problem.lock();
        let opening = opening.as_ref().map(|problem| problem.text.clone());
        following.or(opening).or_else(|| self.denial())
    }

    /// Names the secrets that a service is using. If it loses the right to one, that is a [denial](Self::denial), and the
    /// mirror keeps the secret.
    pub(crate) fn hold_secrets(&self, keys: BTreeSet<Key>) {
        self.shared.held.store(Arc::new(keys));
    }

    /// Whether the last answer of a server has allowed it to follow the cluster. A server checks that before the history.
    pub(crate) fn is_allowed(&self) -> bool {
        self.denial().is_none() && (self.shared.problem.borrow().is_none() || self.is_reverted())
    }

    /// What the policy denies. Unlike a failed authentication, it is the cluster's decision, and only a server ends it.
    pub(crate) fn denial(&self) -> Option<String> {
        match self.shared.problem.borrow().as_deref() {
            Some(WatchError::Denied { message }) => Some(message.clone()),
            _ => self.shared.lost_right.lock().clone(),
        }
    }

    /// Whether the cluster now denies access to the mirrored data. The mirror keeps the data, so
    /// that the service can continue. Do not pass it on to others.
    pub fn is_denied(&self) -> bool {
        let following = self.shared.problem.borrow().as_deref().is_some_and(|why| {
            matches!(
                why,
                WatchError::Denied { .. } | WatchError::Unauthorized { .. }
            )
        });
        let opening = self.shared.reveal_problem.lock();
        following
            || self.shared.lost_right.lock().is_some()
            || opening.as_ref().is_some_and(|why| why.is_denied)
    }

    /// Whether the cluster has lost the history that this mirror followed. The mirror then keeps its state until
    /// [`crate::FleetClient::accept_revert`].
    pub fn is_reverted(&self) -> bool {
        self.shared.is_reverted()
    }

    /// Whether a server of another cluster has answered, and its own cluster has not since. For the agent.
    #[doc(hidden)]
    pub fn meets_other_cluster(&self) -> bool {
        matches!(
            self.shared.problem.borrow().as_deref(),
            Some(WatchError::Refused {
                reason: Reason::WrongCluster,
                ..
            })
        )
    }

    /// Subscribes to changes of keys, and with [`crate::MirrorOptions::reveal`] also of revealed
    /// secrets.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(mirror: holdfast_client::Mirror) {
    /// let mut changes = mirror.changes();
    /// while let Some(revision) = changes.changed().await {
    ///     println!("{} keys at revision {revision}", mirror.read().len());
    /// }
    /// # }
    /// ```
    pub fn changes(&self) -> MirrorChanges {
        MirrorChanges(ChangeReceiver {
            changed: self.shared.changed.subscribe(),
            secrets_checked: self.shared.secrets_checked.subscribe(),
        })
    }

    /// Waits until the mirror has reached a revision, such as that of the caller's own write. Returns `false` if that
    /// does not happen within `timeout`.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mirror = client.mirror("shop/").await?;
    /// let written = client.put("shop/mode", "open").await?;
    /// if mirror.wait_for(written.revision, Duration::from_secs(5)).await {
    ///     println!("{:?}", mirror.get("shop/mode"));
    /// }
    /// # Ok(()) }
    /// ```
    #[must_use = "`false` means that the time has run out"]
    pub async fn wait_for(&self, revision: impl AwaitedRevision, timeout: Duration) -> bool {
        let Some(revision) = revision.number() else {
            return true;
        };
        let mut reached = self.shared.reached.subscribe();
        if *reached.borrow_and_update() >= revision {
            return true;
        }
        let waiting = async {
            loop {
                self.shared.progress_wanted.notify_one();
                let change = reached.wait_for(|reached| *reached >= revision);
                match tokio::time::timeout(PROGRESS_INTERVAL, change).await {
                    Ok(Ok(_)) => return true,
                    Ok(Err(_)) => return false,
                    Err(_) => {}
                }
            }
        };
        tokio::time::timeout(timeout, waiting)
            .await
            .unwrap_or(false)
    }
}

impl MirroredSecret {
    /// Returns the plaintext of the secret.
    pub fn secret(&self) -> &Secret {
        &self.revealed.secret
    }

    /// Whether the access policy requires a reason to reveal this secret, as far as the mirror knows.
    pub fn needs_reason(&self) -> bool {
        self.revealed.needs_reason.load(Ordering::Relaxed)
    }

    /// Returns the version of the key to which the plaintext belongs.
    pub fn entry(&self) -> &Entry {
        &self.revealed.entry
    }
}

impl MirrorChanges {
    /// Waits for the next change of the mirror and returns its revision, or `None` once the mirror was dropped. Several
    /// changes between two calls are reported as one.
    pub async fn changed(&mut self) -> Option<u64> {
        let changed = self.0.changed().await;
        changed.then(|| *self.0.changed.borrow_and_update())
    }
}

impl std::fmt::Debug for Mirror {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mirror")
            .field("keys", &self.read().len())
            .field("revision", &self.revision())
            .field("age", &self.age())
            .finish_non_exhaustive()
    }
}

impl Shared {
    fn new() -> Self {
        Self {
            view: ArcSwap::from_pointee(MirrorView::default()),
            current_at_us: AtomicI64::new(NEVER),
            start: Instant::now(),
            is_confirmed: AtomicBool::new(false),
            has_quorum: AtomicBool::new(false),
            node: ArcSwapOption::empty(),
            from_agent: AtomicBool::new(false),
            from_agent_disk: AtomicBool::new(false),
            initial_age: None,
            superseded: Mutex::new(None),
            changed: watch::Sender::new(0),
            reached: watch::Sender::new(0),
            progress_wanted: Notify::new(),
            problem: watch::Sender::new(None),
            needs_secret: Arc::new(|_| true),
            held: ArcSwap::default(),
            secrets: ArcSwap::default(),
            complete: Mutex::new(None),
            reveal_problem: Mutex::new(None),
            lost_right: Mutex::new(None),
            rights_checked_at: Mutex::new(None),
            refused: ArcSwap::default(),
            secrets_checked: watch::Sender::new(()),
            has_lost_task: AtomicBool::new(false),
        }
    }

    fn age(&self) -> Duration {
        match self.current_at_us.load(Ordering::Acquire) {
            NEVER => {
                let initial = self.initial_age.unwrap_or(Duration::MAX);
                initial.saturating_add(self.start.elapsed())
            }
            at => {
                let now = self.start.elapsed().as_micros() as i64;
                Duration::from_micros(now.saturating_sub(at).max(0) as u64)
            }
        }
    }

    fn is_reverted(&self) -> bool {
        matches!(
            self.problem.borrow().as_deref(),
            Some(WatchError::Refused {
                reason: Reason::Reverted,
                ..
            })
        )
    }

    /// When the state was last known to be current.
    fn confirmed_at(&self) -> Option<SystemTime> {
        SystemTime::now().checked_sub(self.age())
    }

    /// Records that the state was current at a time.
    fn record_current(&self, at: Instant, age: Duration) {
        let since_start = match at.checked_duration_since(self.start) {
            Some(later) => later.as_micros() as i64,
            None => -(self.start.saturating_duration_since(at).as_micros() as i64),
        };
        let age = i64::try_from(age.as_micros()).unwrap_or(i64::MAX);
        let at_us = since_start.saturating_sub(age).max(NEVER + 1);
        self.current_at_us.fetch_max(at_us, Ordering::Release);
    }

    /// Records data from an agent that reached no server.
    fn note_agent(&self, meta: ResponseMeta) {
        let is_from_disk = meta.origin == Origin::Disk;
        self.from_agent.store(true, Ordering::Release);
        self.from_agent_disk.store(is_from_disk, Ordering::Release);
        if meta.age != Duration::MAX {
            self.record_current(Instant::now(), meta.age);
        }
    }

    /// Records a response from a server.
    fn note_server(&self) {
        self.from_agent.store(false, Ordering::Release);
        self.from_agent_disk.store(false, Ordering::Release);
    }
}

/// The value of `current_at_us` if the mirror was never known to be current.
const NEVER: i64 = i64::MIN;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
