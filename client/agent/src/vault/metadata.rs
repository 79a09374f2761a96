//! The versions of a path.

use std::{cmp::Reverse, collections::BTreeMap};

use futures::future;
use holdfast_client::{HistoryOptions, Revision};
use holdfast_proto::v1::{self, FolderVersion};
use http::StatusCode;
use serde_json::{Map, Value as Json, json};

use super::{
    folder::{self, Folder},
    kv::{Call, MAX_CONCURRENT_CALLS},
    reply::{Failure, Reply},
};
use crate::socket::Query;

/// A path without its values, and its latest versions, oldest first.
pub(super) struct History {
    pub(super) current: Folder,
    pub(super) versions: Vec<FolderVersion>,
}

impl History {
    /// The revision that a client means by a version, which need not be listed.
    pub(super) fn revision_of(&self, version: u64) -> Option<u64> {
        let mut listed = self.versions.iter().map(|it| it.revision);
        let numbers = &self.current.versions;
        let listed = listed.rfind(|revision| numbers.of(*revision) == version);
        listed.or(numbers.revision_of(version, self.current.revision))
    }
}

impl Call<'_> {
    pub(super) async fn metadata(&self) -> Result<Reply, Failure> {
        let History { current, versions } = self.history().await?;
        let latest = &versions[versions.len().saturating_sub(MAX_VERSIONS)..];
        let latest: Vec<Json> = latest.iter().map(|it| describe(it, &current)).collect();
        let (Some(oldest), Some(newest)) = (latest.first(), latest.last()) else {
            return Err(Failure::not_found());
        };
        let versions: Map<_, _> = latest
            .iter()
            .map(|it| (it["version"].to_string(), it.clone()))
            .collect();
        let data = json!({
            "current_version": newest["version"], "oldest_version": oldest["version"], "versions": versions,
            "created_time": oldest["created_time"], "updated_time": newest["created_time"],
            "cas_required": false, "custom_metadata": null, "delete_version_after": "0s", "max_versions": 0,
        });
        Ok(Reply::data(data).stale_if(current.is_stale))
    }

    /// The answer to a read of a deleted path. Clients find the version to undelete in it.
    pub(super) async fn read_deleted(&self) -> Result<Reply, Failure> {
        let History {
            current,
            mut versions,
        } = self.history().await?;
        let last = versions
            .pop()
            .filter(|last| last.deleted_at_ms > 0)
            .ok_or_else(Failure::not_found)?;
        let Reply(_, mut body) =
            Reply::data(json!({ "data": null, "metadata": describe(&last, &current) }));
        body["errors"] = json!([]);
        Ok(Reply(StatusCode::NOT_FOUND, body))
    }

    /// A deleted path whose secrets were all destroyed has no versions.
    pub(super) async fn history(&self) -> Result<History, Failure> {
        let query = Query {
            keys_only: true,
            ..self.query()
        };
        let current = self.folder(query).await?;
        let history = if current.is_stale {
            None
        } else {
            self.api.gateway.history(&self.prefix).await?
        };
        let is_gone = |history: &v1::FolderHistoryResponse| {
            current.changed == 0
                && history.secrets.is_empty()
                && history.versions.iter().any(|it| it.destroyed)
        };
        let versions = match history {
            Some(history) if !is_gone(&history) => history.versions,
            None if current.changed > 0 => self.versions_of_fields(&current).await?,
            _ => Vec::new(),
        };
        Ok(History { current, versions })
    }

    /// For nodes of earlier releases: the latest writes of the present fields and of the last deleted one.
    /// Without servers, only the newest.
    async fn versions_of_fields(&self, folder: &Folder) -> Result<Vec<FolderVersion>, Failure> {
        let mut entries: Vec<_> = folder.entries().collect();
        let mut times: BTreeMap<_, _> = entries
            .iter()
            .map(|entry| (entry.modified, entry.at_ms))
            .collect();
        times.insert(folder.changed, folder.at_ms);
        // Clients poll this, so it takes one more round trip however many fields there are.
        entries.retain(|entry| entry.version > 1);
        entries.extend(&folder.last_deletion);
        entries.sort_by_key(|entry| Reverse(entry.modified));
        entries.truncate(if folder.is_stale {
            0
        } else {
            MAX_CONCURRENT_CALLS
        });
        let older =
            future::try_join_all(entries.into_iter().map(|entry| self.older_versions(entry)));
        times.extend(older.await?.concat());
        let version = |(revision, at_ms)| FolderVersion {
            revision,
            at_ms,
            ..FolderVersion::default()
        };
        Ok(times.into_iter().map(version).collect())
    }

    /// The revisions and times of the writes before this one.
    async fn older_versions(&self, entry: &v1::Entry) -> Result<Vec<(u64, u64)>, Failure> {
        let options = HistoryOptions {
            limit: MAX_VERSIONS as u64,
            before: Revision::new(entry.modified),
            ..HistoryOptions::default()
        };
        let history = self
            .api
            .client
            .key_history(folder::key_of(entry)?, options)
            .await?;
        let written = history.versions.into_iter().filter(|it| !it.deleted);
        Ok(written
            .map(|it| (it.entry.modified.get(), it.entry.at.as_millis()))
            .collect())
    }
}

fn describe(version: &FolderVersion, of: &Folder) -> Json {
    let mut json = folder::metadata(of.versions.of(version.revision), version.at_ms);
    json["destroyed"] = version.destroyed.into();
    if version.deleted_at_ms > 0 {
        json["deletion_time"] = folder::time(version.deleted_at_ms).into();
    }
    json
}

/// As many as Vault keeps by default.
const MAX_VERSIONS: usize = 10;
