//! Typed configuration: a prefix as a value of the service's own type, updated at runtime and
//! validated.

mod deserialize;
mod environment;
mod error;
mod explain;
mod fallback;
#[cfg(feature = "formats")]
mod file;
mod follower;
mod form;
mod health;
mod keys;
mod layers;
mod lists;
mod loader;
pub(crate) mod memory;
mod nulls;
mod open;
mod override_watcher;
mod plain_secrets;
mod replica_start;
mod shared;
mod sources;
mod start;
mod status_reporter;
mod unused;
mod wording;

pub use self::{
    error::{ConfigError, FieldError},
    explain::{ConfigLayers, LayerEntry},
    form::{ConfigEditor, Form, SaveError, Saved},
    layers::{Chosen, InvalidKey, Place},
    open::ConfigBuilder,
};

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Deref,
    sync::Arc,
    time::Duration,
};

use arc_swap::Guard;
use holdfast_proto::{Key, Revision, Timestamp, name};
use tokio::{sync::watch, task::JoinSet};

use self::shared::{Loaded, Shared};
use crate::{
    Layer, Mirror, Origin, Override, Reporter, cache::CacheStatus, mirror::AwaitedRevision,
};

/// The settings of a service, as a value of its own type that follows the cluster. [`Client::config`](crate::Client::config)
/// opens one. Clones share the settings; updates stop when the last clone is dropped.
///
/// ```no_run
/// use holdfast_client::{Client, Context, Secret};
///
/// #[derive(serde::Deserialize)]
/// struct Billing {
///     timeout_seconds: u64,
///     currency: Option<String>,
///     database: Database,
/// }
///
/// #[derive(serde::Deserialize)]
/// struct Database {
///     host: String,
///     password: Secret<String>,
/// }
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::connect(&Context::discover()?).await?;
/// let config = client
///     .config::<Billing>("billing/")
///     .role("web")
///     .reveal("the service starts")
///     .validate(|billing| match billing.timeout_seconds {
///         1..=600 => Ok(()),
///         other => Err(format!("a timeout of {other} s")),
///     })
///     .open()
///     .await?;
/// // Lock-free, at any time:
/// let timeout = config.load().timeout_seconds;
/// # Ok(()) }
/// ```
///
/// For an admin page, see [`Config::form`] and [`Config::save`].
///
/// In an emergency, a signed file on the service's host has priority over the store: see
/// [`ConfigBuilder::override_file`].
///
/// The key `billing/database/host` is the field `database.host`. Roles and nodes override it with
/// `billing/database/host@role:web` or `…@node:db7`; nodes have priority. Any other `@` is a
/// part of a name. Values in the store have types; fields for numbers and flags also accept text and bytes
/// that parse as such, and fields for text accept integers and flags. Secrets can only be read into fields
/// of type [`Secret`](crate::Secret). A secret that the type ignores does not reject a configuration.
///
/// Guarantees:
/// 1. [`Config::load`] returns a validated state of exactly one revision, and never blocks.
/// 2. An invalid state changes nothing: the service keeps its configuration, and [`Config::status`]
///    has the rejected revision and the reason.
/// 3. A prefix without keys is an error, except with [`ConfigBuilder::allow_empty_start`]. If a single key is deleted, the
///    field returns to its default, or the update is rejected if there is none.
/// 4. Errors and `Debug` output contain no values. Errors of a field's own `Deserialize` are
///    included, except for secrets.
/// 5. The cluster is informed in the background which revision is in use, and which ones were
///    rejected and why. See [`crate::FleetClient::list`].
pub struct Config<T> {
    shared: Arc<Shared<T>>,
    /// `None` without a cluster.
    live: Option<Arc<Live>>,
    /// `None` if it is fixed, or comes from a file.
    editor: Option<Arc<form::Editor<T>>>,
}

/// A short-lived borrow of a service's settings, from [`Config::load`]. To keep the settings, use [`Config::load_full`].
pub struct ConfigRead<T>(Guard<Arc<Loaded<T>>>);

/// The revision, the age and the problems of a [`Config`], from [`Config::status`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ConfigStatus {
    /// The revision of the settings in use; 0 for [`Config::fixed`].
    pub revision: u64,
    /// Where the settings in use come from. [`Origin::Cache`] is the usual case, and means this process's memory.
    pub origin: Origin,
    /// Whether a majority of the servers has confirmed a state since the start. If not, the configuration comes from one
    /// node or from a cache, and the cluster may have a newer one.
    pub confirmed: bool,
    /// An upper bound of the time since the settings in use were last known to be the newest.
    pub age: Duration,
    /// A newer state of the settings that was rejected, with the reason.
    pub rejected: Option<Rejected>,
    /// The revision of a newer state that waits for its secrets.
    pub pending: Option<u64>,
    /// Why the configuration cannot follow the cluster. Servers that are unreachable or have no majority are not reported
    /// here; they make the [age](Self::age) grow.
    pub problem: Option<String>,
    /// The revision that this process last wrote to the cache; 0 if it has written none.
    pub cached: u64,
    /// Why the cache cannot be written.
    pub cache_problem: Option<String>,
    /// Why the cluster does not accept the reports of this configuration.
    pub report_problem: Option<String>,
    /// The emergency override that is in use. A service should raise an alarm while there is one.
    pub override_in_use: Option<Arc<Override>>,
    /// Why an existing emergency override is not in use.
    pub override_problem: Option<String>,
    /// The keys that fill a [`Secret`](crate::Secret) field although they are stored as plaintext. The service works with them.
    pub plain_secrets: Vec<Key>,
    /// The keys that use an alias of a field, and give way to a key with the field's own name in the same layer.
    pub shadowed_keys: Vec<Key>,
}

/// A state of the stored settings that a [`Config`] has rejected.
#[derive(Clone, Debug, PartialEq)]
pub struct Rejected {
    /// The revision of the rejected settings.
    pub revision: u64,
    /// Why the settings were rejected.
    pub error: ConfigError,
}

/// The origin of a field's value, from [`Config::explain`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The layer from which the value comes. An [environment variable](ConfigBuilder::env) has [`Layer::Override`], the
    /// author `environment`, and its name as the note.
    pub layer: Layer,
    /// The key that holds the value; `None` for a default, a variable or an emergency override.
    pub key: Option<Key>,
    /// The revision of the value.
    pub revision: Option<Revision>,
    /// The author of the value.
    pub author: String,
    /// The comment that the author wrote with the value.
    pub note: String,
    /// When the value was written, in cluster time.
    pub at: Option<Timestamp>,
}

/// Deserializes the value of one key.
pub(in crate::config) fn read_value<T: serde::de::DeserializeOwned>(
    entry: &crate::Entry,
) -> Result<T, FieldError> {
    deserialize::read_leaf(entry)
}

/// What keeps a configuration up to date.
struct Live {
    mirror: Mirror,
    _tasks: JoinSet<()>,
    cache: Arc<watch::Sender<CacheStatus>>,
    reporter: Option<Reporter>,
}

impl<T> Config<T> {
    /// Creates a configuration that never changes, for tests. To test the keys and their changes too, use a
    /// [`MemoryStore`](crate::testing::MemoryStore).
    pub fn fixed(value: T) -> Self {
        Self {
            shared: Arc::new(Shared::new(Loaded {
                value: Arc::new(value),
                revision: 0,
                secrets: BTreeSet::new(),
                plain_secrets: BTreeSet::new(),
                shadowed_keys: BTreeSet::new(),
                sources: BTreeMap::new(),
                unused: BTreeSet::new(),
                active_override: None,
            })),
            live: None,
            editor: None,
        }
    }

    /// Borrows the current settings.
    ///
    /// The call is wait-free and takes a few nanoseconds, so make it for each request. All fields of one borrow belong to the
    /// same revision. To keep the settings for long, use [`Config::load_full`].
    ///
    /// # Examples
    ///
    /// ```
    /// use holdfast_client::Config;
    ///
    /// struct Billing {
    ///     timeout_seconds: u64,
    /// }
    ///
    /// let config = Config::fixed(Billing { timeout_seconds: 30 });
    /// assert_eq!(config.load().timeout_seconds, 30);
    /// ```
    pub fn load(&self) -> ConfigRead<T> {
        ConfigRead(self.shared.loaded.load())
    }

    /// Returns the current settings as a value that the caller can keep. Later changes do not affect that value.
    pub fn load_full(&self) -> Arc<T> {
        Arc::clone(&self.shared.loaded.load().value)
    }

    /// Returns a receiver that is notified of each accepted change of the settings.
    ///
    /// The receiver holds only the latest settings, so a slow reader skips those in between. Rejected changes do not notify it.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::Config;
    ///
    /// struct Billing {
    ///     workers: usize,
    /// }
    ///
    /// async fn follow(config: Config<Billing>) {
    ///     let mut changes = config.subscribe();
    ///     while changes.changed().await.is_ok() {
    ///         println!("{} workers", changes.borrow_and_update().workers);
    ///     }
    /// }
    /// ```
    pub fn subscribe(&self) -> watch::Receiver<Arc<T>> {
        self.shared.values.subscribe()
    }

    /// Returns the origin of a field's value. Name the field as `database.host`, or as `database/host` like its key.
    ///
    /// Returns `None` if the field has neither a key nor a default, or if a higher layer has chosen a variant without this
    /// field.
    pub fn explain(&self, field: &str) -> Option<Explanation> {
        let loaded = self.shared.loaded.load();
        let parts: Vec<_> = field.split('.').map(name::encode_if_needed).collect();
        let spellings = [field.to_owned(), field.replace('.', "/"), parts.join("/")];
        let mut used = spellings.iter().filter(|it| !loaded.unused.contains(*it));
        used.find_map(|field| loaded.sources.get(field).cloned())
    }

    /// Returns the revision and the age of the settings in use, and what prevents newer ones. The call asks no server.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # fn example<T>(config: holdfast_client::Config<T>) {
    /// let status = config.status();
    /// println!("revision {}, at most {:?} old", status.revision, status.age);
    /// if let Some(rejected) = status.rejected {
    ///     eprintln!("revision {} was rejected: {}", rejected.revision, rejected.error);
    /// }
    /// # }
    /// ```
    pub fn status(&self) -> ConfigStatus {
        let loaded = self.shared.loaded.load();
        let revision = loaded.revision;
        let rejected = self.shared.rejected.lock().clone();
        let cache = self.live.as_ref().map(|live| live.cache.borrow().clone());
        let cache = cache.unwrap_or_default();
        let mirror = self.live.as_ref().map(|live| &live.mirror);
        let reporter = self.live.as_ref().and_then(|live| live.reporter.as_ref());
        let pending = *self.shared.pending.borrow();
        ConfigStatus {
            revision,
            origin: mirror.map_or(Origin::Cache, Mirror::origin),
            confirmed: mirror.is_none_or(Mirror::is_confirmed),
            age: mirror.map_or(Duration::ZERO, |mirror| self.shared.age(mirror)),
            rejected,
            problem: mirror.and_then(Mirror::failure),
            cached: cache.revision,
            cache_problem: cache.problem,
            pending: (pending != 0).then_some(pending),
            override_in_use: loaded.active_override.clone(),
            override_problem: self.shared.override_problem.borrow().clone(),
            plain_secrets: loaded.plain_secrets.iter().cloned().collect(),
            shadowed_keys: loaded.shadowed_keys.iter().cloned().collect(),
            report_problem: reporter.and_then(|reporter| reporter.status().problem),
        }
    }

    /// Reports to the cluster whether the service works with its settings.
    /// [`FleetClient::list`](crate::admin::FleetClient::list) shows the result, and a rollout stops and reverts a change that
    /// makes a service unhealthy.
    ///
    /// Call it after each check; the latest result counts. Once a service has called it, each change counts as loaded only
    /// after a check with its values, for which rollouts and rotations wait. The error must not contain secrets.
    ///
    /// A service that stays unhealthy for a minute after a change gets the last values with which it was healthy, and the
    /// change counts as [rejected](ConfigStatus::rejected). If those fail, too, it gets the newest ones again.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use tokio::net::TcpStream;
    ///
    /// # async fn example<T>(config: holdfast_client::Config<T>) {
    /// let reached = TcpStream::connect("bank.example:443").await;
    /// config.report_health(reached.map(drop));
    /// # }
    /// ```
    pub fn report_health<E: fmt::Display>(&self, health: Result<(), E>) {
        let result = health.map_err(|why| why.to_string());
        self.shared.health.send_if_modified(|health| {
            let before = health.items();
            health.record(result);
            health.items() != before
        });
    }

    /// Waits until the settings at a revision, such as that of the caller's own write, were accepted or rejected. Returns
    /// `false` if that does not happen within `timeout`.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<T>(client: holdfast_client::Client, config: holdfast_client::Config<T>) -> Result<(), Box<dyn std::error::Error>> {
    /// let written = client.put("billing/timeout_seconds", 45).await?;
    /// if config.wait_for(written.revision, Duration::from_secs(5)).await {
    ///     println!("accepted: {}", config.status().rejected.is_none());
    /// }
    /// # Ok(()) }
    /// ```
    #[must_use = "`false` means that the time has run out"]
    pub async fn wait_for(&self, revision: impl AwaitedRevision, timeout: Duration) -> bool {
        let Some(revision) = revision.number() else {
            return true;
        };
        let Some(live) = &self.live else {
            return (1..=*self.shared.processed.borrow()).contains(&revision);
        };
        let waiting = async {
            if !live.mirror.wait_for(revision, timeout).await {
                return false;
            }
            let newest = live.mirror.last_change();
            let mut processed = self.shared.processed.subscribe();
            processed
                .wait_for(|processed| *processed >= newest)
                .await
                .is_ok()
        };
        tokio::time::timeout(timeout, waiting)
            .await
            .unwrap_or(false)
    }
}

impl<T> Deref for ConfigRead<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

impl<T: fmt::Debug> fmt::Debug for ConfigRead<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

impl<T> ConfigRead<T> {
    /// Returns the revision of the borrowed settings; 0 for [`Config::fixed`].
    pub fn revision(read: &Self) -> u64 {
        read.0.revision
    }
}

impl<T> Clone for Config<T> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            live: self.live.clone(),
            editor: self.editor.clone(),
        }
    }
}

impl<T> fmt::Debug for Config<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("status", &self.status())
            .finish_non_exhaustive()
    }
}
