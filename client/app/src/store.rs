//! Reads and writes an app in the cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use holdfast_client::{
    Capability, Client, Condition, Entry, HistoryOptions, Key, KeyRange, Operation, RangeOptions,
    ReadError, Reason, RevealOptions, Revealed, Revision, Secret, Transaction, limits,
};
use holdfast_model::app::may_be_overwritten;

use crate::{AppError, AppName, Contents, Definition, Manifest, Scope, digest, error::require};

/// One app in a cluster.
#[derive(Clone)]
pub struct App {
    client: Client,
    name: AppName,
    /// For the audit log.
    reason: String,
    /// Whether the reader of its messages can add options to a command.
    has_command_line: bool,
}

/// The stored files at one revision.
#[derive(Clone, Debug, Default)]
pub struct Files {
    /// Empty if there is none.
    pub manifest: Manifest,
    /// The revision that wrote the manifest; 0: there is none.
    pub written: u64,
    /// The revision that was read.
    pub revision: u64,
    /// Whether some nodes are trying another manifest.
    pub is_rolling_out: bool,
}

impl App {
    /// `reason` says why secrets are read.
    pub fn new(client: &Client, name: &AppName, reason: &str) -> Self {
        Self {
            client: client.clone(),
            name: name.clone(),
            reason: reason.to_owned(),
            has_command_line: true,
        }
    }

    /// For the console, whose messages name no options of `kvctl`.
    #[must_use]
    pub fn without_command_line(mut self) -> Self {
        self.has_command_line = false;
        self
    }

    /// The end of a message that names an option, or nothing if its reader has no command line.
    pub fn option_advice<'a>(&self, advice: &'a str) -> &'a str {
        if self.has_command_line { advice } else { "" }
    }

    /// The names of the apps that the caller may list.
    pub async fn names(client: &Client) -> Result<Vec<AppName>, ReadError> {
        let all = KeyRange::prefix(AppName::FOLDER);
        let mut ranges = client
            .access()
            .allowed(Capability::List, all.clone())
            .await?;
        if ranges.is_empty() {
            // For the denial, which names the missing rule.
            ranges.push(all);
        }
        let mut keys = Vec::new();
        for range in ranges {
            keys.extend(list(client, range).await?);
        }
        Ok(keys
            .iter()
            .filter_map(|it| AppName::of_definition(&it.key))
            .collect())
    }

    /// Its name.
    pub fn name(&self) -> &AppName {
        &self.name
    }

    /// Its connection.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Fails if the app does not exist.
    pub async fn definition(&self) -> Result<Definition, AppError> {
        match self.client.get(self.name.definition_key()).await? {
            Some(found) => {
                let definition = Definition::read(found.value())?;
                Scope::of(&definition, Path::new("/"))?;
                Ok(definition)
            }
            None => Err(AppError::Invalid(format!(
                "there is no app {}; `kvctl app list` shows all, and `kvctl app add` creates one",
                self.name
            ))),
        }
    }

    /// The current files.
    pub async fn files(&self) -> Result<Files, AppError> {
        let mut files = self.files_without_manifest().await?;
        files.manifest = self.manifest_of(&files).await?;
        Ok(files)
    }

    /// The same, for a change that replaces them all. A manifest that cannot be read counts as empty.
    pub async fn files_to_replace(&self) -> Result<Files, AppError> {
        let mut files = self.files_without_manifest().await?;
        match self.manifest_of(&files).await {
            Err(AppError::Invalid(_))
            | Err(AppError::Read(ReadError::Refused {
                reason: Reason::NotPossible | Reason::Destroyed,
                ..
            })) => {}
            manifest => files.manifest = manifest?,
        }
        Ok(files)
    }

    /// The revision of the current files, and whether others are being tried. It reveals nothing.
    pub async fn files_without_manifest(&self) -> Result<Files, AppError> {
        let (key, staged) = (self.name.manifest_key(), self.name.staged_key());
        // The manifest, and that of a rollout.
        let range = KeyRange::prefix(key.to_bytes());
        let page = self.client.range_all(range, keys_only()).await?;
        let manifest = page.entries.iter().find(|entry| entry.key == key);
        Ok(Files {
            manifest: Manifest::default(),
            written: manifest.map_or(0, |entry| entry.modified.get()),
            revision: page.revision,
            is_rolling_out: page.entries.iter().any(|entry| entry.key == staged),
        })
    }

    async fn manifest_of(&self, files: &Files) -> Result<Manifest, AppError> {
        match files.written {
            0 => Ok(Manifest::default()),
            written => {
                Manifest::read(&self.reveal(self.name.manifest_key(), written).await?.secret)
            }
        }
    }

    /// The files at an earlier revision. If it began a rollout, they are the new ones.
    pub async fn files_at(&self, revision: Revision) -> Result<Files, AppError> {
        let revision = revision.get();
        let revealed = match self.reveal(self.name.staged_key(), revision).await {
            Ok(staged) if staged.entry.modified.get() == revision => staged,
            // The write that ends a trial comes before the removal of its manifest.
            Ok(_)
            | Err(ReadError::Refused {
                reason: Reason::KeyMissing,
                ..
            }) => self.reveal(self.name.manifest_key(), revision).await?,
            Err(error) => return Err(error.into()),
        };
        Ok(Files {
            manifest: Manifest::read(&revealed.secret)?,
            written: revealed.entry.modified.get(),
            revision,
            is_rolling_out: false,
        })
    }

    /// `present` with the change of a revision, such as a rejected one. Fails if that would undo a later change.
    pub async fn with_change_of(
        &self,
        revision: Revision,
        present: &Manifest,
    ) -> Result<Manifest, AppError> {
        let name = &self.name;
        let no_edit = || {
            format!(
                "revision {revision} is no edit of {name}; `kvctl app status {name}` lists the reverted changes"
            )
        };
        let previous = revision.get() - 1;
        require(previous > 0, no_edit)?;
        let before = match self.reveal(name.manifest_key(), previous).await {
            Err(ReadError::Refused {
                reason: Reason::KeyMissing,
                ..
            }) => return Err(AppError::Invalid(no_edit())),
            revealed => Manifest::read(&revealed?.secret)?,
        };
        let after = self.files_at(revision).await?.manifest;
        let changes = before.changes_to(&after);
        require(!changes.is_empty(), no_edit)?;
        let mut merged = present.merge(&before, &changes, None);
        if let Some(path) = merged.conflicts.first() {
            return Err(AppError::Invalid(format!(
                "{} has changed again since revision {revision}; nothing was restored. Repeat the edit, which \
                 `kvctl app diff {name} --from {previous} --to {revision}` shows",
                crate::windows_path::shown(path)
            )));
        }
        merged.manifest.contents.extend(after.contents);
        Ok(merged.manifest)
    }

    /// The contents of these files that `is_wanted` selects by path and digest.
    pub async fn contents(
        &self,
        files: &Files,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> Result<Contents, AppError> {
        self.read_contents(&files.manifest, Some(files.revision), is_wanted)
            .await
    }

    /// The same for files that a later change may have replaced.
    pub async fn earlier_contents(
        &self,
        manifest: &Manifest,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> Result<Contents, AppError> {
        self.read_contents(manifest, None, is_wanted).await
    }

    /// Without a revision, each content is read at the one that wrote it.
    async fn read_contents(
        &self,
        manifest: &Manifest,
        revision: Option<u64>,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> Result<Contents, AppError> {
        let mut contents = Contents::new();
        for (path, wanted, size) in manifest.files() {
            if contents.contains_key(wanted) || !is_wanted(path, wanted) {
                continue;
            }
            let content = match manifest.contents.get(wanted).filter(|_| size > 0) {
                Some(name) => {
                    let key = self.name.content_key(name);
                    let revision = match revision {
                        Some(revision) => revision,
                        None => self.written_at(&key).await?,
                    };
                    self.reveal(key, revision).await?.secret
                }
                None => Vec::new().into(),
            };
            require(digest(content.expose()) == wanted, || {
                let how = self.option_advice(", with `kvctl app push --force`");
                format!(
                    "the stored content of {path} is damaged; push it again on a node that has it{how}"
                )
            })?;
            contents.insert(wanted.to_owned(), content.expose().clone().into());
        }
        Ok(contents)
    }

    /// Stores the contents that a manifest still lacks, and gives it their names. Nothing uses them yet.
    pub async fn upload(
        &self,
        replaced: &Files,
        manifest: &mut Manifest,
        contents: &Contents,
    ) -> Result<(), AppError> {
        manifest.check_limits()?;
        let stored = list(&self.client, self.name.content_range()).await?;
        let stored = BTreeMap::from_iter(stored.iter().map(|entry| (&entry.key, entry)));
        let (mut names, mut new) = (std::mem::take(&mut manifest.contents), Vec::new());
        names.retain(|digest, name| {
            stored.get(&self.name.content_key(name)).is_some_and(|it| {
                let is_suspect =
                    may_be_overwritten(it.version, it.modified.get(), replaced.written);
                !is_suspect || !contents.contains_key(digest)
            })
        });
        let mut needed = BTreeSet::new();
        for (path, digest, _) in manifest.files().filter(|(.., size)| *size > 0) {
            if needed.insert(digest.to_owned()) && !names.contains_key(digest) {
                let missing = || {
                    let how = self.option_advice(", with `kvctl app push --force`");
                    format!("the store has lost the content of {path}; push it again{how}")
                };
                let content = contents
                    .get(digest)
                    .ok_or_else(|| AppError::Invalid(missing()))?;
                let name = format!("{:032x}", rand::random::<u128>());
                new.push((self.name.content_key(&name), Secret::from(content.to_vec())));
                names.insert(digest.to_owned(), name);
            }
        }
        names.retain(|digest, _| needed.contains(digest));
        manifest.contents = names;
        // Nothing is stored for a manifest that will be refused.
        manifest.to_secret()?;
        while !new.is_empty() {
            let mut bytes = 0;
            let fitting = new.iter().take(UPLOAD_FILES).take_while(|(_, content)| {
                bytes += content.expose().len();
                bytes <= limits::VALUE_BYTES
            });
            let count = fitting.count().max(1);
            let (batch, secrets) = (new.drain(..count).collect(), self.client.secrets());
            secrets
                .transact(Transaction::new(), batch, String::new())
                .await?;
        }
        Ok(())
    }

    /// Makes an [uploaded](Self::upload) manifest the current one, unless it has changed since `replaced` or `conditions` fail.
    pub async fn switch(
        &self,
        replaced: &Files,
        manifest: &Manifest,
        conditions: Transaction,
        note: String,
    ) -> Result<u64, AppError> {
        let key = self.name.manifest_key();
        let transaction = conditions.when(Condition::unchanged(&key, replaced.written));
        let secrets = vec![(key, manifest.to_secret()?)];
        let done = self
            .client
            .secrets()
            .transact(transaction, secrets, note)
            .await?;
        done.succeeded
            .then_some(done.revision)
            .ok_or(AppError::Conflict)
    }

    /// Deletes the contents of these manifests that the current one does not need, and those that interrupted uploads have
    /// left. The history keeps them for rollbacks.
    pub async fn collect(&self, ended: &[&Manifest]) -> Result<(), AppError> {
        let keys_of = |manifest: &Manifest| -> BTreeSet<_> {
            manifest
                .contents
                .values()
                .map(|name| self.name.content_key(name))
                .collect()
        };
        let current = self.files().await?;
        let (needed, ended) = (
            keys_of(&current.manifest),
            Vec::from_iter(ended.iter().map(|it| keys_of(it))),
        );
        let mut stored = list(&self.client, self.name.content_range()).await?;
        let newest_ms = stored
            .iter()
            .map(|entry| entry.at.as_millis())
            .max()
            .unwrap_or(0);
        // A younger one may belong to an upload that is still running.
        let is_abandoned = |entry: &Entry| entry.at.as_millis() + UPLOAD_TIME_MS < newest_ms;
        stored.retain(|entry| {
            !needed.contains(&entry.key)
                && (is_abandoned(entry) || ended.iter().any(|it| it.contains(&entry.key)))
        });
        for batch in stored.chunks(DELETED_FILES) {
            let unchanged = Transaction::new()
                .when(Condition::unchanged(
                    &self.name.manifest_key(),
                    current.written,
                ))
                .when(Condition::absent(&self.name.staged_key()));
            let deletions = batch.iter().map(|entry| Operation::delete(&entry.key));
            self.client
                .transact(deletions.fold(unchanged, Transaction::then), "")
                .await?;
        }
        Ok(())
    }

    /// Whether the store has a content, at least in its history. A restore from an older backup loses it.
    pub async fn remembers(&self, content_name: &str) -> Result<bool, ReadError> {
        let options = HistoryOptions {
            limit: 1,
            values: false,
            ..HistoryOptions::default()
        };
        let history = self
            .client
            .history(self.name.content_key(content_name), options);
        Ok(!history.await?.versions.is_empty())
    }

    /// The revision that wrote a content, or 0 if the history no longer has it.
    async fn written_at(&self, key: &Key) -> Result<u64, ReadError> {
        let options = HistoryOptions {
            values: false,
            ..HistoryOptions::default()
        };
        let versions = self.client.history(key.clone(), options).await?.versions;
        let written = versions.iter().find(|version| !version.deleted);
        Ok(written.map_or(0, |version| version.entry.modified.get()))
    }

    async fn reveal(&self, key: Key, revision: u64) -> Result<Revealed, ReadError> {
        let options = RevealOptions {
            revision: Revision::new(revision),
            reason: self.reason.clone(),
            ..RevealOptions::default()
        };
        self.client.secrets().reveal_with(key, options).await
    }
}

async fn list(client: &Client, range: KeyRange) -> Result<Vec<Entry>, ReadError> {
    Ok(client.range_all(range, keys_only()).await?.entries)
}

fn keys_only() -> RangeOptions {
    RangeOptions::keys_only()
}

/// Small batches keep a narrow link free for other requests.
const UPLOAD_FILES: usize = 250;
const DELETED_FILES: usize = 500;
const UPLOAD_TIME_MS: u64 = 60 * 60 * 1_000;
