//! The versions of a path.

use std::collections::BTreeMap;

use holdfast_proto::v1::FolderVersion;
use http::StatusCode;
use serde_json::{Map, Value as Json, json};

use super::{
    folder::{self, Folder},
    kv::Call,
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
        if current.is_stale {
            let versions = newest_writes(&current);
            return Ok(History { current, versions });
        }
        let history = self.api.gateway.history(&self.prefix).await?;
        let is_gone = current.changed == 0
            && history.secrets.is_empty()
            && history.versions.iter().any(|it| it.destroyed);
        let versions = if is_gone {
            Vec::new()
        } else {
            history.versions
        };
        Ok(History { current, versions })
    }
}

/// The versions that are known without a quorum: the last write of each field, and the last change of the path.
fn newest_writes(folder: &Folder) -> Vec<FolderVersion> {
    if folder.changed == 0 {
        return Vec::new();
    }
    let mut times: BTreeMap<_, _> = folder
        .entries()
        .map(|entry| (entry.modified, entry.at_ms))
        .collect();
    times.insert(folder.changed, folder.at_ms);
    let version = |(revision, at_ms)| FolderVersion {
        revision,
        at_ms,
        ..FolderVersion::default()
    };
    times.into_iter().map(version).collect()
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
