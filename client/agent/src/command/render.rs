//! `kvagent render`: installs sets of files, or shows what would change.

use std::{process::ExitCode, sync::Arc};

use holdfast_client::ReadError;

use crate::{
    agent::Agent,
    arguments::Render,
    error::{CommandError, Exit, chain},
    install::{DesiredSet, Record, RecordFile, diff},
    reconcile::ReconcileError,
    settings::{SetSettings, Settings},
    values::{Feed, MirrorPool},
};

pub(crate) async fn run(render: &Render) -> Result<ExitCode, CommandError> {
    let mut settings = Settings::load(&render.config)?;
    let sets = select_sets(&mut settings, &render.sets)?;
    if render.dry_run {
        crate::enroll::require_done(&settings)?
    } else {
        crate::enroll::if_pending(&settings, !render.once).await?
    }
    let mut agent = Agent::new(&settings, render.dry_run)?;
    if render.dry_run || render.once {
        // A single run must use the cluster's current values, or fail.
        agent.supervisor.mirrors = Arc::new(MirrorPool::in_memory(agent.client.clone()));
    }
    if render.dry_run {
        return show_diffs(&agent, &settings, &sets).await;
    }
    if !render.once {
        let (drivers, _) = agent.supervisor.drivers(&sets, &[]);
        agent
            .run_until(&sets, drivers, crate::agent::stop_signal(), async {})
            .await;
        return Ok(ExitCode::SUCCESS);
    }
    let mut first_error = None;
    for set in &sets {
        match install_once(&agent, set).await {
            Ok(()) => {
                anstream::println!("{}: installed", set.name);
                warn_of_encryption_keys(&settings, set);
            }
            Err(error) => {
                // A problem with one set does not affect the others.
                error.print();
                first_error.get_or_insert(error);
            }
        }
    }
    Ok(first_error.map_or(ExitCode::SUCCESS, |error| error.exit_code()))
}

/// A single run does not report, so the cluster waits for its files neither with a renewal nor with a retirement.
fn warn_of_encryption_keys(settings: &Settings, set: &SetSettings) {
    let record = RecordFile::read_unlocked(&settings.state, &set.name);
    let certificate = record.installed.and_then(|it| it.certificate);
    if certificate.is_some_and(|it| !it.decrypts.is_empty()) {
        anstream::eprintln!(
            "warning: {}: these files cannot decrypt what is encrypted after the next renewal, which does not wait for them; \
             use `kvagent run`",
            set.name
        );
    }
}

fn select_sets(
    settings: &mut Settings,
    names: &[String],
) -> Result<Vec<Arc<SetSettings>>, CommandError> {
    let sets = std::mem::take(&mut settings.sets);
    let known = |name: &&String| sets.iter().any(|set| set.name.as_str() == name.as_str());
    if let Some(unknown) = names.iter().find(|name| !known(name)) {
        let all: Vec<&str> = sets.iter().map(|set| set.name.as_str()).collect();
        let why = format!(
            "no set is named {unknown:?}; the settings have: {}",
            all.join(", ")
        );
        return Err(CommandError::new(Exit::Usage, why));
    }
    let is_selected =
        |set: &SetSettings| names.is_empty() || names.iter().any(|name| name == set.name.as_str());
    let selected: Vec<_> = sets.into_iter().filter(is_selected).map(Arc::new).collect();
    if selected.is_empty() {
        Err(CommandError::new(
            Exit::Usage,
            "the settings contain no set of files; add one with [[set]]",
        ))
    } else {
        Ok(selected)
    }
}

async fn install_once(agent: &Agent, set: &Arc<SetSettings>) -> Result<(), CommandError> {
    let named = |why: String| format!("{}: {why}", set.name);
    agent
        .supervisor
        .run_once(set)
        .await
        .map_err(|error| match error {
            ReconcileError::Record(error) => CommandError::from_error(Exit::Failed, &error),
            ReconcileError::Read(ReadError::Unreachable { .. }) => {
                CommandError::new(Exit::Unreachable, named(chain(&error)))
            }
            error => CommandError::new(Exit::Failed, named(chain(&error))),
        })
}

async fn show_diffs(
    agent: &Agent,
    settings: &Settings,
    sets: &[Arc<SetSettings>],
) -> Result<ExitCode, CommandError> {
    let mut first_error = None;
    for set in sets {
        match diff_set(agent, settings, set).await {
            Ok(diff) => anstream::print!("{diff}"),
            Err(error) => {
                error.print();
                first_error.get_or_insert(error);
            }
        }
    }
    Ok(first_error.map_or(ExitCode::SUCCESS, |error| error.exit_code()))
}

async fn diff_set(
    agent: &Agent,
    settings: &Settings,
    set: &Arc<SetSettings>,
) -> Result<String, CommandError> {
    let record = RecordFile::read_unlocked(&settings.state, &set.name);
    let desired = build(agent, set, &record).await?;
    for why in &desired.held_back {
        failed(set, format!("a file stays as it is installed: {why}")).print();
    }
    print_warnings(set, &desired);
    diff(set, &record, &desired).map_err(|error| failed(set, chain(&error)))
}

pub(super) fn print_warnings(set: &SetSettings, desired: &DesiredSet) {
    for warning in &desired.warnings {
        anstream::eprintln!("warning: {}: {warning}", set.name);
    }
}

fn failed(set: &SetSettings, why: String) -> CommandError {
    CommandError::new(Exit::Failed, format!("{}: {why}", set.name))
}

/// Builds a set from the cluster's current values.
pub(super) async fn build(
    agent: &Agent,
    set: &Arc<SetSettings>,
    record: &Record,
) -> Result<DesiredSet, CommandError> {
    build_from(agent, &mut open_feed(agent, set).await?, set, record).await
}

pub(super) async fn open_feed(agent: &Agent, set: &SetSettings) -> Result<Feed, CommandError> {
    let (mirrors, place) = (&agent.supervisor.mirrors, agent.supervisor.place.clone());
    Ok(Feed::open(mirrors, &set.prefixes, set.secrets, place).await?)
}

pub(super) async fn build_from(
    agent: &Agent,
    feed: &mut Feed,
    set: &SetSettings,
    record: &Record,
) -> Result<DesiredSet, CommandError> {
    if let Some(certificate) = set.certificate.as_ref().filter(|it| !it.trust) {
        feed.follow_versions(&agent.supervisor.mirrors, &certificate.name)
            .await;
    }
    let values = feed
        .values()
        .await
        .map_err(|error| failed(set, error.to_string()))?;
    let desired = DesiredSet::build(set, &Arc::new(values), record.installed.as_ref());
    desired.map_err(|error| failed(set, chain(&error)))
}
