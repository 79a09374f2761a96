//! Keys in memory as the source of configurations, for unit tests.

use std::{collections::BTreeMap, fmt, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::{
    Config, ConfigBuilder, ConfigError, Loaded, Shared, loader::ConfigLoader, open::Source,
};
use crate::{
    Entry, Key, MirrorView, Secret, Value,
    config::mirror::{RevealedSecret, SecretSnapshot, Secrets},
};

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
    configs: Vec<Update>,
}

/// Offers a state to a configuration. `false`: the configuration was dropped.
type Update = Box<dyn Fn(&Keys) -> bool + Send>;

#[derive(Default)]
struct Keys {
    revision: u64,
    entries: BTreeMap<Key, Arc<Entry>>,
    secrets: Secrets,
}

impl MemoryStore {
    /// Creates a store without keys.
    pub fn new() -> Self {
        Self::default()
    }

    /// As [`Client::config`](crate::Client::config).
    pub fn config<T>(&self, prefix: impl Into<String>) -> ConfigBuilder<T> {
        ConfigBuilder::new(Source::Memory(self.clone()), prefix.into())
    }

    /// Writes a value, and returns the new revision.
    pub fn put(&self, key: &str, value: impl Into<Value>) -> u64 {
        self.put_all([(key, value)])
    }

    /// Writes several values in one revision, and returns it.
    pub fn put_all(
        &self,
        values: impl IntoIterator<Item = (impl AsRef<str>, impl Into<Value>)>,
    ) -> u64 {
        self.write(|keys| {
            for (key, value) in values {
                keys.insert(parse(key.as_ref()), value.into());
            }
        })
    }

    /// Writes a secret, and returns the new revision. As in a cluster, a configuration needs
    /// [`ConfigBuilder::reveal`] to read it.
    pub fn put_secret(&self, key: &str, secret: impl Into<Secret>) -> u64 {
        self.write(|keys| {
            let revealed = RevealedSecret {
                entry: keys.insert(parse(key), Value::Sealed(Bytes::new())),
                secret: secret.into(),
                needs_reason: false.into(),
            };
            keys.secrets.insert(parse(key), Arc::new(revealed));
        })
    }

    /// Deletes a key, and returns the new revision.
    pub fn delete(&self, key: &str) -> u64 {
        self.write(|keys| {
            keys.entries.remove(&parse(key));
            keys.secrets.remove(&parse(key));
        })
    }

    fn write(&self, change: impl FnOnce(&mut Keys)) -> u64 {
        let Inner { keys, configs } = &mut *self.0.lock();
        keys.revision += 1;
        change(keys);
        configs.retain(|update| update(keys));
        keys.revision
    }

    pub(super) fn open<T: DeserializeOwned + Send + Sync + 'static>(
        &self,
        reveals: bool,
        loader: ConfigLoader<T>,
    ) -> Result<Config<T>, ConfigError> {
        let mut inner = self.0.lock();
        let shared = Arc::new(Shared::new(inner.keys.build(&loader, reveals)?));
        let config = Arc::downgrade(&shared);
        inner.configs.push(Box::new(move |keys| {
            let Some(config) = config.upgrade() else {
                return false;
            };
            config.offer(keys.revision, keys.build(&loader, reveals));
            true
        }));
        Ok(Config { shared, live: None })
    }
}

impl Keys {
    fn insert(&mut self, key: Key, value: Value) -> Arc<Entry> {
        let entry = Arc::new(Entry::local(key.clone(), value, self.revision));
        self.secrets.remove(&key);
        self.entries.insert(key, Arc::clone(&entry));
        entry
    }

    fn build<T: DeserializeOwned>(
        &self,
        loader: &ConfigLoader<T>,
        reveals: bool,
    ) -> Result<Loaded<T>, ConfigError> {
        let prefix = loader.prefix.as_bytes();
        let entries = self
            .entries
            .values()
            .filter(|entry| entry.key.as_bytes().starts_with(prefix));
        let view = MirrorView::of(entries.cloned(), self.revision..=self.revision);
        let secrets = if reveals {
            self.secrets.clone()
        } else {
            Secrets::default()
        };
        loader.build(&view, &SecretSnapshot::new(secrets), None)
    }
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
