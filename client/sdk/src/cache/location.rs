//! The location and encryption key of a cache.

use std::{path::PathBuf, time::Duration};

use futures::future::BoxFuture;
use holdfast_seal::SymmetricKey;
use tokio::time::Instant;

use super::{Cache, CacheError};
use crate::{Client, Secret};

/// A folder, and a key unless the client's own is used.
#[derive(Clone)]
pub(crate) struct CacheLocation {
    pub(crate) folder: PathBuf,
    pub(crate) key: Option<Secret<[u8; 32]>>,
}

impl CacheLocation {
    /// Opens the cache of a prefix for this process exclusively.
    pub(crate) async fn open(&self, client: &Client, prefix: &str) -> Result<Cache, CacheError> {
        self.open_for(client, client.cluster_name(), prefix).await
    }

    /// The same with another name in place of the cluster's.
    pub(crate) async fn open_for(
        &self,
        client: &Client,
        cluster: &str,
        prefix: &str,
    ) -> Result<Cache, CacheError> {
        let cache = self.open_shared(client, cluster, prefix).await?;
        cache.check_not_in_use()?;
        Ok(cache)
    }

    /// Also opens a cache that another process has. It is then read-only until [`Cache::take_over`].
    pub(crate) fn open_shared<'a>(
        &'a self,
        client: &'a Client,
        cluster: &'a str,
        prefix: &'a str,
    ) -> BoxFuture<'a, Result<Cache, CacheError>> {
        Box::pin(async move {
            let key = || match &self.key {
                Some(key) => SymmetricKey::from_slice(key.expose()),
                None => client.cache_key(),
            };
            if cluster.is_empty() {
                return Err(CacheError::NoCluster);
            }
            let deadline = Instant::now() + LOCK_TIMEOUT;
            loop {
                let key = key().ok_or(CacheError::NoKey)?;
                match Cache::open(&self.folder, key, cluster, prefix) {
                    // A cache that was dropped a moment ago may still hold its lock.
                    Ok(cache) if cache.is_in_use() && Instant::now() < deadline => {
                        tokio::time::sleep(POLL_INTERVAL).await;
                    }
                    opened => {
                        return Ok(Cache {
                            has_client_key: self.key.is_none(),
                            ..opened?
                        });
                    }
                }
            }
        })
    }
}

const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
