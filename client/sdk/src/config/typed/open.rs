//! Settings for opening a configuration.

mod editor;
mod options;

use std::{
    any::TypeId,
    marker::PhantomData,
    path::PathBuf,
    sync::{Arc, atomic::AtomicU64},
};

use holdfast_model::setting::Variable;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

use super::{
    Config, ConfigError, Live, Shared,
    fallback::Fallback,
    follower::Follower,
    form::{Editor, Store},
    layers::Place,
    loader::ConfigLoader,
    memory::MemoryStore,
    override_watcher::OverrideWatcher,
    replica_start,
    start::{ConfigSource, InitialConfig},
    status_reporter::{self, StatusReporter},
};
use crate::{
    Client, ConfigSchema, MirrorOptions, StartPolicy, Subject,
    cache::{CacheLocation, CacheQueue, CacheWriter, EarlierStates, Reader},
    config::{
        overrides::{Administrators, ClusterCa},
        schema::{
            optional::make_optional,
            publish::{publish, publish_briefly},
        },
        values::Serialized,
    },
};

/// The options for opening a [`Config`]. Created by [`Client::config`], or without a cluster by [`MemoryStore::config`].
///
/// A clone has the same options, so a program can try to open again after its [set-up page](Self::editor).
#[must_use = "nothing is read before `open`"]
pub struct ConfigBuilder<T> {
    source: Source,
    prefix: String,
    allows_empty_start: bool,
    place: Place,
    defaults: Result<Option<Serialized>, ConfigError>,
    environment: Result<Vec<Variable>, ConfigError>,
    validator: Validator<T>,
    /// Tells this configuration from others of the same type.
    validator_type: Option<TypeId>,
    mirror: MirrorOptions,
    cache: Option<CacheLocation>,
    start: StartPolicy,
    reports: bool,
    instance: Option<String>,
    override_file: Option<PathBuf>,
    override_authority: Option<Vec<u8>>,
    schema: Option<ConfigSchema>,
    of: PhantomData<fn() -> T>,
}

/// Where the keys come from.
#[derive(Clone)]
pub(super) enum Source {
    Cluster(Client),
    Memory(MemoryStore),
    #[cfg(feature = "formats")]
    File(PathBuf),
}

/// Returns why a value must not be used.
pub(super) type Validator<T> = Arc<dyn Fn(&T) -> Result<(), ConfigError> + Send + Sync>;

impl Client {
    /// Prepares to read the keys under a prefix as the caller's type, and to follow their changes.
    ///
    /// Field names start after the prefix, which usually ends with `/`. Nothing is read before [`ConfigBuilder::open`],
    /// which returns the errors.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// #[derive(serde::Deserialize)]
    /// struct Billing {
    ///     timeout_seconds: u64,     // the key billing/timeout_seconds
    ///     currency: Option<String>, // the key billing/currency, which may be missing
    /// }
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let config = client.config::<Billing>("billing/").open().await?;
    /// println!("{} s", config.load().timeout_seconds);
    /// # Ok(()) }
    /// ```
    pub fn config<T>(&self, prefix: impl Into<String>) -> ConfigBuilder<T> {
        ConfigBuilder::new(Source::Cluster(self.clone()), prefix.into())
    }
}

impl<T> ConfigBuilder<T> {
    pub(super) fn new(source: Source, prefix: String) -> Self {
        Self {
            source,
            prefix,
            allows_empty_start: false,
            place: Place::default(),
            defaults: Ok(None),
            environment: Ok(Vec::new()),
            validator: Arc::new(|_| Ok(())),
            validator_type: None,
            mirror: MirrorOptions::default(),
            cache: None,
            start: StartPolicy::default(),
            reports: true,
            instance: None,
            override_file: None,
            override_authority: None,
            schema: None,
            of: PhantomData,
        }
    }
}

impl<T> Clone for ConfigBuilder<T> {
    fn clone(&self) -> Self {
        Self {
            source: self.source.clone(),
            prefix: self.prefix.clone(),
            place: self.place.clone(),
            defaults: self.defaults.clone(),
            environment: self.environment.clone(),
            validator: Arc::clone(&self.validator),
            mirror: self.mirror.clone(),
            cache: self.cache.clone(),
            instance: self.instance.clone(),
            override_file: self.override_file.clone(),
            override_authority: self.override_authority.clone(),
            schema: self.schema.clone(),
            ..*self
        }
    }
}

impl<T: DeserializeOwned + Send + Sync + 'static> ConfigBuilder<T> {
    /// Loads the settings, and follows their changes from then on.
    ///
    /// A service never starts with partial or invalid settings. With a [cache](Self::cache), it starts with the last
    /// accepted settings if no server responds, or if the stored ones are invalid.
    ///
    /// # Errors
    ///
    /// If the stored settings cannot be used, and no cache replaces them:
    ///
    /// * [`ConfigError::Empty`] if the prefix has no keys, unless [that is allowed](Self::allow_empty_start), and
    ///   [`ConfigError::PrefixLacksSlash`] if it should end with `/`.
    /// * [`ConfigError::Field`] if a field is missing, or its value does not fit the type.
    /// * [`ConfigError::Key`] or [`ConfigError::Clash`] if a key cannot be a field.
    /// * [`ConfigError::Invalid`] or [`ConfigError::Panicked`] if the [validator](Self::validate) fails.
    /// * [`ConfigError::Secret`] if a field needs a secret that was not [revealed](Self::reveal).
    ///
    /// An [`editor`](Self::editor) can repair these.
    ///
    /// If the settings cannot be read:
    ///
    /// * [`ConfigError::Denied`] if the access policy denies it. The cache is not used then.
    /// * [`ConfigError::Read`] if no server delivers them and there is no cache, and [`ConfigError::Offline`] if there is a
    ///   cache that cannot be used.
    ///
    /// If an option cannot work: [`ConfigError::Cache`], [`ConfigError::Defaults`], [`ConfigError::Environment`] or
    /// [`ConfigError::OverrideAuthority`].
    /// If a settings file cannot be read: [`ConfigError::File`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::ConfigError;
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Billing {
    ///     timeout_seconds: u64,
    /// }
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// match client.config::<Billing>("billing/").open().await {
    ///     Ok(config) => println!("{} s", config.load().timeout_seconds),
    ///     Err(ConfigError::Field(error)) => eprintln!("correct the setting {}", error.field()),
    ///     Err(other) => return Err(other.into()),
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn open(self) -> Result<Config<T>, ConfigError> {
        match self.source.clone() {
            Source::Cluster(client) => self.open_in_cluster(client).await,
            _ => self.open_blocking(),
        }
    }

    /// Loads the settings and follows their changes, without an async runtime. Use it with a `blocking::Client`, a
    /// [`MemoryStore`] or a file.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`open`](Self::open), and [`ConfigError::NotBlocking`] if the builder comes from an async
    /// client.
    pub fn open_blocking(self) -> Result<Config<T>, ConfigError> {
        match self.source.clone() {
            #[cfg(feature = "blocking")]
            Source::Cluster(client) if let Some(runtime) = client.runtime.clone() => {
                runtime.block_on(self.open_in_cluster(client))
            }
            Source::Cluster(_) => Err(ConfigError::NotBlocking),
            Source::Memory(store) => store.open(self.reveal_reason(), self.loader()?),
            #[cfg(feature = "formats")]
            Source::File(path) => super::file::open(path, self.loader()?),
        }
    }

    fn reveal_reason(&self) -> Option<String> {
        (self.mirror.reveal.as_ref()).map(|reveal| reveal.reason.clone())
    }

    fn loader(&self) -> Result<ConfigLoader<T>, ConfigError> {
        let instance = match &self.source {
            Source::Cluster(client) if self.reports => {
                let default = || client.default_instance(self.place.selector.node.as_deref());
                Some(self.instance.clone().unwrap_or_else(default))
            }
            _ => None,
        };
        Ok(ConfigLoader {
            prefix: self.prefix.clone(),
            place: Place {
                instance,
                ..self.place.clone()
            },
            defaults: self.defaults.clone()?.map(|it| it.with_plaintexts()),
            environment: self.environment.clone()?,
            validator: Arc::clone(&self.validator),
            accepts_empty: self.allows_empty_start.into(),
        })
    }

    /// The schema as it is published. It contains no value of the environment.
    fn complete_schema(&self) -> Option<ConfigSchema> {
        let mut schema = self.schema.clone()?;
        let defaults = self.defaults.as_ref().ok().and_then(Option::as_ref);
        schema.defaults = defaults.map(Serialized::with_blanks).unwrap_or_default();
        schema.reported = self.reports;
        for variable in self.environment.iter().flatten() {
            make_optional(&mut schema.schema, &variable.field);
        }
        Some(schema)
    }

    fn reader(&self) -> Reader {
        let selector = &self.place.selector;
        let types = (TypeId::of::<T>(), self.validator_type);
        let options = (self.allows_empty_start, self.mirror.reveal.is_some());
        let variables = self.environment.iter().flatten();
        let variables: Vec<_> = variables.map(|variable| &variable.name).collect();
        Reader::of((types, &selector.roles, &selector.node, options, variables))
    }

    async fn open_in_cluster(self, client: Client) -> Result<Config<T>, ConfigError> {
        let (writer, reason) = (client.clone(), self.reveal_reason());
        let (reader, loader) = (self.reader(), self.loader()?);
        let instance = loader.place.instance.clone();
        let schema = self.complete_schema();
        let schema_key = schema.as_ref().and_then(|schema| schema.key().ok());
        let schema_key = schema_key.map(|key| key.to_string());
        let Self {
            mirror: options,
            cache: location,
            start,
            override_file,
            override_authority,
            ..
        } = self;
        // Only a secret that a field reads can reject the configuration.
        let mut client = client
            .needing(&loader.prefix, options.reveal.is_some())
            .skipping_refused_secrets();
        client.needs_secret = Some(loader.secret_filter(&loader.place));
        let cache = match &location {
            Some(place) => {
                let cache = place
                    .open_shared(&client, client.cluster_name(), &loader.prefix)
                    .await;
                let cache = cache.map_err(|error| ConfigError::Cache(error.to_string()))?;
                Some(Arc::new(cache))
            }
            None => None,
        };
        let mut tasks = JoinSet::new();
        let administrators = Arc::new(Administrators::unknown());
        let mut override_watcher = None;
        if let Some(path) = override_file {
            let ca = match override_authority {
                Some(pem) => ClusterCa::from_pem(client.cluster_name(), pem),
                None => ClusterCa::of_client(&client).ok_or(ConfigError::OverrideAuthority)?,
            };
            tasks.spawn(Arc::clone(&administrators).follow(client.clone()));
            let known = Arc::clone(&administrators);
            override_watcher = Some(OverrideWatcher::new(path, &loader.prefix, ca, known));
        }
        let mut source = ConfigSource {
            client: &client,
            loader: &loader,
            options,
            cache: cache.as_ref(),
            administrators: &administrators,
            override_watcher: override_watcher.as_mut(),
            seen_revision: AtomicU64::new(0),
        };
        let share = client.replica_caches().zip(instance.clone());
        let share = share.map(|(caches, instance)| caches.report_share(instance));
        let reporter = instance.map(|name| client.reporter(name));
        let mut earlier = match client.replica_caches().filter(|_| location.is_none()) {
            Some(caches) => Some(EarlierStates::load(caches, &loader.prefix, reader).await),
            None => None,
        };
        let started = match &mut earlier {
            Some(earlier) => replica_start::start(&mut source, earlier, start).await,
            None => source.start(start).await,
        };
        // Servers then check a repair against this version, and the fleet shows why it does not run.
        if let Err(error) = &started
            && error.is_about_content()
        {
            if let Some(schema) = &schema {
                publish_briefly(client.clone(), schema.clone()).await;
            }
            if let Some(reporter) = &reporter {
                let seen_revision = source.seen_revision();
                let report = status_reporter::rejection(
                    &loader,
                    seen_revision,
                    error,
                    schema_key.as_deref(),
                );
                status_reporter::report_rejected(reporter, share.as_ref(), report).await;
            }
        }
        let InitialConfig {
            mirror,
            first,
            rejected,
            save_request,
            snapshot,
        } = started?;
        let revision = first.revision;
        mirror.hold_secrets(first.secrets.clone());
        let shared = Arc::new(Shared::new(first));
        if let Some(schema) = schema {
            tasks.spawn(publish(client.clone(), schema));
        }
        if let Some(rejected) = rejected {
            if earlier.is_some() {
                // The mirror cannot tell when the last good state was current.
                shared.mark_outdated(&mirror);
            }
            shared.reject(rejected);
        }
        shared.note_override_problem(override_watcher.as_ref().and_then(OverrideWatcher::problem));
        let fallback = Fallback::new(&client, location, reader, snapshot.clone());
        let queue = match earlier {
            Some(earlier) => CacheQueue::of_replica(earlier.claim(revision, &mirror)),
            None => CacheQueue {
                contested: cache.clone().filter(|cache| cache.is_in_use()),
                ..CacheQueue::default()
            },
        };
        if let Some(cache) = cache {
            let writer = CacheWriter {
                serial: cache.newest(),
                cache,
                client: client.clone(),
                mirror: mirror.clone(),
                requests: queue.requests.subscribe(),
                status: Arc::clone(&queue.status),
                administrators: administrators.subscribe(),
            };
            tasks.spawn(mirror.supervise(writer.run()));
        }
        if let Some(reporter) = &reporter {
            let status_reporter = StatusReporter {
                reporter: reporter.clone(),
                share,
                subject: Subject::config(&loader.prefix),
                place: loader.place.clone(),
                schema: schema_key,
                reveals: reason.is_some(),
                cache: queue.status.subscribe(),
                mirror: mirror.clone(),
                shared: Arc::clone(&shared),
            };
            status_reporter.announce().await;
            tasks.spawn(mirror.supervise(status_reporter.run()));
        }
        let changes = mirror.watch_from(revision);
        if let Some(request) = save_request {
            queue.save(request).await;
            queue.flush().await;
        }
        let loader = Arc::new(loader);
        let store = Store::Cluster {
            client: writer,
            mirror: Some(mirror.clone()),
        };
        let editor = Some(Editor::new(Arc::clone(&loader), store, reason.clone()));
        let follower = Follower {
            fallback,
            client,
            reason,
            loader,
            changes,
            mirror: mirror.clone(),
            shared: Arc::clone(&shared),
            cache: queue.clone(),
            accepted: override_watcher.is_some().then_some(snapshot),
            override_watcher,
        };
        tasks.spawn(mirror.supervise(follower.run()));
        let live = Some(Arc::new(Live {
            mirror,
            _tasks: tasks,
            cache: queue.status,
            reporter,
        }));
        Ok(Config {
            shared,
            live,
            editor,
        })
    }
}

#[cfg(feature = "schemas")]
impl<T> ConfigBuilder<T> {
    /// Publishes the schema that `schema` creates for the prefix.
    pub(in crate::config) fn publishes(
        mut self,
        schema: impl FnOnce(&str) -> ConfigSchema,
    ) -> Self {
        self.schema = Some(schema(&self.prefix));
        self
    }
}
