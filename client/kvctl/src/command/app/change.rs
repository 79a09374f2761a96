//! `app push`, `app edit` and `app rollback`: new files for all nodes, tried on one of them first.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use holdfast_app::{App, Contents, Files, Kind, Manifest, scan};
use holdfast_client::{
    HistoryOptions, NewRollout, Revision, RolloutStep, Standing, Transaction, limits,
};
use holdfast_os::interactive;
use serde_json::json;

use super::{Named, attach::report, diff::headline, machine::Machine, status};
use crate::{
    command::{
        config::rollout::pace,
        kv::edit::{file_error, run_editor},
    },
    convert::{arguments::parse_revision, duration},
    error::CommandError,
    session::Session,
};

/// Publish the changes that were made to the files on this machine
///
/// Refuses if someone else has changed the same files meanwhile.
#[derive(Debug, clap::Args)]
pub(super) struct Push {
    #[command(flatten)]
    app: Named,

    /// Make the stored files the same as those on this machine, whoever has changed them
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    publication: Publication,

    #[command(flatten)]
    machine: Machine,
}

/// Change a stored file in your editor ($VISUAL or $EDITOR). Works on any machine
#[derive(Debug, clap::Args)]
pub(super) struct Edit {
    #[command(flatten)]
    app: Named,

    /// Path of the file, or its end
    path: PathBuf,

    #[command(flatten)]
    publication: Publication,
}

/// Return to the files of an earlier revision, as a new revision
#[derive(Debug, clap::Args)]
pub(super) struct Rollback {
    #[command(flatten)]
    app: Named,

    /// Revision from `kvctl app history` [default: the one before the newest]
    #[arg(long, value_name = "REVISION", value_parser = parse_revision)]
    to: Option<Revision>,

    #[command(flatten)]
    publication: Publication,
}

/// How a change reaches the nodes.
#[derive(Debug, clap::Args)]
struct Publication {
    /// Change all nodes at once, instead of trying the files on one node that runs the service
    #[arg(long)]
    now: bool,

    /// How long the first node must work with the files before the others get them
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_nonzero, default_value = "5s", conflicts_with = "now")]
    wait: Duration,

    /// Note for the history, not encrypted
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,

    /// Name the changes without publishing them
    #[arg(long)]
    dry_run: bool,
}

impl Push {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let (attachment, scope) = self.machine.attached_scope(&self.app.name)?;
        let (app, name) = (self.app.connect(session).await?, &self.app.name);
        app.definition().await?;
        let stored = app.files().await?;
        let base = match attachment.installed() {
            _ if self.force => stored.manifest.within(&scope),
            Some(installed) => installed.within(&scope),
            None => {
                return Err(CommandError::failed(format!(
                    "the agent has not installed {name} here, so it is unknown what you have changed; start it, or add --force"
                )));
            }
        };
        let has_rejected = |it: &status::Node| {
            it.node == attachment.node && it.state == Standing::Rejected.as_str()
        };
        if base.entries != stored.manifest.within(&scope).entries
            && status::nodes(&app).await?.iter().any(has_rejected)
        {
            return Err(CommandError::failed(format!(
                "this node has rejected the stored files; nothing was published. Add --force to replace them with the files here, or \
                 use `kvctl app rollback {name}` first"
            )));
        }
        let mut local = scan(&scope, &base)?;
        if let Some(why) = local.refusal() {
            session
                .output
                .warn(format_args!("{why}, so that is left out"));
        }
        if let Some(path) = scope
            .paths()
            .iter()
            .find(|it| base.count_within(it) > 0 && local.manifest.count_within(it) == 0)
        {
            return Err(CommandError::failed(format!(
                "{path} is missing or empty; nothing was published, mount or restore it"
            )));
        }
        let changes = base.changes_to(&local.manifest);
        let mut merged = stored.manifest.merge(&base, &changes, None);
        if !merged.conflicts.is_empty() {
            return Err(CommandError::failed(format!(
                "someone else has changed {} meanwhile; nothing was published. `kvctl app diff {name}` shows the differences, and \
                 --force replaces their changes",
                merged.conflicts.join(", ")
            )));
        }
        merged.manifest.restore_folders(&[&local.manifest]);
        // The store may have lost contents that did not change.
        local
            .contents
            .extend(scan(&scope, &Manifest::default())?.contents);
        let note = format!("pushed from {}", attachment.node);
        self.publication
            .publish(
                session,
                &app,
                &stored,
                merged.manifest,
                &local.contents,
                note,
            )
            .await
    }
}

impl Edit {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let app = self.app.connect(session).await?;
        app.definition().await?;
        let stored = app.files().await?;
        let matching = stored
            .manifest
            .files()
            .filter(|(path, ..)| std::path::Path::new(path).ends_with(&self.path));
        let [(path, ..)] = matching.collect::<Vec<_>>()[..] else {
            return Err(CommandError::usage(format!(
                "not exactly one stored file ends with {}; give its whole path. To add a file, use `kvctl app push`",
                self.path.display()
            )));
        };
        let before = app
            .contents(&stored, |other, _| other == path)
            .await?
            .pop_first()
            .unwrap_or_default()
            .1;
        let mut folder = tempfile::Builder::new();
        let folder = folder
            .permissions(interactive::private_folder_permissions())
            .prefix("kvctl-edit-")
            .tempdir();
        let folder = folder.map_err(|error| file_error(&std::env::temp_dir(), &error))?;
        let file = folder
            .path()
            .join(self.path.file_name().unwrap_or_default());
        fs::write(&file, &before).map_err(|error| file_error(&file, &error))?;
        run_editor(&file)?;
        let edited = fs::read(&file).map_err(|error| file_error(&file, &error))?;
        let publish = async {
            if edited.len() > limits::VALUE_BYTES {
                return Err(CommandError::failed(
                    "a file has at most 1 MiB; nothing was published",
                ));
            }
            // Other files may have changed during the edit.
            let (now, mut changed) = (app.files().await?, stored.manifest.clone());
            changed
                .entries
                .entry(path.to_owned())
                .and_modify(|entry| entry.kind = Kind::of(&edited));
            let merged = now.manifest.merge(
                &stored.manifest,
                &stored.manifest.changes_to(&changed),
                None,
            );
            if !merged.conflicts.is_empty() {
                return Err(CommandError::failed(format!(
                    "someone else has changed {path} meanwhile; nothing was published"
                )));
            }
            let contents = Contents::from([(holdfast_app::digest(&edited), edited.clone().into())]);
            self.publication
                .publish(
                    session,
                    &app,
                    &now,
                    merged.manifest,
                    &contents,
                    "edited".to_owned(),
                )
                .await
        };
        publish.await.map_err(|error| {
            // The file keeps its name in the kept folder.
            drop(folder.keep());
            error.context(format_args!("the edited text is in {}", file.display()))
        })
    }
}

impl Rollback {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let app = self.app.connect(session).await?;
        app.definition().await?;
        let revisions = status::revisions(&app, 2).await?;
        let to = self.to.or(revisions.get(1).map(|entry| entry.modified));
        let to = to.ok_or_else(|| {
            CommandError::failed("the history has no earlier files; nothing was changed")
        })?;
        // A rollback also repairs a manifest that cannot be read.
        let damaged = Files {
            written: revisions.first().map_or(0, |entry| entry.modified.get()),
            ..Files::default()
        };
        let stored = match app.files().await {
            Err(holdfast_app::AppError::Invalid(_)) => damaged,
            stored => stored?,
        };
        let earlier = app.files_at(to).await?;
        let contents = app.contents(&earlier, |_, _| true).await;
        let contents = contents.map_err(|error| {
            CommandError::from(error)
                .context(format_args!("cannot read the files of revision {to}"))
        })?;
        let manifest = Manifest {
            entries: earlier.manifest.entries,
            contents: stored.manifest.contents.clone(),
        };
        let note = format!("rolled back to revision {to}");
        self.publication
            .publish(session, &app, &stored, manifest, &contents, note)
            .await
    }
}

impl Publication {
    async fn publish(
        &self,
        session: &Session,
        app: &App,
        stored: &Files,
        mut manifest: Manifest,
        contents: &Contents,
        note: String,
    ) -> Result<(), CommandError> {
        let (name, note) = (app.name(), self.note.clone().unwrap_or(note));
        let changes = stored.manifest.changes_to(&manifest);
        for (path, change) in &changes {
            session.output.info(headline(
                path,
                stored.manifest.entries.get(path),
                change.as_ref(),
            ));
            if let Some(entry) = manifest.entries.get_mut(path) {
                (entry.captured_by, entry.echoes) = (None, None);
            }
        }
        let result = json!({ "app": name, "dry_run": self.dry_run, "changed": Vec::from_iter(changes.keys()) });
        if self.dry_run {
            session.output.info("dry run, nothing was published");
            return report(session, result);
        }
        if stored.is_rolling_out && !self.now {
            return Err(CommandError::failed(format!(
                "another change of {name} is being tried; nothing was published. Wait for it, or add --now, which reverts it"
            )));
        }
        app.upload(&mut manifest, contents).await?;
        if changes.is_empty() && manifest.contents == stored.manifest.contents {
            session
                .output
                .info("the store has these files already; nothing was published");
            return report(session, result);
        }
        let is_running = |entry: &holdfast_client::FleetEntry| entry.standing() != Standing::Stale;
        // A service that is down cannot try the files, and may be waiting for them.
        let service = status::service(app).await?;
        let is_down = service.is_some_and(|it| it.condition() != "running");
        if self.now || is_down || !status::reports(app).await?.iter().any(is_running) {
            app.switch(stored, &manifest, Transaction::new(), note)
                .await?;
        } else {
            self.roll_out(session, app, stored, &manifest, note).await?;
        }
        if let Err(error) = app.collect(&[&stored.manifest]).await {
            session.output.warn(format_args!(
                "a later change deletes the replaced contents: {error}"
            ));
        }
        until_delivered(session, app).await;
        session.output.info(format_args!(
            "published; `kvctl app rollback {name}` undoes it"
        ));
        report(session, result)
    }

    async fn roll_out(
        &self,
        session: &Session,
        app: &App,
        stored: &Files,
        manifest: &Manifest,
        note: String,
    ) -> Result<(), CommandError> {
        let (name, rollouts) = (app.name(), app.client().rollouts());
        let rollout = NewRollout {
            prefix: name.prefix(),
            values: Vec::new(),
            steps: vec![RolloutStep::Instances(1)],
            wait: self.wait,
            note,
        };
        let failed = |error: holdfast_client::RolloutError| CommandError::failed(error.to_string());
        let secrets = vec![(name.manifest_key(), manifest.to_secret()?)];
        let started = rollouts
            .start_with_secrets(rollout, secrets)
            .await
            .map_err(failed)?;
        if started
            .keys
            .values()
            .any(|replaced| *replaced != stored.written)
        {
            rollouts
                .revert(&name.prefix(), "someone else was faster")
                .await
                .map_err(failed)?;
            return Err(holdfast_app::AppError::Conflict.into());
        }
        session.output.info("trying the files on one node first");
        let ended = pace::until_ended(session, app.client(), &name.prefix()).await?;
        if ended.state == holdfast_client::RolloutState::Finished {
            return Ok(());
        }
        drop(app.collect(&[manifest]).await);
        let history = app
            .client()
            .history(app.staged_key(), HistoryOptions::default())
            .await?;
        let tried = history
            .versions
            .iter()
            .find(|it| !it.deleted)
            .map_or(0, |it| it.entry.modified.get());
        Err(CommandError::failed(format!(
            "the change was reverted: {}. The details are in `journalctl -u kvagent@{name}` on the node, and `kvctl app export {name} --revision {tried} --root DIR` saves the files that were tried. If the service was down before, add --now",
            ended.reason
        )))
    }
}

/// Waits briefly for the nodes, and names those that do not use the new files.
async fn until_delivered(session: &Session, app: &App) {
    let deadline = Instant::now() + DELIVERY_TIME;
    let is_late = |node: &status::Node| {
        [Standing::Behind, Standing::Pending]
            .map(Standing::as_str)
            .contains(&node.state)
    };
    // Whoever may publish need not be allowed to see the nodes.
    let mut nodes = status::nodes(app).await.unwrap_or_default();
    while nodes.iter().any(is_late) && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
        nodes = status::nodes(app).await.unwrap_or_default();
    }
    for node in nodes
        .iter()
        .filter(|it| it.state != Standing::Applied.as_str())
    {
        session.output.warn(format_args!(
            "{} is {}; see `kvctl app status {}`",
            node.node,
            node.state,
            app.name()
        ));
    }
}

const DELIVERY_TIME: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
