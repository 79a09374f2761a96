//! New files for all nodes, tried on one of them first.

use std::time::{Duration, Instant};

use holdfast_app::{App, Contents, Files, Manifest};
use holdfast_client::{HistoryOptions, NewRollout, RolloutStep, Standing, Transaction};
use holdfast_model::rollout::record_key;
use serde_json::json;

use super::{attach::report, diff::headline, status};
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

    /// Note for the history, not encrypted
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,

    /// Name the changes without publishing them
    #[arg(long)]
    dry_run: bool,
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
            return already_stored(session, app, result).await;
        }
        let is_running = |node: &status::Node| node.state != Standing::Stale.as_str();
        // A service that is down cannot try the files, and may be waiting for them.
        let service = status::service(app).await?;
        let is_down = service.is_some_and(|it| it.condition() != "running");
        let published = if self.now || is_down || !status::nodes(app).await?.iter().any(is_running)
        {
            let switched = app
                .switch(stored, &manifest, Transaction::new(), note)
                .await;
            switched.map(Some).map_err(CommandError::from)
        } else {
            self.roll_out(session, app, stored, &manifest, note)
                .await
                .map(|()| None)
        };
        // An agent that captures may have been faster with the same files.
        let is_same =
            |now: Files| now.written != stored.written && now.manifest.entries == manifest.entries;
        if published.is_err() && app.files().await.is_ok_and(is_same) {
            if let Ok(reverted) = record_key(&name.prefix()) {
                drop(app.client().delete(reverted).await);
            }
            return already_stored(session, app, result).await;
        }
        let switched = published?;
        if let Err(error) = app.collect(&[&stored.manifest]).await {
            session.output.warn(format_args!(
                "a later change deletes the replaced contents: {error}"
            ));
        }
        until_delivered(session, app, switched).await?;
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
        let log = match app.definition().await.is_ok_and(|it| it.is_for_windows()) {
            true => "the event log".to_owned(),
            false => format!("`journalctl -u kvagent@{name}`"),
        };
        Err(CommandError::failed(format!(
            "the change was reverted: {}. The details are in {log} on the node, and `kvctl app export {name} --revision {tried} --root DIR` saves the files that were tried. If the service was down before, add --now",
            ended.reason
        )))
    }
}

async fn already_stored(
    session: &Session,
    app: &App,
    result: serde_json::Value,
) -> Result<(), CommandError> {
    session
        .output
        .info("the store has these files already; nothing was published");
    if app.definition().await?.capture {
        session.output.warn("the agent publishes local changes without a reload on their node; if you have edited files, reload the service there");
    }
    report(session, result)
}

/// Waits briefly for the nodes, and names those that do not use the new files. Fails if one rejects the revision `untried`.
async fn until_delivered(
    session: &Session,
    app: &App,
    untried: Option<u64>,
) -> Result<(), CommandError> {
    let mut deadline = Instant::now() + FIRST_DELIVERY_TIME;
    let rejects = |node: &&status::Node| untried.is_some() && node.rejected >= untried;
    let is_late =
        |node: &status::Node| node.is_busy || (node.rejected.is_some() && !rejects(&node));
    // Whoever may publish need not be allowed to see the nodes.
    let mut nodes = status::nodes(app).await.unwrap_or_default();
    while nodes.iter().any(is_late) && Instant::now() < deadline {
        if nodes
            .iter()
            .any(|node| !is_late(node) && node.state != Standing::Stale.as_str())
        {
            deadline = deadline.min(Instant::now() + DELIVERY_TIME);
        }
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
    match nodes.iter().find(rejects) {
        Some(node) => Err(CommandError::failed(format!(
            "the files are published, but {} has rejected them: {}. `kvctl app rollback {}` undoes the change",
            node.node,
            node.problems.join("; "),
            app.name()
        ))),
        None => Ok(()),
    }
}

const FIRST_DELIVERY_TIME: Duration = Duration::from_secs(30);
/// For the other nodes, one of which may just have been lost.
const DELIVERY_TIME: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
