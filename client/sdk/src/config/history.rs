//! The history of a configuration as fields, for a page that knows no keys.

use std::collections::BTreeSet;

use holdfast_model::{
    layer::{Layer, NO_SETTINGS, describes_import, split_name},
    rollout,
};
use holdfast_proto::{Revision, Timestamp, name};

use crate::{Client, Entry, ReadError, kv::HistoryOptions};

/// One save, or another write that has changed settings. Returned by [`Client::config_history`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigChange {
    /// The revision of the change. An undo to the revision before it takes back this change and all later ones.
    pub revision: Revision,
    /// The time of the change, in cluster time.
    pub at: Timestamp,
    /// The identity that has written it.
    pub author: String,
    /// The note of the save.
    pub note: String,
    /// The fields that were set or cleared in any layer, each as its parts.
    pub fields: BTreeSet<Vec<String>>,
}

impl Client {
    /// Returns the retained changes of the settings below a prefix, newest first. It leaves out locks and the steps of rollouts.
    ///
    /// # Errors
    ///
    /// The same as those of [`Client::history`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// for change in client.config_history("shop/").await? {
    ///     println!("{}: {} has changed {:?}", change.at, change.note, change.fields);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn config_history(&self, prefix: &str) -> Result<Vec<ConfigChange>, ReadError> {
        let prefix = format!("{}/", prefix.trim_end_matches('/'));
        let history = self.history(&*prefix, HistoryOptions::default()).await?;
        let entries = history.versions.iter().map(|version| &version.entry);
        // A deletion has no lease, so only the version before it shows that it ends a lock.
        let locks = entries.clone().filter(|entry| entry.is_lock_key());
        let locks = BTreeSet::from_iter(locks.map(|entry| &entry.key));
        let mut changes: Vec<ConfigChange> = Vec::new();
        for entry in entries.filter(|entry| !locks.contains(&entry.key)) {
            let Some(field) = field_of(entry, &prefix) else {
                continue;
            };
            match changes.last_mut() {
                Some(change) if change.revision == entry.modified => {
                    change.fields.insert(field);
                }
                _ => changes.push(ConfigChange {
                    revision: entry.modified,
                    at: entry.at,
                    author: entry.author.clone(),
                    note: entry.note.clone(),
                    fields: BTreeSet::from([field]),
                }),
            }
        }
        Ok(changes)
    }
}

/// `None` if the key sets no field.
fn field_of(entry: &Entry, prefix: &str) -> Option<Vec<String>> {
    let key = str::from_utf8(entry.key.as_bytes()).ok()?;
    let name = key.strip_prefix(prefix)?;
    let (field, layer) = split_name(name).ok()?;
    let is_staged = matches!(&layer, Layer::Role(role) if role == rollout::ROLE);
    if is_staged || name == NO_SETTINGS || describes_import(key.as_bytes()) {
        return None;
    }
    Some(field.split('/').map(name::decode_or_keep).collect())
}
