//! New files for all nodes, tried on one of them first.

use std::{path::Path, time::Duration};

use holdfast_client::{Revision, Transaction};
use holdfast_model::rollout::record_key;

use crate::{
    App, AppError, Changes, Contents, Definition, Entry, Files, Loaded, Manifest, Node, Scope,
    delivery, error::require, trial, windows_path::shown,
};

/// How a change reaches the nodes.
#[derive(Clone, Debug)]
pub struct Publication {
    /// How long the first node must work with the files before the others get them. `None` changes all nodes at once.
    pub trial: Option<Duration>,
    /// Whether the service is restarted instead of reloaded, also if no file has changed.
    pub restarts: bool,
    /// For the history, instead of a note that says where the change comes from.
    pub note: Option<String>,
    /// Whether to only name the changes.
    pub is_dry_run: bool,
    /// The revision of the stored files that the author has reviewed. Any other one is a conflict.
    pub replaces: Option<u64>,
}

/// What a publication has done.
#[derive(Clone, Debug)]
pub struct Published {
    /// The paths that differ from the stored ones.
    pub changed: Vec<String>,
    /// What has become of them.
    pub outcome: Outcome,
}

/// The end of a publication that has not failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Nothing was written, as requested.
    DryRun,
    /// The store has these files already.
    Unchanged,
    /// The nodes have them. With the least that is known on a node where the service works.
    Delivered(Option<Loaded>),
}

/// What the author of a publication is told while it runs.
#[derive(Debug)]
pub enum Progress<'a> {
    /// A path changes from the first entry to the second.
    Change(&'a str, Option<&'a Entry>, Option<&'a Entry>),
    /// A step, or a result.
    Info(String),
    /// Something that the author may have to act on.
    Warning(String),
}

/// Receives the [`Progress`].
pub type Listener<'a> = &'a (dyn Fn(Progress<'_>) + Sync);

/// How the files have reached the store.
enum Stored {
    /// After a trial on these instances.
    Tried(Vec<String>),
    /// At once, with this revision.
    Untried(u64),
}

impl Default for Publication {
    fn default() -> Self {
        Self {
            trial: Some(Duration::from_secs(5)),
            restarts: false,
            note: None,
            is_dry_run: false,
            replaces: None,
        }
    }
}

impl Publication {
    /// Replaces the `stored` files with those of `manifest`, and waits for the nodes. `origin` is the default note.
    pub async fn publish(
        &self,
        app: &App,
        stored: &Files,
        mut manifest: Manifest,
        contents: &Contents,
        origin: String,
        tell: Listener<'_>,
    ) -> Result<Published, AppError> {
        if self.replaces.is_some_and(|it| it != stored.written) {
            return Err(AppError::Conflict);
        }
        let (name, note) = (app.name(), self.note.clone().unwrap_or(origin));
        let definition = app.definition().await?;
        let changes = self.prepare(app, &definition, stored, &mut manifest, tell)?;
        let published = |outcome| Published {
            changed: changes.keys().cloned().collect(),
            outcome,
        };
        if self.is_dry_run {
            tell(Progress::Info("dry run, nothing was published".to_owned()));
            return Ok(published(Outcome::DryRun));
        }
        require(!stored.is_rolling_out || self.trial.is_none(), || {
            let option = app.option_advice(", or add --now, which reverts it");
            format!(
                "another change of {name} is being tried; nothing was published. Wait for it{option}"
            )
        })?;
        let is_new = !manifest.is_same(&stored.manifest);
        let trial = self.trial.filter(|_| is_new);
        let obstacle = match trial {
            Some(_) => delivery::obstacle_to_trial(app).await?,
            None => None,
        };
        app.upload(stored, &mut manifest, contents).await?;
        if !is_new && manifest.contents == stored.manifest.contents {
            return Ok(published(unchanged(app, &definition, tell)));
        }
        let result = match trial.filter(|_| obstacle.is_none()) {
            Some(wait) => {
                let tried = trial::run(app, stored, &manifest, wait, note.clone(), tell);
                tried.await.map(Stored::Tried)
            }
            None => {
                let switched = app.switch(stored, &manifest, Transaction::new(), note.clone());
                switched.await.map(Stored::Untried)
            }
        };
        // An agent that captures may have been faster with the same files.
        if result.is_err()
            && let Ok(now) = app.files().await
            && now.written != stored.written
            && now.manifest.entries == manifest.entries
        {
            if let Ok(reverted) = record_key(&name.prefix()) {
                drop(app.client().delete(reverted).await);
            }
            if !now.manifest.is_same(&manifest) && self.restarts {
                let same = now.manifest.clone();
                return Box::pin(self.publish(app, &now, same, contents, note, tell)).await;
            }
            return Ok(published(unchanged(app, &definition, tell)));
        }
        let result = result?;
        if let Err(error) = app.collect(&[&stored.manifest]).await {
            tell(Progress::Warning(format!(
                "a later change deletes the replaced contents: {error}"
            )));
        }
        let loaded = confirm(app, &definition, &result, &changes, tell).await?;
        if let Some(why) = obstacle {
            tell(Progress::Warning(format!(
                "the files had no trial, because {why}"
            )));
        }
        if let Some(loaded) = loaded.filter(|it| *it > Loaded::Not || definition.has_service()) {
            tell(Progress::Info(describe(loaded, app, &definition)));
        }
        tell(Progress::Info(format!(
            "published; `kvctl app rollback {name}` undoes it"
        )));
        Ok(published(Outcome::Delivered(loaded)))
    }

    /// Publishes the files of an earlier revision again. The default is the one before the newest.
    pub async fn roll_back(
        &self,
        app: &App,
        to: Option<Revision>,
        tell: Listener<'_>,
    ) -> Result<Published, AppError> {
        let (stored, earlier) = before_and_after_rollback(app, to).await?;
        let contents = app.contents(&earlier, |_, _| true).await;
        let revision = Revision::new(earlier.revision).expect("files_at has read a revision");
        let contents = contents.map_err(|error| AppError::Unreadable(revision, Box::new(error)))?;
        self.publish_again(app, &stored, earlier, &contents, tell)
            .await
    }

    /// Names the changes of a rollback from the files of the revision `replaces`. Unlike a dry run, it reveals no content.
    pub async fn review_rollback(
        app: &App,
        replaces: u64,
        to: Revision,
        tell: Listener<'_>,
    ) -> Result<Published, AppError> {
        let review = Self {
            replaces: Some(replaces),
            is_dry_run: true,
            ..Self::default()
        };
        let (stored, earlier) = before_and_after_rollback(app, Some(to)).await?;
        review
            .publish_again(app, &stored, earlier, &Contents::new(), tell)
            .await
    }

    async fn publish_again(
        &self,
        app: &App,
        stored: &Files,
        earlier: Files,
        contents: &Contents,
        tell: Listener<'_>,
    ) -> Result<Published, AppError> {
        let definition = app.definition().await?;
        let mut manifest = Manifest {
            entries: earlier.manifest.entries,
            ..stored.manifest.clone()
        };
        // The nodes had files of their own there, which the store does not know.
        for path in &definition.paths {
            if stored.manifest.entries.contains_key(path) && !manifest.entries.contains_key(path) {
                let later = stored
                    .manifest
                    .within(&Scope::of_path(Path::new("/"), path));
                manifest.entries.extend(later.entries);
                let (name, path) = (app.name(), crate::windows_path::shown(path));
                let removal =
                    format!("; `kvctl app set {name} --remove-path PATH` leaves it to each node");
                tell(Progress::Warning(format!(
                    "{path} was added later, and stays as it is{}",
                    app.option_advice(&removal)
                )));
            }
        }
        let origin = format!("rolled back to revision {}", earlier.written);
        self.publish(app, stored, manifest, contents, origin, tell)
            .await
    }

    /// Makes the manifest one that a person may publish now, and returns its changes.
    fn prepare(
        &self,
        app: &App,
        definition: &Definition,
        stored: &Files,
        manifest: &mut Manifest,
        tell: Listener<'_>,
    ) -> Result<Changes, AppError> {
        let name = app.name();
        if self.restarts {
            if !definition.can_restart() {
                return Err(AppError::CannotRestart(name.clone()));
            }
            manifest.request_restart();
        }
        // A rollback also repairs a manifest that is lost.
        if !stored.manifest.entries.is_empty() {
            let scope = Scope::of(definition, Path::new("/"))?;
            for path in manifest.confine(&scope, &stored.manifest) {
                let path = shown(&path);
                tell(Progress::Warning(format!(
                    "{path} is no longer part of {name}, so it is left out"
                )));
            }
        }
        let changes = stored.manifest.changes_to(manifest);
        for (path, change) in &changes {
            tell(Progress::Change(
                path,
                stored.manifest.entries.get(path),
                change.as_ref(),
            ));
            if let Some(entry) = manifest.entries.get_mut(path) {
                (entry.captured_by, entry.echoes) = (None, None);
            }
        }
        Ok(changes)
    }
}

/// The stored files, and those to which a rollback returns.
async fn before_and_after_rollback(
    app: &App,
    to: Option<Revision>,
) -> Result<(Files, Files), AppError> {
    // An app that does not exist has an error of its own.
    app.definition().await?;
    let revisions = app.revisions(2).await?;
    let is_deleted = app.client().get(app.name().manifest_key()).await?.is_none();
    let previous = revisions.get(usize::from(!is_deleted));
    let Some(revision) = to.or(previous.map(|entry| entry.modified)) else {
        let why = "the history has no earlier files; nothing was changed";
        return Err(AppError::Invalid(why.to_owned()));
    };
    let stored = app.files_to_replace().await?;
    require(!stored.is_rolling_out || to.is_some(), || {
        format!(
            "a change of {} is being tried, so it is unclear what to undo; nothing was changed. Wait for it, or name a revision with --to",
            app.name()
        )
    })?;
    Ok((stored, app.files_at(revision).await?))
}

fn unchanged(app: &App, definition: &Definition, tell: Listener<'_>) -> Outcome {
    tell(Progress::Info(
        "the store has these files already; nothing was published".to_owned(),
    ));
    if definition.capture {
        let why = "the agent publishes local changes without a reload on their node; if you have edited files, reload the service there";
        let option = app.option_advice(", or add --restart");
        tell(Progress::Warning(format!("{why}{option}")));
    }
    Outcome::Unchanged
}

/// Waits for the nodes, and returns what is known about the service. Fails if the stored change cannot be called published.
async fn confirm(
    app: &App,
    definition: &Definition,
    stored: &Stored,
    changes: &Changes,
    tell: Listener<'_>,
) -> Result<Option<Loaded>, AppError> {
    let untried = match stored {
        Stored::Untried(revision) => Some(*revision),
        Stored::Tried(_) => None,
    };
    let nodes = delivery::until_delivered(app, untried, tell).await?;
    let name = app.name();
    if let Stored::Tried(instances) = stored
        && !nodes.is_empty()
        && !nodes
            .iter()
            .any(|it: &Node| instances.contains(&it.instance) && it.is_active())
    {
        return Err(AppError::Invalid(format!(
            "the files are stored, but had no trial, because the service has left their node meanwhile. `kvctl app status {name}` \
             shows whether it works, and `kvctl app rollback {name}` undoes the change"
        )));
    }
    if definition.capture {
        tokio::time::sleep(CAPTURE_TIME).await;
        let now = app.files().await?.manifest;
        let is_replaced = |(path, pushed): &(&String, &Option<_>)| {
            let entry = now.entries.get(*path);
            entry != pushed.as_ref() && entry.is_none_or(|it| it.captured_by.is_some())
        };
        if let Some((path, _)) = changes.iter().find(is_replaced) {
            return Err(AppError::Invalid(format!(
                "the service has saved {} again, which has replaced your change. `kvctl app history {name}` shows both revisions. \
                 Make the change in the service{}",
                shown(path),
                app.option_advice(", or repeat it with --restart")
            )));
        }
    }
    Ok(delivery::evidence(&nodes))
}

fn describe(loaded: Loaded, app: &App, definition: &Definition) -> String {
    let how = if definition.can_restart() {
        format!(": `kvctl app push {} --restart`", app.name())
    } else {
        String::new()
    };
    let how = app.option_advice(&how);
    match loaded {
        Loaded::Started => "the service has started with the files".to_owned(),
        Loaded::Checked => "the files were checked and reloaded".to_owned(),
        Loaded::Signalled => {
            format!("the service was only signalled, so a restart may be needed{how}")
        }
        Loaded::Not => {
            format!("the service has not loaded the files, so a restart may be needed{how}")
        }
    }
}

/// For a save that the service has made when it got the files.
const CAPTURE_TIME: Duration = Duration::from_secs(1);
