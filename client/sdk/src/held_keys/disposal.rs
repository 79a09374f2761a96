//! The end of a holder whose disk goes with it.

use holdfast_proto::v1::KeyFate;

use super::HeldKeys;
use crate::cache::{Cache, CacheError};

impl HeldKeys {
    /// Succeeds if no version is marked, and the cluster says of each that it has it or has retired it. Otherwise this may
    /// be the last copy of something that data needs.
    pub async fn check_dispensable(&mut self) -> Result<(), String> {
        let loaded = self.marks.load().await;
        loaded.map_err(|error| format!("the marks of versions cannot be read: {error}"))?;
        if let Some(id) = self.marks.all().await.first() {
            return Err(format!(
                "{id} may have encrypted while no majority confirmed it"
            ));
        }
        if self.file.lock().await.cache.is_none() || !self.unreadable.0.is_empty() {
            return Err("a file of versions cannot be read".to_owned());
        }
        let keys = self.keys.load_full();
        self.absent = keys.keys().cloned().collect();
        for (id, key) in keys.iter() {
            match self.fate(id, key, false).await {
                Ok(KeyFate::Present | KeyFate::Retired) => {}
                Ok(KeyFate::Lost | KeyFate::Wanted) => {
                    return Err(format!("the cluster lacks {id}"));
                }
                Err(error) => return Err(format!("the cluster does not confirm {id}: {error}")),
            }
        }
        Ok(())
    }

    /// Whether it holds any version.
    pub fn has_versions(&self) -> bool {
        !self.keys.load().is_empty()
    }

    /// Deletes the file of the versions.
    pub async fn discard(self) -> Result<(), CacheError> {
        let cache = self.file.lock().await.cache.clone();
        match cache {
            Some(cache) => cache.blocking(Cache::discard).await,
            None => Ok(()),
        }
    }
}
