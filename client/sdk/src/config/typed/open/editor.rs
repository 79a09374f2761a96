//! Forms for a configuration that is not open.

use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::{ConfigBuilder, Source};
use crate::config::typed::{
    ConfigEditor, ConfigError,
    form::{Editor, Store},
    loader::ConfigLoader,
};

impl<T: DeserializeOwned + Send + Sync + 'static> ConfigBuilder<T> {
    /// Returns a handle that shows and saves the settings although they cannot be opened. Use it for the set-up page of a
    /// new installation, and for the repair of a value that a new version checks more strictly. The call reads nothing.
    ///
    /// # Errors
    ///
    /// Returns [`ConfigError::Defaults`] or [`ConfigError::Environment`] if that option cannot work, and
    /// [`ConfigError::File`] if the settings come from a file.
    ///
    /// # Examples
    ///
    /// ```
    /// use holdfast_client::testing::MemoryStore;
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Gate {
    ///     base_url: String,
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let builder = MemoryStore::new().config::<Gate>("gate/");
    /// assert!(builder.clone().open().await.is_err());
    ///
    /// let editor = builder.editor()?;
    /// let mut form = editor.form().await?;
    /// form.settings["base_url"] = "https://gate.example".into();
    /// editor.save(&form, "set up by Ann").await?;
    ///
    /// assert_eq!(builder.open().await?.load().base_url, "https://gate.example");
    /// # Ok(()) }
    /// ```
    pub fn editor(&self) -> Result<ConfigEditor<T>, ConfigError> {
        let store = match &self.source {
            Source::Cluster(client) => Store::Cluster {
                client: client.clone(),
                mirror: None,
            },
            Source::Memory(store) => Store::Memory(store.clone()),
            #[cfg(feature = "formats")]
            Source::File(path) => return Err(crate::config::typed::file::has_no_form(path)),
        };
        // A cache may remember earlier keys, and then `open` refuses an empty prefix whatever the options allow.
        let loader = ConfigLoader {
            accepts_empty: false.into(),
            ..self.loader()?
        };
        let editor = Editor::new(Arc::new(loader), store, self.reveal_reason());
        Ok(ConfigEditor::new(editor, None))
    }
}
