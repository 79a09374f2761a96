//! `kvagent wait`: ends when a service may start on this node.
//!
//! It builds each set from the cluster's current values, and compares that with the record of the running agent. So it needs no
//! connection to the agent, and is not misled by one that has stopped or lost its servers.

use std::{path::Path, process::ExitCode, sync::Arc, time::Duration};

use futures::future::join_all;
use holdfast_app::Attachment;
use tokio::time::{sleep, timeout};

use super::render::{build_from, open_feed};
use crate::{
    agent::Agent,
    arguments::Wait,
    error::{CommandError, Exit, chain},
    install::{Record, RecordFile, app::changes_of_whole, find_drift},
    settings::{SetSettings, Settings},
    values::{Feed, MirrorPool},
};

pub(crate) async fn run(wait: &Wait) -> Result<ExitCode, CommandError> {
    let of_app = wait
        .app
        .as_ref()
        .map(|app| Attachment::file(app, Path::new("/")));
    let mut settings = Settings::load(of_app.as_ref().unwrap_or(&wait.config))?;
    let sets = std::mem::take(&mut settings.sets);
    if sets.is_empty() {
        let why =
            "these settings have no set or certificate to wait for; for an app, use --app NAME";
        return Err(CommandError::new(Exit::Usage, why));
    }
    let waits = sets.into_iter().map(async |set| {
        let (set, mut obstacle) = (
            Arc::new(set),
            "the cluster's values have not arrived".to_owned(),
        );
        let current = until_current(&settings, &set, &mut obstacle);
        let is_current = timeout(wait.timeout.get(), current).await == Ok(true);
        let record = RecordFile::read_unlocked(&settings.state, &set.name);
        let name = &set.name;
        let (revision, changed) = match installed_state(&set, &record) {
            Ok(state) => state,
            Err(why) => return Some(format!("{name}: {why}, and {obstacle}")),
        };
        if is_current {
            anstream::println!("{name}: current")
        } else {
            anstream::println!(
                "{name}: the last good state, of revision {revision}, because {obstacle}"
            )
        }
        if changed > 0 {
            anstream::println!(
                "{name}: {changed} local change(s) are not published; see `kvctl app diff {name}`"
            );
        }
        None
    });
    let problems = Vec::from_iter(join_all(waits).await.into_iter().flatten());
    if problems.is_empty() {
        Ok(ExitCode::SUCCESS)
    } else {
        Err(CommandError::new(Exit::Failed, problems.join("\n")))
    }
}

/// Returns `false` if the agent has rejected the current state. `obstacle` always says what it waits for.
async fn until_current(settings: &Settings, set: &Arc<SetSettings>, obstacle: &mut String) -> bool {
    let (agent, mut feed) = loop {
        match connect(settings, set).await {
            Ok(connected) => break connected,
            Err(error) => *obstacle = error.to_string(),
        }
        sleep(RETRY_DELAY).await;
    };
    loop {
        let record = RecordFile::read_unlocked(&settings.state, &set.name);
        let is_settled = record.pending.is_none() && installed_state(set, &record).is_ok();
        let installed = record.installed.as_ref().filter(|_| is_settled);
        let has_hook_run = set.hook.is_none() || !record.is_hook_pending();
        *obstacle = match (
            build_from(&agent, &mut feed, set, &record).await,
            record.memory.search.avoided(),
        ) {
            (Err(error), _) => error
                .to_string()
                .replacen(&format!("{}: ", set.name), "", 1),
            (Ok(current), _) if installed.is_some_and(|it| it.digest == current.digest) => {
                if has_hook_run {
                    return true;
                } else {
                    "its hook has not succeeded; see the agent's log".to_owned()
                }
            }
            (Ok(current), Some(failed))
                if is_settled && current.digest.parse() == Ok(failed.suspect) =>
            {
                obstacle.clone_from(&failed.why);
                return false;
            }
            _ => "the agent has not installed the current one; see whether it runs, and its log"
                .to_owned(),
        };
        sleep(POLL_INTERVAL).await;
    }
}

/// The agent may still be enrolling.
async fn connect(settings: &Settings, set: &SetSettings) -> Result<(Agent, Feed), CommandError> {
    crate::enroll::require_done(settings)?;
    let mut agent = Agent::new(settings, true)?;
    agent.supervisor.mirrors = Arc::new(MirrorPool::in_memory(agent.client.clone()));
    open_feed(&agent, set).await.map(|feed| (agent, feed))
}

/// Fails unless a whole state is in place, and is not known to be bad. Returns its revision, and the number of local changes of an app.
fn installed_state(set: &SetSettings, record: &Record) -> Result<(u64, usize), String> {
    let installed = record.installed.as_ref().ok_or("nothing is installed")?;
    let failed = record.memory.search.avoided();
    if failed.is_some_and(|it| installed.digest.parse() == Ok(it.suspect)) {
        return Err("the installed state has failed".to_owned());
    }
    if let Some(app) = &set.app {
        // A killed agent may have written all, some or none of the next files.
        let mut installed = installed.clone();
        if let Some(next) = &record.pending {
            if changes_of_whole(app, next).is_ok_and(|changes| changes.is_empty()) {
                return Ok((next.revision, 0));
            }
            installed.interrupted.extend(next.manifest.clone());
        }
        return changes_of_whole(app, &installed)
            .map(|changes| (installed.revision, changes.len()));
    }
    match find_drift(set, installed)
        .map_err(|error| chain(&error))?
        .first()
    {
        Some(difference) => Err(difference.clone()),
        None => Ok((installed.revision, 0)),
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_secs(1);
