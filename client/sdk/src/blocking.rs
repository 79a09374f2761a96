//! A client for programs without an async runtime.
//!
//! It has its own runtime with one thread. Do not use it inside another tokio runtime, which it
//! would block (tokio panics in this case).

use std::{fmt, future::Future, path::Path, sync::Arc, time::Duration};

use holdfast_proto::{Key, KeyRange, LeaseId, Revision, Value};
use serde::{Serialize, de::DeserializeOwned};
use tokio::runtime::Builder;

use crate::{
    ClientOptions, ConfigBuilder, ConnectError, Context, DeleteOptions, Deleted, DestroyOptions,
    Diff, Found, History, HistoryOptions, LockError, LockOptions, Mirror, Page, PutOptions,
    RangeOptions, ReadError, ReadOptions, RevealOptions, Revealed, RolledBack, Secret,
    SecretPutOptions, SecretWritten, Transacted, Transaction, TypedReadError, WatchError,
    WatchItem, WatchOptions, WriteError, Written, client::runtime::OwnedRuntime,
};

/// A blocking client of one cluster. Clones share the connections.
///
/// ```no_run
/// use holdfast_client::{Context, blocking::Client, coordination::LockOptions, kv::WatchOptions};
///
/// fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let client = Client::connect(&Context::discover()?)?;
///     client.put("shop/greeting", "hello")?;
///
///     let guard = client.lock("shop/nightly-job", LockOptions::default())?;
///     guard.release()?;
///
///     for item in client.watch("shop/".into(), WatchOptions::default()) {
///         println!("{:?}", item?);
///     }
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Client {
    client: crate::Client,
    runtime: Arc<OwnedRuntime>,
}

/// A watch as an iterator, which ends after the first error.
#[derive(Debug)]
pub struct Watch {
    watch: crate::Watch,
    runtime: Arc<OwnedRuntime>,
    over: bool,
}

/// A lease that is renewed until this value is dropped.
#[derive(Debug)]
pub struct Lease {
    lease: crate::Lease,
    runtime: Arc<OwnedRuntime>,
}

/// An acquired lock. Dropping it releases the lock in the background if the client still exists;
/// otherwise the lease expires.
#[derive(Debug)]
pub struct LockGuard {
    guard: crate::LockGuard,
    runtime: Arc<OwnedRuntime>,
}

impl Client {
    /// Connects to a cluster with the default options, and blocks until one server has responded.
    ///
    /// # Errors
    ///
    /// Fails like [`crate::Client::connect`], and with [`ConnectError::Runtime`] if the client's
    /// thread cannot be started.
    pub fn connect(context: &Context) -> Result<Self, ConnectError> {
        Self::with_options(context, ClientOptions::default())
    }

    /// Connects to a cluster with the given options, and blocks until one server has responded.
    ///
    /// # Errors
    ///
    /// Fails like [`crate::Client::with_options`], and with [`ConnectError::Runtime`] if the
    /// client's thread cannot be started.
    pub fn with_options(context: &Context, options: ClientOptions) -> Result<Self, ConnectError> {
        let this = Self::lazy(context, options)?;
        this.wait(this.client.wait_for_server())?;
        Ok(this)
    }

    /// Creates a client that connects on first use, so that a service can start while all servers
    /// are down.
    ///
    /// # Errors
    ///
    /// Fails like [`crate::Client::lazy`], and with [`ConnectError::Runtime`] if the client's
    /// thread cannot be started.
    pub fn lazy(context: &Context, options: ClientOptions) -> Result<Self, ConnectError> {
        Self::new(|| crate::Client::lazy(context, options))
    }

    /// Creates a client that connects through the agent on this host. See [`crate::Client::agent`]
    /// for details and errors.
    pub fn agent(socket: impl AsRef<Path>) -> Result<Self, ConnectError> {
        Self::new(|| crate::Client::agent(socket))
    }

    fn new(
        create: impl FnOnce() -> Result<crate::Client, ConnectError>,
    ) -> Result<Self, ConnectError> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("holdfast-client")
            .enable_all()
            .build()
            .map_err(|error| ConnectError::Runtime(error.to_string()))?;
        let mut client = runtime.block_on(async { create() })?;
        let runtime = Arc::new(OwnedRuntime(Some(runtime)));
        client.runtime = Some(Arc::clone(&runtime));
        Ok(Self { client, runtime })
    }

    /// Starts to build a typed configuration from the keys below a prefix; see
    /// [`crate::Client::config`].
    ///
    /// Open it with [`ConfigBuilder::open_blocking`]. The configuration follows the cluster also
    /// after this client is dropped.
    ///
    /// ```no_run
    /// use holdfast_client::{ClientOptions, Context, blocking::Client};
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Billing {
    ///     timeout_seconds: u64,
    /// }
    ///
    /// let client = Client::lazy(&Context::discover()?, ClientOptions::default())?;
    /// let config = client.config::<Billing>("billing/").cache("cache").open_blocking()?;
    /// let mut changes = config.subscribe();
    /// while client.wait(changes.changed()).is_ok() {
    ///     println!("{} s", config.load().timeout_seconds);
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn config<T>(&self, prefix: impl Into<String>) -> ConfigBuilder<T> {
        self.client.config(prefix)
    }

    /// Reads the value of a key as a type. See [`crate::Client::get_as`] for details and errors.
    pub fn get_as<T: DeserializeOwned>(
        &self,
        key: impl TryInto<Key, Error: fmt::Display>,
    ) -> Result<Option<T>, TypedReadError> {
        self.wait(self.client.get_as(key))
    }

    /// Writes the fields of a structure to the keys below a prefix, and **deletes the other keys**
    /// there. See [`crate::Client::put_config`] for details and errors.
    pub fn put_config(
        &self,
        prefix: impl Into<String>,
        config: &impl Serialize,
    ) -> Result<Transacted, WriteError> {
        self.wait(self.client.put_config(prefix, config))
    }

    /// The async client, for methods without a wrapper. Run them with [`Client::wait`].
    pub fn inner(&self) -> &crate::Client {
        &self.client
    }

    /// Runs a future on this client's runtime until it completes.
    pub fn wait<F: Future>(&self, future: F) -> F::Output {
        self.runtime.block_on(future)
    }

    /// Reads the latest version of a key. See [`crate::Client::get`] for details and errors.
    pub fn get<K>(&self, key: K) -> Result<Option<Found>, ReadError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.wait(self.client.get(key))
    }

    /// Reads a key at an older revision, or from one node without a majority. See
    /// [`crate::Client::get_with`] for details and errors.
    pub fn get_with<K>(&self, key: K, options: ReadOptions) -> Result<Option<Found>, ReadError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.wait(self.client.get_with(key, options))
    }

    /// Reads one page of a range. See [`crate::Client::range`] for details and errors.
    pub fn range(&self, range: KeyRange, options: RangeOptions) -> Result<Page, ReadError> {
        self.wait(self.client.range(range, options))
    }

    /// Reads all keys of a range at one revision. See [`crate::Client::range_all`] for details and
    /// errors.
    pub fn range_all(&self, range: KeyRange, options: RangeOptions) -> Result<Page, ReadError> {
        self.wait(self.client.range_all(range, options))
    }

    /// Stores a value under a key. See [`crate::Client::put`] for details and errors.
    pub fn put<K>(&self, key: K, value: impl Into<Value>) -> Result<Written, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.wait(self.client.put(key, value))
    }

    /// Stores a value under a key, with a condition, a lease or a comment. See
    /// [`crate::Client::put_with`] for details and errors.
    pub fn put_with<K>(
        &self,
        key: K,
        value: impl Into<Value>,
        options: PutOptions,
    ) -> Result<Written, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.wait(self.client.put_with(key, value, options))
    }

    /// Deletes a key. See [`crate::Client::delete`] for details and errors.
    pub fn delete<K>(&self, key: K) -> Result<Deleted, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.wait(self.client.delete(key))
    }

    /// Deletes all keys of a range in one revision. See [`crate::Client::delete_range`] for details
    /// and errors.
    pub fn delete_range(
        &self,
        range: KeyRange,
        options: DeleteOptions,
    ) -> Result<Deleted, WriteError> {
        self.wait(self.client.delete_range(range, options))
    }

    /// Runs a transaction atomically. See [`crate::Client::transact`] for details and errors.
    pub fn transact(
        &self,
        transaction: Transaction,
        note: impl Into<String>,
    ) -> Result<Transacted, WriteError> {
        self.wait(self.client.transact(transaction, note))
    }

    /// Returns the retained versions of a key, newest first. See [`crate::Client::history`] for
    /// details and errors.
    pub fn history<K>(&self, key: K, options: HistoryOptions) -> Result<History, ReadError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.wait(self.client.history(key, options))
    }

    /// Returns the keys of a range that differ between two revisions. See [`crate::Client::diff`]
    /// for details and errors.
    pub fn diff(
        &self,
        range: KeyRange,
        from: Revision,
        to: Option<Revision>,
    ) -> Result<Diff, ReadError> {
        self.wait(self.client.diff(range, from, to))
    }

    /// Restores every key of a range to its state at revision `to`. See [`crate::Client::rollback`]
    /// for details and errors.
    pub fn rollback(
        &self,
        range: KeyRange,
        to: Revision,
        note: impl Into<String>,
    ) -> Result<RolledBack, WriteError> {
        self.wait(self.client.rollback(range, to, note))
    }

    /// Stores a secret under a key. See [`crate::SecretsClient::put_with`] for details and errors.
    pub fn put_secret<K>(
        &self,
        key: K,
        secret: impl Into<Secret>,
        options: SecretPutOptions,
    ) -> Result<SecretWritten, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.wait(self.client.secrets().put_with(key, secret, options))
    }

    /// Returns the plaintext of a secret. See [`crate::SecretsClient::reveal_with`] for details and
    /// errors.
    pub fn reveal<K>(&self, key: K, options: RevealOptions) -> Result<Revealed, ReadError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.wait(self.client.secrets().reveal_with(key, options))
    }

    /// Destroys versions of a secret irrevocably. See [`crate::SecretsClient::destroy`] for details
    /// and errors.
    pub fn destroy_secret<K>(&self, key: K, options: DestroyOptions) -> Result<u64, WriteError>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
    {
        self.wait(self.client.secrets().destroy(key, options))
    }

    /// Creates an iterator over the changes of a range. See [`crate::Client::watch`] for details.
    pub fn watch(&self, range: KeyRange, options: WatchOptions) -> Watch {
        let _inside = self.runtime.enter();
        Watch {
            watch: self.client.watch(range, options),
            runtime: Arc::clone(&self.runtime),
            over: false,
        }
    }

    /// Creates a copy in memory of the keys below a prefix. Reading the mirror never blocks. See
    /// [`crate::Client::mirror`] for details and errors.
    pub fn mirror(&self, prefix: &str) -> Result<Mirror, ReadError> {
        self.wait(self.client.mirror(prefix.to_owned()))
    }

    /// Creates a lease, and renews it in the background. See [`crate::Client::grant_lease`] for
    /// details and errors.
    pub fn grant_lease(&self, ttl: Duration) -> Result<Lease, WriteError> {
        Ok(Lease {
            lease: self.wait(self.client.grant_lease(ttl))?,
            runtime: Arc::clone(&self.runtime),
        })
    }

    /// Acquires the lock with this name. See [`crate::Client::lock`] for details and errors.
    pub fn lock(&self, name: &str, options: LockOptions) -> Result<LockGuard, LockError> {
        Ok(LockGuard {
            guard: self.wait(self.client.lock(name, options))?,
            runtime: Arc::clone(&self.runtime),
        })
    }
}

impl Iterator for Watch {
    type Item = Result<WatchItem, WatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.over {
            return None;
        }
        let item = self.runtime.block_on(self.watch.next());
        self.over = item.is_err();
        Some(item)
    }
}

impl Lease {
    /// The id of the lease, which attaches a key to it in [`PutOptions::lease`].
    pub fn id(&self) -> LeaseId {
        self.lease.id()
    }

    /// Whether the lease is certainly valid now.
    pub fn is_alive(&self) -> bool {
        self.lease.is_alive()
    }

    /// Revokes the lease and deletes its keys. See [`crate::Lease::revoke`] for details and errors.
    pub fn revoke(&self) -> Result<u64, WriteError> {
        self.runtime.block_on(self.lease.revoke())
    }
}

impl LockGuard {
    /// The fencing token, which increases with each holder of the lock; see [`crate::Hold::token`].
    pub fn token(&self) -> Revision {
        self.guard.token()
    }

    /// Whether the lock is still held; see [`crate::Hold::is_held`].
    pub fn is_held(&self) -> bool {
        self.guard.is_held()
    }

    /// Releases the lock, and blocks until the cluster has confirmed that. See
    /// [`crate::LockGuard::release`] for details and errors.
    pub fn release(self) -> Result<(), LockError> {
        let Self { guard, runtime } = self;
        runtime.block_on(guard.release())
    }
}
