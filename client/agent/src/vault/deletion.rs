//! Deleting, undeleting and destroying versions of a path.
//!
//! Invariants:
//! 1. The path is deleted in one revision before its current secrets are destroyed, so no reader sees a part of it.
//! 2. Versions share the fields that a patch has left alone. Destroying one harms no other that is listed.

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_client::{
    Capability, DestroyOptions, Key, Reason, Revision, WriteError, kv::OverrideChoice,
};
use http::StatusCode;
use serde_json::Value as Json;

use super::{
    folder::{self, Folder, key_of},
    kv::Call,
    reply::{Failure, Reply},
    request::Request,
    version,
    write::{self, Change},
};

impl Call<'_> {
    pub(super) async fn delete_versions(&self, request: &mut Request) -> Result<Reply, Failure> {
        let mut versions = versions(request).await?;
        let (latest, is_deleted) = self.latest().await?;
        let latest = latest.version();
        if versions.remove(&latest) && !is_deleted {
            write::apply(self, Change::Delete, Some(latest)).await?;
        }
        let warning =
            "only the latest version can be deleted; destroy the others to make them unreadable";
        Ok(reply((!versions.is_empty()).then_some(warning)))
    }

    pub(super) async fn undelete(&self, request: &mut Request) -> Result<Reply, Failure> {
        let mut versions = versions(request).await?;
        let (latest, is_deleted) = self.latest().await?;
        if versions.remove(&latest.version()) && is_deleted {
            write::apply(self, Change::Restore(&latest), Some(0)).await?;
        }
        let warning =
            "only the latest version can be undeleted; for another, use `vault kv rollback`";
        Ok(reply((!versions.is_empty()).then_some(warning)))
    }

    pub(super) async fn destroy_versions(&self, request: &mut Request) -> Result<Reply, Failure> {
        self.require(self.token.may_destroy, " and destroy = true")?;
        let named = versions(request).await?;
        let (history, (latest, is_deleted)) = (self.history().await?, self.latest().await?);
        let latest_version = latest.version();
        let intact = history.versions.iter().filter(|it| !it.destroyed);
        let intact: BTreeSet<_> = intact.map(|it| latest.versions.of(it.revision)).collect();
        let (mut folders, mut warnings) = (vec![latest], BTreeSet::new());
        for &version in named.union(&intact) {
            if version == latest_version {
                continue;
            }
            match self
                .folder_at(history.revision_of(version).unwrap_or(0))
                .await
            {
                Ok(folder) if folder.version() == version => folders.push(folder),
                Ok(_) | Err(Failure(StatusCode::NOT_FOUND, _)) => {
                    warnings.extend(named.contains(&version).then_some(UNKNOWN))
                }
                Err(failure) => return Err(failure),
            }
        }
        let (doomed, mut kept): (Vec<_>, Vec<_>) = folders
            .into_iter()
            .partition(|it| named.contains(&it.version()));
        // A deleted latest version may have been destroyed before.
        kept.retain(|it| !is_deleted || intact.contains(&it.version()));
        let mut secrets = BTreeSet::new();
        for folder in &doomed {
            secrets.extend(own_secrets(folder, &kept, &mut warnings)?);
        }
        let keys: Vec<_> = secrets.iter().map(|(key, _)| key.to_bytes()).collect();
        self.require_rights(&keys).await?;
        if named.contains(&latest_version) && !is_deleted {
            write::apply(self, Change::Delete, Some(latest_version)).await?;
        }
        for (key, revision) in secrets {
            self.destroy(key, Revision::new(revision), OverrideChoice::SameValue)
                .await?;
        }
        Ok(reply(warnings))
    }

    /// Deletes the path. If the token may, also destroys every secret that the path ever had.
    pub(super) async fn destroy_path(&self) -> Result<Reply, Failure> {
        if !self.token.may_destroy {
            let deleted = write::apply(self, Change::Delete, None).await?;
            return Ok(deleted.warn(NOT_DESTROYED));
        }
        self.require_rights(&self.readable_secrets().await?).await?;
        let deleted = write::apply(self, Change::Delete, None).await?;
        let (latest, _) = self.latest().await?;
        // Another client may have added a field before the deletion.
        for key in self.readable_secrets().await? {
            let key = Key::new(key).map_err(Failure::invalid)?;
            // The overrides are among these keys.
            self.destroy(key, None, OverrideChoice::Keep).await?;
        }
        let has_parameters = latest.entries().any(|entry| folder::plain(entry).is_some());
        Ok(if has_parameters {
            deleted.warn(PARAMETERS)
        } else {
            deleted
        })
    }

    /// The keys, also deleted ones, with a version that is not destroyed.
    async fn readable_secrets(&self) -> Result<Vec<Bytes>, Failure> {
        Ok(self.api.gateway.history(&self.prefix).await?.secrets)
    }

    /// Fails unless the agent may destroy all these secrets, so that a missing right stops no request halfway.
    async fn require_rights(&self, keys: &[Bytes]) -> Result<(), Failure> {
        let access = self.api.client.access();
        let allowed = access.allowed(Capability::Delete, self.range.clone());
        let allowed = allowed.await?;
        match keys
            .iter()
            .find(|key| !allowed.iter().any(|part| part.contains(key)))
        {
            Some(key) => Err(Failure::denied(format_args!(
                "the agent's identity needs the right to delete {}; nothing was changed",
                String::from_utf8_lossy(key)
            ))),
            None => Ok(()),
        }
    }

    /// The last state with fields that the history has, and whether it was deleted.
    async fn latest(&self) -> Result<(Folder, bool), Failure> {
        let current = self.folder_at(0).await?;
        let Some(deleted) = current.deleted() else {
            return Ok((current, false));
        };
        match self.folder_at(deleted - 1).await {
            Err(Failure(StatusCode::NOT_FOUND, _)) => Ok((current, true)),
            before => Ok((before?, true)),
        }
    }

    async fn destroy(
        &self,
        key: Key,
        revision: Option<Revision>,
        overrides: OverrideChoice,
    ) -> Result<(), Failure> {
        let options = DestroyOptions {
            revision,
            note: self.note(),
        };
        let secrets = self.api.client.secrets();
        match secrets
            .destroy_with_overrides(key, options, overrides)
            .await
        {
            // A repeated request completes an interrupted one.
            Ok(_)
            | Err(WriteError::Refused {
                reason: Reason::KeyMissing,
                ..
            }) => Ok(()),
            Err(error) => {
                let Failure(status, mut why) = error.into();
                why.insert(0, INCOMPLETE.to_owned());
                Err(Failure(status, why))
            }
        }
    }
}

/// The secrets of a version that none of `kept` has. Fails if destroying them would leave the version readable.
fn own_secrets(
    folder: &Folder,
    kept: &[Folder],
    warnings: &mut BTreeSet<&str>,
) -> Result<Vec<(Key, u64)>, Failure> {
    let (mut own, mut sharing) = (Vec::new(), BTreeSet::new());
    for entry in folder.entries() {
        let others = kept.iter().filter(|other| {
            other
                .entries()
                .any(|it| (&it.key, it.modified) == (&entry.key, entry.modified))
        });
        let others: Vec<_> = others.map(|it| it.version()).collect();
        if folder::plain(entry).is_some() {
            warnings.insert(PARAMETERS);
        } else if others.is_empty() {
            own.push((key_of(entry)?, entry.modified));
        } else {
            warnings.insert(SHARED);
            sharing.extend(others);
        }
    }
    if own.is_empty() && !sharing.is_empty() {
        return Err(Failure::invalid(format!(
            "version {} shares all its secrets with the versions {sharing:?}; nothing was changed, destroy them together",
            folder.version()
        )));
    }
    Ok(own)
}

async fn versions(request: &mut Request) -> Result<BTreeSet<u64>, Failure> {
    let listed = match request.json().await?.remove("versions") {
        Some(Json::Array(listed)) => listed,
        Some(Json::String(text)) => text.split(',').map(Json::from).collect(),
        other => Vec::from_iter(other),
    };
    let number = |json| version::parse(json).filter(|version| *version > 0);
    let versions: Option<BTreeSet<_>> = listed.iter().map(number).collect();
    let versions = versions.filter(|it| (1..=MAX_VERSIONS).contains(&it.len()));
    versions.ok_or_else(|| {
        Failure::invalid(format!(
            "no version number provided: list 1 to {MAX_VERSIONS} in versions"
        ))
    })
}

/// As in Vault, only warnings make a body.
fn reply(warnings: impl IntoIterator<Item = &'static str>) -> Reply {
    let mut warnings = warnings.into_iter().peekable();
    match warnings.peek() {
        Some(_) => warnings.fold(Reply::data(Json::Null), Reply::warn),
        None => Reply::empty(),
    }
}

const MAX_VERSIONS: usize = 100;
const NOT_DESTROYED: &str = "the path is deleted, but its versions stay readable; to destroy them, add destroy = true to [[vault.allow]]";
const INCOMPLETE: &str = "the path may be deleted and partly destroyed, but one secret has the following error; solve it, and repeat the request";
const PARAMETERS: &str = "only secrets are destroyed; parameters stay in the history";
const SHARED: &str = "secrets that another version still has were not destroyed; to end them, also destroy that version";
const UNKNOWN: &str =
    "a version is unknown or too old, and was not destroyed; see `kvctl secret history`";
