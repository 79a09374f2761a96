//! The options of a [`ConfigBuilder`].

use std::{any::Any, fmt, path::PathBuf, sync::Arc, time::Duration};

use serde::{Serialize, de::DeserializeOwned};

use super::ConfigBuilder;
use crate::{
    MirrorReveal, Secret, StartPolicy,
    cache::CacheLocation,
    config::{
        typed::{ConfigError, FieldError, environment},
        values::Serialized,
    },
};

impl<T: DeserializeOwned + Send + Sync + 'static> ConfigBuilder<T> {
    /// Adds a role of this service or node, so that keys with `@role:NAME` apply to it.
    ///
    /// A key for a role has priority over the cluster-wide key, and a later role has priority over earlier ones.
    ///
    /// # Examples
    ///
    /// ```
    /// use holdfast_client::testing::MemoryStore;
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Billing {
    ///     workers: u32,
    /// }
    ///
    /// let store = MemoryStore::new();
    /// store.put("billing/workers", 4);
    /// store.put("billing/workers@role:web", 16);
    /// let config = store.config::<Billing>("billing/").role("web").open_blocking()?;
    /// assert_eq!(config.load().workers, 16);
    /// # Ok::<(), holdfast_client::ConfigError>(())
    /// ```
    pub fn role(mut self, name: impl Into<String>) -> Self {
        self.place = self.place.role(name);
        self
    }

    /// Sets the name of this node, so that keys with `@node:NAME` apply to it. Such keys have priority over those of all
    /// [roles](Self::role).
    pub fn node(mut self, name: impl Into<String>) -> Self {
        self.place.selector.node = Some(name.into());
        self
    }

    /// Sets the defaults for fields without a key: any value that serializes to fields, such as a
    /// `T`, or the data that figment read from files
    /// (`figment.extract::<serde_json::Value>()?`).
    ///
    /// The default of a [`Secret`] field stays in this process: neither a form nor a published schema shows it.
    ///
    /// If the value does not serialize to fields, [`open`](Self::open) fails with [`ConfigError::Defaults`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// #[derive(serde::Deserialize, serde::Serialize)]
    /// struct Billing {
    ///     timeout_seconds: u64,
    /// }
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let config = client
    ///     .config::<Billing>("billing/")
    ///     .defaults(Billing { timeout_seconds: 30 })
    ///     .allow_empty_start() // also before the first key is written
    ///     .open()
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn defaults(mut self, defaults: impl Serialize) -> Self {
        self.defaults = match Serialized::of(&defaults) {
            Ok(defaults) if defaults.json.is_object() => Ok(Some(defaults)),
            Ok(_) => Err(ConfigError::Defaults(
                "they do not serialize to fields".to_owned(),
            )),
            Err(error) => Err(ConfigError::Defaults(error)),
        };
        self
    }

    /// Adds the environment variables that begin with `prefix` as a layer above the store. Only an
    /// [emergency override](Self::override_file) ranks higher.
    ///
    /// With the prefix `GATE_` or `GATE`, the variable `GATE_SMTP__HOST` is the field `smtp.host`: names are lower-cased, and
    /// `__` nests them. Values are text, which fields for numbers and flags parse. They can fill [`Secret`] fields, and they
    /// are never stored. A form lists their fields as [`fixed`](crate::Form::fixed), and a save that changes one is refused.
    ///
    /// This call reads the variables, and a second call replaces them. [`open`](Self::open) fails with
    /// [`ConfigError::Environment`] if one is not UTF-8, if its name is no field, or if two set the same field.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// #[derive(serde::Deserialize)]
    /// struct Gate {
    ///     session_minutes: u32, // GATE_SESSION_MINUTES, or else the key gate/session_minutes
    /// }
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let config = client.config::<Gate>("gate/").env("GATE_").open().await?;
    /// # Ok(()) }
    /// ```
    pub fn env(mut self, prefix: impl Into<String>) -> Self {
        self.environment = environment::select(&prefix.into(), std::env::vars_os());
        self
    }

    /// Does what [`env`](Self::env) does with these names and values instead of the environment, for example in a test.
    pub fn env_from(
        mut self,
        prefix: impl Into<String>,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Self {
        let variables = variables.into_iter();
        let variables = variables.map(|(name, text)| (name.into(), text.into()));
        self.environment = environment::select(&prefix.into(), variables);
        self
    }

    /// Starts with the defaults if the prefix has no keys yet, as on the first day of an embedded replica. A server or
    /// the cache must still say so. Once the service has had keys, it keeps them if all are deleted, and with a
    /// [cache folder](Self::cache) also after a restart.
    pub fn allow_empty_start(mut self) -> Self {
        self.allows_empty_start = true;
        self
    }

    /// Sets a function that checks each new state of the settings before the service gets it.
    ///
    /// If the function returns an error or panics, the state is rejected: a running service keeps its settings, and
    /// [`open`](Self::open) fails unless a cache has valid ones. The error appears in [`Config::status`](crate::Config::status), so it must not
    /// contain secrets. A second call replaces the function.
    ///
    /// To name the field that a person must correct, return [`FieldError::for_field`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// #[derive(serde::Deserialize)]
    /// struct Pool {
    ///     min: u32,
    ///     max: u32,
    /// }
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let config = client
    ///     .config::<Pool>("pool/")
    ///     .validate(|pool| if pool.min <= pool.max { Ok(()) } else { Err("min exceeds max") })
    ///     .open()
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn validate<E: fmt::Display + 'static>(
        mut self,
        check: impl Fn(&T) -> Result<(), E> + Send + Sync + 'static,
    ) -> Self {
        self.validator_type = Some(Any::type_id(&check));
        self.validator = Arc::new(move |value| {
            check(value).map_err(
                |error| match <dyn Any>::downcast_ref::<FieldError>(&error) {
                    Some(error) => ConfigError::Field(error.clone()),
                    None => ConfigError::Invalid(error.to_string()),
                },
            )
        });
        self
    }

    /// Reveals the secrets for which the type has [`Secret`] fields. The audit log records `reason`.
    ///
    /// Without this call, no stored secret can be read into a field. The service needs a role with the rule
    /// `read,reveal:PREFIX`. Within `flatten` and enums, all secrets that this identity may reveal are revealed, because
    /// the fields depend on the values.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::Secret;
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Database {
    ///     password: Secret<String>,
    /// }
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let config = client.config::<Database>("db/").reveal("billing starts").open().await?;
    /// let settings = config.load();
    /// let password: &str = settings.password.expose();
    /// # Ok(()) }
    /// ```
    pub fn reveal(mut self, reason: impl Into<String>) -> Self {
        let reason = reason.into();
        self.mirror.reveal = Some(MirrorReveal { reason });
        self
    }

    /// Sets how often the configuration verifies that it is current. The default is 2 seconds; see
    /// [`MirrorOptions::check`](crate::MirrorOptions::check).
    pub fn check_every(mut self, check: Duration) -> Self {
        self.mirror.check = check;
        self
    }

    /// Keeps the accepted settings in a folder on this host, so that the service can start while no server responds.
    ///
    /// The cache is encrypted with a key derived from this client's private key. [`start`](Self::start) decides when it is
    /// used. Create the client with [`Client::lazy`](crate::Client::lazy), which needs no server either.
    ///
    /// Each service needs its own folder. If a restart overlaps, the new process only reads the cache until the old process
    /// has ended, and [`Config::status`](crate::Config::status) says so.
    ///
    /// Without this call, the client of an embedded replica keeps the last accepted state in the replica's folder.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::{Client, ClientOptions, Context};
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Billing {
    ///     timeout_seconds: u64,
    /// }
    ///
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = Client::lazy(&Context::discover()?, ClientOptions::default())?;
    /// let config = client.config::<Billing>("billing/").cache("/var/lib/billing").open().await?;
    /// if !config.status().confirmed {
    ///     eprintln!("started with settings that may be out of date");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn cache(mut self, folder: impl Into<PathBuf>) -> Self {
        let key = self.cache.take().and_then(|cache| cache.key);
        let folder = folder.into();
        self.cache = Some(CacheLocation { folder, key });
        self
    }

    /// Keeps the accepted settings in a [cache folder](Self::cache), encrypted with the caller's key, such as a credential
    /// from the service manager. A client from [`Client::agent`](crate::Client::agent) has no private key, so its cache needs this call.
    pub fn cache_with_key(self, folder: impl Into<PathBuf>, key: Secret<[u8; 32]>) -> Self {
        let mut this = self.cache(folder);
        if let Some(cache) = &mut this.cache {
            cache.key = Some(key);
        }
        this
    }

    /// Sets the source of the initial state if there is a cache. Default: a server within 5
    /// seconds, otherwise the cache.
    pub fn start(mut self, policy: StartPolicy) -> Self {
        self.start = policy;
        self
    }

    /// Sets the name of this process in its [reports](crate::admin::FleetClient::list), which distinguishes it from others
    /// with the same identity. Default: [`default_instance`](crate::admin::default_instance), which is stable across
    /// restarts. Set it if several processes of one program run on one host.
    pub fn instance(mut self, name: impl Into<String>) -> Self {
        self.instance = Some(name.into());
        self
    }

    /// Allows an emergency override in this file, as written by [`Override::sign`](crate::config::Override::sign).
    ///
    /// An override has priority over the store for a limited time, and works while all servers are down. The file is
    /// checked at startup and every second. [`Config::status`](crate::Config::status), the reports and the log show whether the override is in use
    /// or was rejected. Also set a [cache](Self::cache), which stores the identities that may sign.
    pub fn override_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.override_file = Some(path.into());
        self
    }

    /// Sets the certificate (PEM) of the CA for the signers of overrides. Needed by clients without
    /// a context, such as those created from a channel.
    pub fn override_authority(mut self, certificate: impl Into<Vec<u8>>) -> Self {
        self.override_authority = Some(certificate.into());
        self
    }

    /// Stops this configuration from reporting its revision to the cluster. The service then takes no part in rollouts.
    pub fn without_reports(mut self) -> Self {
        self.reports = false;
        self
    }
}
