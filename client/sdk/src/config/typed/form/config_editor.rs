//! The public handle for forms, which needs no valid settings.

use std::{fmt, sync::Arc};

use serde::de::DeserializeOwned;

use super::{Editor, Form, SaveError, Saved, Store};
use crate::{Config, ReadError, Revision, mirror::AwaitedRevision};

/// Shows and saves settings, also while they are missing or invalid. Clones are cheap.
///
/// [`ConfigBuilder::editor`](crate::ConfigBuilder::editor) creates one for a set-up page, and [`Config::editor`] for the
/// admin page of a running service. So the same handlers can serve both pages.
pub struct ConfigEditor<T> {
    editor: Arc<Editor<T>>,
    /// The configuration that a save waits for.
    config: Option<Config<T>>,
}

impl<T> ConfigEditor<T> {
    pub(in crate::config::typed) fn new(editor: Arc<Editor<T>>, config: Option<Config<T>>) -> Self {
        Self { editor, config }
    }

    /// The write has succeeded also if the configuration cannot follow.
    async fn after_write(&self, revision: u64) -> Saved {
        if let (Some(config), Store::Cluster { client, .. }) = (&self.config, self.editor.store()) {
            let _ = config.wait_for(revision, client.timeout()).await;
        }
        Saved { revision }
    }
}

impl<T: DeserializeOwned> ConfigEditor<T> {
    /// Returns the newest stored settings as a form, as [`Config::form`] does. A required field without a value is missing
    /// from it.
    ///
    /// # Errors
    ///
    /// Returns [`SaveError::Read`] if no majority answers, or if access is denied.
    pub async fn form(&self) -> Result<Form, SaveError> {
        self.editor.form().await
    }

    /// Returns the settings that a form would result in, and writes nothing, as [`Config::check`] does.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Config::check`].
    pub async fn check(&self, form: &Form) -> Result<T, SaveError> {
        self.editor.preview(form).await
    }

    /// Writes what was changed in a form, as [`Config::save`] does. The stored settings are then valid, so
    /// [`open`](crate::ConfigBuilder::open) accepts them.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Config::save`].
    pub async fn save(&self, form: &Form, note: impl Into<String>) -> Result<Saved, SaveError> {
        let revision = self.editor.save(form, note.into()).await?;
        Ok(self.after_write(revision).await)
    }

    /// Saves the keys and secrets of an earlier revision as a new one, as [`Config::undo`] does.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Config::undo`].
    pub async fn undo(
        &self,
        form: &Form,
        to: impl AwaitedRevision,
        note: impl Into<String>,
    ) -> Result<Saved, SaveError> {
        let to = to.number().and_then(Revision::new);
        let to = to.ok_or_else(|| ReadError::Invalid {
            message: "there is no revision before the first; pass one from the history".to_owned(),
        })?;
        let revision = self.editor.undo(form, to, note.into()).await?;
        Ok(self.after_write(revision).await)
    }
}

impl<T> Clone for ConfigEditor<T> {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.editor), self.config.clone())
    }
}

impl<T> fmt::Debug for ConfigEditor<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigEditor").finish_non_exhaustive()
    }
}
