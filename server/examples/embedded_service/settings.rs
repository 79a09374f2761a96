//! The settings of the shop. Until they are valid, the shop serves only its admin page, which is then its set-up page.

use std::{sync::Arc, time::Duration};

use holdfast_server::client::config::{FieldError, Saved};
use holdfast_server::client::{Client, Config, ConfigEditor, ConfigError, SaveError, Secret};
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time};

use crate::{PREFIX, answer::for_people};

#[derive(Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) name: String,
    pub(crate) greeting: String,
    pub(crate) report_minutes: u64,
    /// A real shop would send its reports by mail, and to each webhook.
    mail_password: Option<Secret<String>>,
    pub(crate) webhooks: Vec<Webhook>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Webhook {
    url: String,
    token: Secret<String>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            name: String::new(),
            greeting: "Welcome".to_owned(),
            report_minutes: 60,
            mail_password: None,
            webhooks: Vec::new(),
        }
    }
}

impl Settings {
    fn validate(&self) -> Result<(), FieldError> {
        if self.name.trim().is_empty() {
            return Err(FieldError::for_field(["name"], "the shop needs a name"));
        }
        if !(1..=1440).contains(&self.report_minutes) {
            let message = "it must be between 1 and 1440";
            return Err(FieldError::for_field(["report_minutes"], message));
        }
        let is_unsafe = |webhook: &Webhook| !webhook.url.starts_with("https://");
        if let Some(position) = self.webhooks.iter().position(is_unsafe) {
            let field = ["webhooks", &position.to_string(), "url"];
            return Err(FieldError::for_field(field, "it must begin with https://"));
        }
        Ok(())
    }
}

/// The open configuration, or why it does not open yet.
#[derive(Clone)]
pub(crate) struct ShopSettings {
    opened: watch::Receiver<Result<Config<Settings>, ConfigError>>,
    set_up: ConfigEditor<Settings>,
}

impl ShopSettings {
    /// If the first attempt fails, further ones follow in the background. A person on any node may repair the settings.
    pub(crate) async fn open(client: &Client) -> Result<Self, ConfigError> {
        let builder = client
            .config(PREFIX)
            .defaults(Settings::default())
            .env("SHOP_")
            .allow_empty_start()
            .reveal("the shop runs")
            .validate(Settings::validate);
        let set_up = builder.editor()?;
        let (attempts, opened) = watch::channel(builder.clone().open().await);
        tokio::spawn(async move {
            while attempts.borrow().is_err() {
                time::sleep(Duration::from_secs(1)).await;
                drop(attempts.send(builder.clone().open().await));
            }
        });
        Ok(Self { opened, set_up })
    }

    /// `None` during the set-up.
    pub(crate) fn current(&self) -> Option<Arc<Settings>> {
        self.config().map(|config| config.load_full())
    }

    pub(crate) async fn until_open(&self) -> anyhow::Result<Config<Settings>> {
        let mut attempts = self.opened.clone();
        Ok(attempts.wait_for(Result::is_ok).await?.clone()?)
    }

    pub(crate) fn editor(&self) -> Result<ConfigEditor<Settings>, SaveError> {
        match self.config() {
            Some(config) => config.editor(),
            None => Ok(self.set_up.clone()),
        }
    }

    /// Waits a moment until the shop runs with a save, so that the next status is no longer that of the old settings.
    pub(crate) async fn catch_up(&self, saved: Saved) {
        if let Ok(Ok(config)) = time::timeout(PATIENCE, self.until_open()).await
            && !config.wait_for(saved.revision, PATIENCE).await
        {
            tracing::warn!("this node does not have the saved settings yet");
        }
    }

    /// Those of this node. Each node has its own page.
    pub(crate) fn problems(&self) -> Vec<String> {
        let status = match &*self.opened.borrow() {
            Ok(config) => config.status(),
            Err(error) => return vec![describe(error)],
        };
        let rejection = status.rejected.map(|it| describe(&it.error));
        rejection.into_iter().chain(status.problem).collect()
    }

    fn config(&self) -> Option<Config<Settings>> {
        self.opened.borrow().as_ref().ok().cloned()
    }
}

fn describe(error: &ConfigError) -> String {
    match error.field_error() {
        Some(error) => for_people(error),
        None => error.to_string(),
    }
}

const PATIENCE: Duration = Duration::from_secs(5);
