//! Keys in memory as the source of configurations, for unit tests.

use std::{fmt, sync::Arc};

use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::{
    Config, ConfigBuilder, ConfigError, Loaded, Shared,
    form::{Editor, Store},
    keys::{Keys, Write},
    loader::ConfigLoader,
    open::Source,
};
use crate::{Key, ReadError, Revision, Secret, Value};

/// Keys and values for unit tests, without a cluster or a runtime. Clones share them.
///
/// Its configurations have the same mapping, layers, defaults and validation as those of a cluster. They have accepted or
/// rejected a write when it returns. They use no cache, send no reports and read no emergency override.
///
/// ```
/// use holdfast_client::{Secret, testing::MemoryStore};
///
/// #[derive(serde::Deserialize)]
/// struct Billing {
///     timeout_seconds: u64,
///     password: Secret<String>,
/// }
///
/// let store = MemoryStore::new();
/// store.put("billing/timeout_seconds", 30);
/// store.put_secret("billing/password", "hunter2");
/// let config = store.config::<Billing>("billing/").reveal("test").open_blocking()?;
///
/// store.put("billing/timeout_seconds", "soon");
/// assert_eq!(config.load().timeout_seconds, 30);
/// assert!(config.status().rejected.is_some());
/// # Ok::<(), holdfast_client::ConfigError>(())
/// ```
///
/// # Panics
///
/// Writes panic if a key is invalid, for example empty.
#[derive(Clone, Default)]
pub struct MemoryStore(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    keys: Keys,
    /// The states before it, for an undo.
    history: Vec<Keys>,
    configs: Vec<Update>,
}

/// Offers a state to a configuration. `false`: the configuration was dropped.
type Update = Box<dyn Fn(&Keys) -> bool + Send>;

impl MemoryStore {
    /// Creates a store without keys.
    pub fn new() -> Self {
        Self::default()
    }

    /// Prepares to read the keys under a prefix as the caller's type, as [`Client::config`](crate::Client::config) does
    /// in a cluster.
    pub fn config<T>(&self, prefix: impl Into<String>) -> ConfigBuilder<T> {
        ConfigBuilder::new(Source::Memory(self.clone()), prefix.into())
    }

    /// Writes a value, and returns the new revision.
    pub fn put(&self, key: &str, value: impl Into<Value>) -> u64 {
        self.put_all([(key, value)])
    }

    /// Writes several values in one revision, and returns that revision.
    pub fn put_all(
        &self,
        values: impl IntoIterator<Item = (impl AsRef<str>, impl Into<Value>)>,
    ) -> u64 {
        let values = values.into_iter();
        let writes = values.map(|(key, value)| (parse(key.as_ref()), Write::Plain(value.into())));
        self.0.lock().write(writes.collect())
    }

    /// Writes a secret, and returns the new revision. As in a cluster, a configuration needs
    /// [`ConfigBuilder::reveal`] to read it.
    pub fn put_secret(&self, key: &str, secret: impl Into<Secret>) -> u64 {
        let write = (parse(key), Write::Secret(secret.into()));
        self.0.lock().write(vec![write])
    }

    /// Deletes a key, and returns the new revision.
    pub fn delete(&self, key: &str) -> u64 {
        self.0.lock().write(vec![(parse(key), Write::Deletion)])
    }

    /// Writes in one revision if a condition holds, and returns that revision.
    pub(super) fn write_if(
        &self,
        holds: impl FnOnce(&Keys) -> bool,
        writes: Vec<(Key, Write)>,
    ) -> Option<u64> {
        let mut inner = self.0.lock();
        holds(&inner.keys).then(|| inner.write(writes))
    }

    /// The keys at a revision; `None`: the newest.
    pub(super) fn at(&self, revision: Option<Revision>) -> Result<Keys, ReadError> {
        let Inner { keys, history, .. } = &*self.0.lock();
        let revision = revision.map_or(keys.revision, Revision::get);
        let mut newest_first = history.iter().chain([keys]).rev();
        let found = newest_first.find(|keys| keys.revision == revision);
        found.cloned().ok_or_else(|| ReadError::Future {
            newest: Revision::new(keys.revision),
            message: format!("revision {revision} does not exist yet"),
        })
    }

    /// `reason`: why it reveals secrets, if it does.
    pub(super) fn open<T: DeserializeOwned + Send + Sync + 'static>(
        &self,
        reason: Option<String>,
        loader: ConfigLoader<T>,
    ) -> Result<Config<T>, ConfigError> {
        let (reveals, loader) = (reason.is_some(), Arc::new(loader));
        let editor = Editor::new(Arc::clone(&loader), Store::Memory(self.clone()), reason);
        let mut inner = self.0.lock();
        let shared = Arc::new(Shared::new(build(&inner.keys, &loader, reveals)?));
        let config = Arc::downgrade(&shared);
        inner.configs.push(Box::new(move |keys| {
            let Some(config) = config.upgrade() else {
                return false;
            };
            config.offer(keys.revision, build(keys, &loader, reveals));
            true
        }));
        Ok(Config {
            shared,
            live: None,
            editor: Some(editor),
        })
    }
}

impl Inner {
    fn write(&mut self, writes: Vec<(Key, Write)>) -> u64 {
        let mut keys = self.keys.next();
        for (key, write) in writes {
            keys.write(key, write);
        }
        self.history.push(std::mem::replace(&mut self.keys, keys));
        self.configs.retain(|update| update(&self.keys));
        self.keys.revision
    }
}

fn build<T: DeserializeOwned>(
    keys: &Keys,
    loader: &ConfigLoader<T>,
    reveals: bool,
) -> Result<Loaded<T>, ConfigError> {
    let view = keys.below(&loader.prefix).view();
    loader.build(&view, &keys.revealed(reveals), None)
}

impl fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryStore")
            .field("revision", &self.0.lock().keys.revision)
            .finish_non_exhaustive()
    }
}

fn parse(key: &str) -> Key {
    Key::try_from(key).unwrap_or_else(|error| panic!("{key:?} is not a valid key: {error}"))
}
