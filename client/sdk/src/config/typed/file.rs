//! A settings file as the source of a configuration, for development without a cluster.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    thread,
    time::Duration,
};

use holdfast_formats::{FileFormat, FileWarning, SettingsFile, limits};
use holdfast_model::layer::null_mark;
use serde::de::DeserializeOwned;

use super::{
    Config, ConfigBuilder, ConfigError, Loaded, Shared, loader::ConfigLoader, open::Source,
};
use crate::{
    Entry, Key, MirrorView, Value,
    mirror::{SecretSnapshot, Secrets},
    user_code::catch_panic,
};

impl<T> Config<T> {
    /// Reads a settings file instead of a cluster, and follows its changes. The file has the keys that `kvctl import`
    /// would write below the prefix, and its name tells the format. Fields of type [`Secret`](crate::Secret) get their
    /// values from the file, too. Options for the cache, reports, schemas and emergency overrides have no effect.
    ///
    /// ```no_run
    /// use holdfast_client::{Client, Config, Context};
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Billing {
    ///     timeout_seconds: u64,
    /// }
    ///
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let source = match std::env::var_os("BILLING_SETTINGS") {
    ///     Some(file) => Config::<Billing>::from_file(file),
    ///     None => Client::connect(&Context::discover()?).await?.config("billing/"),
    /// };
    /// let config = source.reveal("billing starts").open().await?;
    /// # Ok(()) }
    /// ```
    pub fn from_file(path: impl Into<PathBuf>) -> ConfigBuilder<T> {
        ConfigBuilder::new(Source::File(path.into()), String::new())
    }
}

pub(super) fn open<T: DeserializeOwned + Send + Sync + 'static>(
    path: PathBuf,
    loader: ConfigLoader<T>,
) -> Result<Config<T>, ConfigError> {
    // The program may change its working folder.
    let path = std::path::absolute(&path).map_err(|error| unusable(&path, error))?;
    let follower = FileFollower {
        content: read(&path),
        path: path.clone(),
        loader,
        revision: 1,
    };
    let shared = Arc::new(Shared::new(follower.build()?));
    let config = Arc::downgrade(&shared);
    thread::Builder::new()
        .name("holdfast-file".to_owned())
        .spawn(move || follower.run(&config))
        .map_err(|error| unusable(&path, error))?;
    Ok(Config {
        shared,
        live: None,
        editor: None,
    })
}

pub(super) fn has_no_form(path: &Path) -> ConfigError {
    unusable(path, "a file has no form; edit the file itself")
}

struct FileFollower<T> {
    path: PathBuf,
    loader: ConfigLoader<T>,
    /// What was last accepted or rejected.
    content: Result<Vec<u8>, ConfigError>,
    revision: u64,
}

impl<T: DeserializeOwned> FileFollower<T> {
    /// Runs until the configuration is dropped.
    fn run(mut self, config: &Weak<Shared<T>>) {
        let mut previous = self.content.clone();
        loop {
            thread::sleep(POLL_INTERVAL);
            let Some(config) = config.upgrade() else {
                return;
            };
            let now = read(&self.path);
            // A file that is still changing may be half written.
            if now == previous && now != self.content {
                self.content = previous;
                self.revision += 1;
                // The previous value is dropped last, so a panic of its `Drop` loses nothing.
                drop(catch_panic(|| config.offer(self.revision, self.build())));
            }
            previous = now;
        }
    }

    fn build(&self) -> Result<Loaded<T>, ConfigError> {
        let (path, bytes) = (&self.path, self.content.as_ref().map_err(Clone::clone)?);
        let format = FileFormat::detect(path, bytes);
        let mut file = SettingsFile::new(format.ok_or_else(|| unusable(path, UNKNOWN_FORMAT))?);
        file.path.clone_from(path);
        let content = file.read(bytes).map_err(|error| unusable(path, error))?;
        for (_, warning) in FileWarning::summarize(&content.warnings) {
            tracing::warn!(file = %path.display(), "{warning}");
        }
        let entries = content.document.entries.into_iter();
        let values = entries.map(|it| (it.key, it.value));
        let null = |field: &String| (null_mark(field), Value::Json("null".to_owned()));
        self.build_from(values.chain(content.nulls.iter().map(null)))
    }

    fn build_from(
        &self,
        values: impl Iterator<Item = (String, Value)>,
    ) -> Result<Loaded<T>, ConfigError> {
        let path = &self.path;
        let mut entries = Vec::new();
        for (key, value) in values {
            let key = Key::try_from(&key).map_err(|error| unusable(path, error))?;
            entries.push(Arc::new(Entry::local(key, value, self.revision)));
        }
        let view = MirrorView::of(entries, self.revision..=self.revision);
        match self
            .loader
            .build(&view, &SecretSnapshot::new(Secrets::default()), None)
        {
            Err(ConfigError::Empty { .. }) => Err(unusable(path, "it has no settings; add some")),
            // A file cannot hold its secrets otherwise.
            built => built.map(|loaded| Loaded {
                plain_secrets: Default::default(),
                ..loaded
            }),
        }
    }
}

/// Reads enough to tell that a file exceeds the limit.
fn read(path: &Path) -> Result<Vec<u8>, ConfigError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| {
            file.take(limits::FILE_BYTES as u64 + 1)
                .read_to_end(&mut bytes)
        })
        .map_err(|error| unusable(path, error))?;
    Ok(bytes)
}

fn unusable(path: &Path, why: impl ToString) -> ConfigError {
    ConfigError::File {
        path: path.to_owned(),
        why: why.to_string(),
    }
}

const UNKNOWN_FORMAT: &str = "its name tells no format; end it with .toml, .yaml, .json, .env, .ini, .properties, .config or .reg";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
