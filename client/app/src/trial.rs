//! Tries new files on one node, before the others get them.

use std::time::{Duration, SystemTime};

use holdfast_client::{
    HistoryOptions, NewRollout, ReadError, Rollout, RolloutError, RolloutState, RolloutStep,
};

use crate::{App, AppError, Files, Manifest, Progress, delivery, publication::Listener};

/// A change that has failed its trial. The nodes have the stored files again.
#[derive(Clone, Debug)]
pub struct Revert {
    /// Why, without anything that the service has written.
    pub reason: String,
    /// The node that has tried it, if any has.
    pub node: Option<String>,
    /// The revision that has the rejected files.
    pub revision: u64,
    /// The paths that it would have changed.
    pub paths: Vec<String>,
    /// When the trial began, by the clock of this machine.
    pub began: SystemTime,
    /// When its failure was known.
    pub ended: SystemTime,
}

/// Returns the instances that have worked with the files, when all nodes may have them.
pub(crate) async fn run(
    app: &App,
    stored: &Files,
    manifest: &Manifest,
    wait: Duration,
    note: String,
    tell: Listener<'_>,
) -> Result<Vec<String>, AppError> {
    let began = SystemTime::now();
    let started = start(app, stored, manifest, wait, note).await?;
    tell(Progress::Info(
        "trying the files on one node first".to_owned(),
    ));
    let trial = until_ended(app, &started, tell).await?;
    if trial.state == RolloutState::Finished {
        return Ok(trial.instances);
    }
    let ended = SystemTime::now();
    drop(app.collect(&[manifest]).await);
    if !delivery::until_recovered(app, &trial.instances, tell).await {
        tell(Progress::Warning(format!(
            "the service does not work yet; see `kvctl app status {}`",
            app.name()
        )));
    }
    let node = |instance: &String| Some(instance.split_once('/')?.0.to_owned());
    Err(AppError::Reverted(Revert {
        reason: trial.reason.trim_end_matches('.').to_owned(),
        node: trial.instances.first().and_then(node),
        revision: last_tried(app).await?,
        paths: stored.manifest.changes_to(manifest).into_keys().collect(),
        began,
        ended,
    }))
}

async fn start(
    app: &App,
    stored: &Files,
    manifest: &Manifest,
    wait: Duration,
    note: String,
) -> Result<Rollout, AppError> {
    let (name, rollouts) = (app.name(), app.client().rollouts());
    let rollout = NewRollout {
        prefix: name.prefix(),
        values: Vec::new(),
        steps: vec![RolloutStep::Instances(1)],
        wait,
        note,
    };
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
        let reverting = rollouts.revert(&started.prefix, "someone else was faster");
        reverting.await.map_err(failed)?;
        return Err(AppError::Conflict);
    }
    Ok(started)
}

/// Also waits during a failover of the cluster.
async fn until_ended(
    app: &App,
    started: &Rollout,
    tell: Listener<'_>,
) -> Result<Rollout, AppError> {
    let is_same = |it: &Rollout| it.prefix == started.prefix && it.keys == started.keys;
    loop {
        match app.client().rollouts().list(&started.prefix).await {
            Ok(all) => match all.into_iter().find(is_same) {
                Some(trial) if trial.state.is_active() => {}
                Some(trial) => return Ok(trial),
                None => {
                    return Err(AppError::Invalid(format!(
                        "the trial has ended, and another change has followed; `kvctl app status {}` shows the result",
                        app.name()
                    )));
                }
            },
            Err(error @ ReadError::Unreachable { .. }) => {
                tell(Progress::Warning(format!("still waiting: {error}")));
            }
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn last_tried(app: &App) -> Result<u64, AppError> {
    let history = app
        .client()
        .history(app.name().staged_key(), HistoryOptions::default());
    let versions = history.await?.versions;
    let written = versions.iter().find(|it| !it.deleted);
    Ok(written.map_or(0, |it| it.entry.modified.get()))
}

fn failed(error: RolloutError) -> AppError {
    match error {
        RolloutError::Active { .. } | RolloutError::Conflict => AppError::Conflict,
        error => AppError::Invalid(error.to_string()),
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(500);
