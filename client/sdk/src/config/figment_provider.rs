//! Keys as a source of [figment](https://docs.rs/figment), for programs that combine several.

use std::fmt;

use figment::{
    Metadata, Profile, Provider,
    providers::Serialized,
    value::{Dict, Map},
};
use holdfast_model::setting::{Clash, Setting};

use crate::{Client, ConfigError, MirrorView, Place};

/// A source for figment: the keys below a prefix at one revision, with the overrides of a place. Secrets are left out.
///
/// ```no_run
/// use figment::{Figment, providers::Serialized};
/// use holdfast_client::Place;
///
/// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let keys = client.figment("shop/", &Place::default().node("db7")).await?;
/// let defaults = Figment::from(Serialized::default("port", 8080));
/// let port: u16 = defaults.merge(keys).extract_inner("port")?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct ConfigProvider {
    prefix: String,
    settings: Setting,
}

impl Client {
    /// Reads the keys below a prefix once, as a source for figment. A [`Config`](crate::Config) also follows their changes,
    /// and survives the loss of all servers. [`ConfigProvider`] has an example.
    ///
    /// # Errors
    ///
    /// * [`ConfigError::Denied`] if the client may not read the prefix.
    /// * [`ConfigError::Read`] if the keys cannot be read for another reason, for example because no server answers.
    /// * [`ConfigError::Key`] if a key below the prefix is neither a valid field nor an override.
    pub async fn figment(
        &self,
        prefix: impl Into<String>,
        place: &Place,
    ) -> Result<ConfigProvider, ConfigError> {
        let prefix = prefix.into();
        let mirror = self.mirror(&prefix).await;
        let mirror = mirror.map_err(|error| ConfigError::read(&prefix, &error))?;
        ConfigProvider::new(prefix, place, &mirror.view())
    }
}

impl ConfigProvider {
    pub(super) fn new(
        prefix: String,
        place: &Place,
        view: &MirrorView,
    ) -> Result<Self, ConfigError> {
        let mut chosen = place.choose(&prefix, view)?;
        chosen.retain(|_, chosen| !chosen.entry.is_secret());
        let (settings, clashes) = Setting::of_layers(None, place.ranked(&chosen), None);
        for Clash::Below(left_out, kept) | Clash::Spelling(left_out, kept) in clashes {
            tracing::warn!(prefix, %left_out, %kept, "two keys set one field; delete one of them");
        }
        Ok(Self { prefix, settings })
    }
}

impl fmt::Debug for ConfigProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigProvider")
            .field("prefix", &self.prefix)
            .finish_non_exhaustive()
    }
}

impl Provider for ConfigProvider {
    fn metadata(&self) -> Metadata {
        Metadata::named(format!("the keys below {}", self.prefix))
    }

    fn data(&self) -> Result<Map<Profile, Dict>, figment::Error> {
        Serialized::defaults(&self.settings.content).data()
    }
}
