//! New files for all nodes, tried on one of them first.

use std::{path::Path, time::Duration};

use holdfast_app::{
    App, Changes, Contents, Definition, Files, Loaded, Manifest, Scope, windows_path::shown,
};
use holdfast_client::{HistoryOptions, NewRollout, RolloutStep, Transaction};
use holdfast_model::rollout::record_key;
use serde_json::json;

use super::{attach::report, delivery, diff::headline, status::Node};
use crate::{
    command::config::rollout::pace, convert::duration, error::CommandError, session::Session,
};

/// How a change reaches the nodes.
#[derive(Debug, clap::Args)]
pub(super) struct Publication {
    /// Change all nodes at once, instead of trying the files on one node that runs the service
    #[arg(long)]
    now: bool,

    /// How long the first node must work with the files before the others get them
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_nonzero, default_value = "5s", conflicts_with = "now")]
    wait: Duration,

    /// Restart the service instead of reloading it, also if no file has changed
    #[arg(long)]
    restart: bool,

    /// Note for the history, not encrypted
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,

    /// Name the changes without publishing them
    #[arg(long)]
    dry_run: bool,
}

/// How the files have reached the store.
enum Stored {
    /// After a trial on these instances.
    Tried(Vec<String>),
    /// At once, with this revision.
    Untried(u64),
}

impl Publication {
    pub(super) async fn publish(
        &self,
        session: &Session,
        app: &App,
        stored: &Files,
        mut manifest: Manifest,
        contents: &Contents,
        note: String,
    ) -> Result<(), CommandError> {
        let (name, note) = (app.name(), self.note.clone().unwrap_or(note));
        let definition = app.definition().await?;
        if self.restart {
            if definition.unit.is_none() && definition.exec.is_none() {
                return Err(CommandError::usage(format!(
                    "{name} has no unit, so --restart cannot restart it; nothing was published"
                )));
            }
            manifest.request_restart();
        }
        // A rollback also repairs a manifest that is lost.
        if !stored.manifest.entries.is_empty() {
            for path in manifest.confine(&Scope::of(&definition, Path::new("/"))?, &stored.manifest)
            {
                let path = shown(&path);
                session.output.warn(format_args!(
                    "{path} is no longer part of {name}, so it is left out"
                ));
            }
        }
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
        let mut result = json!({ "app": name, "dry_run": self.dry_run, "changed": Vec::from_iter(changes.keys()) });
        if self.dry_run {
            session.output.info("dry run, nothing was published");
            return report(session, result);
        }
        if stored.is_rolling_out && !self.now {
            return Err(CommandError::failed(format!(
                "another change of {name} is being tried; nothing was published. Wait for it, or add --now, which reverts it"
            )));
        }
        let is_new = !manifest.is_same(&stored.manifest);
        let obstacle = match self.now || !is_new {
            true => None,
            false => delivery::obstacle_to_trial(app).await?,
        };
        app.upload(stored, &mut manifest, contents).await?;
        if !is_new && manifest.contents == stored.manifest.contents {
            return already_stored(session, &definition, result);
        }
        let published = if self.now || !is_new || obstacle.is_some() {
            let switched = app
                .switch(stored, &manifest, Transaction::new(), note.clone())
                .await;
            switched.map(Stored::Untried).map_err(CommandError::from)
        } else {
            self.roll_out(session, app, stored, &manifest, note.clone())
                .await
                .map(Stored::Tried)
        };
        // An agent that captures may have been faster with the same files.
        if published.is_err()
            && let Ok(now) = app.files().await
            && now.written != stored.written
            && now.manifest.entries == manifest.entries
        {
            if let Ok(reverted) = record_key(&name.prefix()) {
                drop(app.client().delete(reverted).await);
            }
            if !now.manifest.is_same(&manifest) && self.restart {
                let same = now.manifest.clone();
                return Box::pin(self.publish(session, app, &now, same, contents, note)).await;
            }
            return already_stored(session, &definition, result);
        }
        let published = published?;
        if let Err(error) = app.collect(&[&stored.manifest]).await {
            session.output.warn(format_args!(
                "a later change deletes the replaced contents: {error}"
            ));
        }
        let loaded = confirm(session, app, &definition, &published, &changes).await?;
        if let Some(why) = obstacle {
            session
                .output
                .warn(format_args!("the files had no trial, because {why}"));
        }
        if let Some(loaded) = loaded.filter(|it| *it > Loaded::Not || definition.has_service()) {
            session.output.info(describe(loaded, app, &definition));
        }
        result["loaded"] = json!(loaded.map(Loaded::as_str));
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
    ) -> Result<Vec<String>, CommandError> {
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
            return Ok(ended.instances);
        }
        drop(app.collect(&[manifest]).await);
        if !delivery::until_recovered(app, &ended.instances).await {
            session.output.warn(format_args!(
                "the service does not work yet; see `kvctl app status {name}`"
            ));
        }
        let history = app
            .client()
            .history(name.staged_key(), HistoryOptions::default())
            .await?;
        let tried = history
            .versions
            .iter()
            .find(|it| !it.deleted)
            .map_or(0, |it| it.entry.modified.get());
        let log = match app.definition().await.is_ok_and(|it| it.is_for_windows()) {
            true => "the event log".to_owned(),
            false => format!("`journalctl -u kvagent@{name}`"),
        };
        let advice = match manifest.entries == stored.manifest.entries {
            true => format!(
                "The store still has the same files, and `kvctl app rollback {name}` undoes their last change"
            ),
            false => "If the service was down before, add --now".to_owned(),
        };
        Err(CommandError::failed(format!(
            "the change was reverted: {}. The details are in {log} on the node, and `kvctl app export {name} --revision {tried} --root DIR` saves the files that were tried. {advice}",
            ended.reason.trim_end_matches('.')
        )))
    }
}

fn already_stored(
    session: &Session,
    definition: &Definition,
    result: serde_json::Value,
) -> Result<(), CommandError> {
    session
        .output
        .info("the store has these files already; nothing was published");
    if definition.capture {
        session.output.warn("the agent publishes local changes without a reload on their node; if you have edited files, reload the service there, or add --restart");
    }
    report(session, result)
}

/// Waits for the nodes, and returns what is known about the service. Fails if the stored change cannot be called published.
async fn confirm(
    session: &Session,
    app: &App,
    definition: &Definition,
    stored: &Stored,
    changes: &Changes,
) -> Result<Option<Loaded>, CommandError> {
    let untried = match stored {
        Stored::Untried(revision) => Some(*revision),
        Stored::Tried(_) => None,
    };
    let nodes = delivery::until_delivered(session, app, untried).await?;
    let name = app.name();
    if let Stored::Tried(instances) = stored
        && !nodes.is_empty()
        && !nodes
            .iter()
            .any(|it: &Node| instances.contains(&it.instance) && it.is_active())
    {
        return Err(CommandError::failed(format!(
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
            return Err(CommandError::failed(format!(
                "the service has saved {} again, which has replaced your change. `kvctl app history {name}` shows both revisions. \
                 Repeat the change with --restart, or make it in the service",
                shown(path)
            )));
        }
    }
    let is_earlier = |it: &&Node| it.is_active() && it.loaded.is_none() && definition.has_service();
    for node in nodes.iter().filter(is_earlier) {
        session.output.warn(format_args!(
            "{} has an agent of an earlier release, which only reloads the service; it may need a restart by hand", node.node
        ));
    }
    Ok(delivery::evidence(&nodes))
}

fn describe(loaded: Loaded, app: &App, definition: &Definition) -> String {
    let how = match definition.unit.is_some() || definition.exec.is_some() {
        true => format!(": `kvctl app push {} --restart`", app.name()),
        false => String::new(),
    };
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
