//! `kvagent exec`: runs a command with keys as environment variables.

use std::{ffi::OsStr, path::Path, process::ExitCode, sync::Arc, time::Duration};

use holdfast_client::{ClientOptions, Place, ReadError};
use holdfast_os::ForwardedSignals;
use tokio::sync::{mpsc, watch};

use crate::{
    agent,
    arguments::Exec,
    error::{CommandError, Exit, chain},
    exec::{
        environment::EnvironmentError,
        instance::Instance,
        report::FleetReporter,
        runner::{CommandRunner, RunningEnvironment},
        watcher::{EnvironmentState, EnvironmentWatcher},
    },
    settings::check_name,
    values::MirrorPool,
};

pub(crate) async fn run(exec: Exec) -> Result<ExitCode, CommandError> {
    crate::logging::start();
    check_prefixes(&exec.prefixes)?;
    let place = place(&exec)?;
    let context = agent::context(exec.context.as_deref())?;
    let instance = Instance::claim(&instance(&exec, &place), &context, &exec.prefixes);
    let place = place.instance(&instance.name);
    let client = agent::connect(
        exec.context.as_deref(),
        exec.state.as_deref(),
        false,
        ClientOptions::default(),
    )?;
    let mut signals = ForwardedSignals::listen().map_err(|error| {
        CommandError::new(
            Exit::Failed,
            format!("could not install signal handlers: {error}"),
        )
    })?;
    let mirrors = Arc::new(match &exec.state {
        // Separate from the cache of `kvagent run`, which may have the same prefixes.
        Some(state) => MirrorPool::new(client.clone(), &state.join("exec")),
        None => MirrorPool::in_memory(client.clone()),
    });
    let opening = EnvironmentWatcher::open(
        Arc::clone(&mirrors),
        exec.prefixes.clone(),
        exec.allow_variables.clone(),
        exec.reveal,
        place.clone(),
        exec.settle.get(),
    );
    let opened = tokio::select! {
        opened = opening => opened,
        signal = signals.next_stop() => {
            let code = 128 + signal.as_raw();
            return Ok(ExitCode::from(u8::try_from(code).unwrap_or(1)));
        }
    };
    if opened.is_err() {
        // Otherwise a secret that is now denied or gone would stay in the cache.
        let _ = tokio::time::timeout(CACHE_TIMEOUT, mirrors.until_persisted()).await;
    }
    let (watcher, first) = opened.map_err(not_started)?;
    let (running, running_updates) =
        watch::channel(RunningEnvironment::new(Arc::clone(&first.environment)));
    let (state, state_updates) = watch::channel::<EnvironmentState>(first);
    let (verdicts, received) = mpsc::unbounded_channel();
    let watching = tokio::spawn(watcher.run(state, received));
    let reporter = FleetReporter {
        instance,
        prefixes: exec.prefixes,
        place,
        on_change: exec.on_change,
        reveals: exec.reveal,
        mirrors: Arc::clone(&mirrors),
    };
    let reporting = reporter
        .start(&client, state_updates.clone(), running_updates)
        .await;
    let runner = CommandRunner {
        command: exec.command,
        on_change: exec.on_change,
        grace: exec.grace.get(),
        verdicts,
    };
    let ended = runner.run(state_updates, signals, running).await;
    // A short command may end before the cache is written, without which it cannot start offline.
    let _ = tokio::time::timeout(CACHE_TIMEOUT, mirrors.until_persisted()).await;
    let _ = tokio::time::timeout(CACHE_TIMEOUT, watching).await;
    reporting.end(ended.as_ref().ok().copied()).await;
    ended.map(ExitCode::from)
}

fn not_started(error: EnvironmentError) -> CommandError {
    let exit = match error {
        EnvironmentError::Read(ReadError::Unreachable { .. }) => Exit::Unreachable,
        EnvironmentError::Read(ReadError::Invalid { .. }) => Exit::Usage,
        _ => Exit::Failed,
    };
    CommandError::new(
        exit,
        format!("the command was not started: {}", chain(&error)),
    )
}

/// Rejects overlapping prefixes, whose keys would appear twice. Warns of one that ends within a word.
fn check_prefixes(prefixes: &[String]) -> Result<(), CommandError> {
    for (index, prefix) in prefixes.iter().enumerate() {
        let mut others = prefixes.iter().enumerate();
        let overlap =
            others.find(|(other, whole)| *other != index && prefix.starts_with(whole.as_str()));
        if let Some((_, whole)) = overlap {
            let why =
                format!("--prefix {prefix:?} is part of --prefix {whole:?}; remove one of them");
            return Err(CommandError::new(Exit::Usage, why));
        }
        if prefix.ends_with(char::is_alphanumeric) {
            tracing::warn!(
                "--prefix {prefix} selects every key with this beginning; for the folder, write {prefix}/"
            );
        }
    }
    Ok(())
}

fn place(exec: &Exec) -> Result<Place, CommandError> {
    let node = exec.node.clone().unwrap_or_else(holdfast_os::host_name);
    let named = exec.roles.iter().map(|role| ("--role", role));
    for (field, name) in named.chain([("--node", &node)]) {
        check_name(field, name).map_err(|invalid| {
            CommandError::new(Exit::Usage, format!("{}: {}", invalid.field, invalid.why))
        })?;
    }
    let roles = exec.roles.iter();
    let place = roles.fold(Place::default(), |place, role| place.role(role));
    Ok(place.node(node))
}

/// The instance name that the command would have if it used the SDK.
fn instance(exec: &Exec, place: &Place) -> String {
    let program = exec.command.first().map(Path::new);
    let program = program
        .and_then(Path::file_stem)
        .map(OsStr::to_string_lossy);
    exec.instance.clone().unwrap_or_else(|| {
        format!(
            "{}/{}",
            place.node_name().unwrap_or_default(),
            program.as_deref().unwrap_or_default()
        )
    })
}

/// How long kvagent waits for the cache to be written before it ends.
const CACHE_TIMEOUT: Duration = Duration::from_secs(5);
