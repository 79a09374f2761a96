//! The service of Windows that uses a set. Someone else decides where it runs, usually a failover cluster.
//!
//! Invariants:
//! 1. **A stopped service is never started**, unless a hook has just stopped it. Otherwise a change that does not work, or a crash of
//!    the agent, would leave it stopped.
//! 2. While the service is stopped, its set is a standby: it keeps what has worked on the active node, and avoids what has failed there.

use std::{
    collections::BTreeMap,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_client::{FleetEntry, Report, Standing};
use holdfast_model::rollout::{HEALTH_ITEM, UNCHECKED};
use holdfast_os::{Marker, services::Service};
use parking_lot::Mutex;
use tokio::task::{JoinSet, spawn_blocking};

use crate::{
    monitor::{FAILED_ITEM, HookStatus, Statuses},
    reconcile::{
        Reinstall, Supervisor,
        hook::{self, HookContext, HookError},
    },
    settings::{Action, HookSettings, SetSettings},
};

/// Runs a hook, unless it is for a service that is stopped.
pub(crate) async fn run_hook(
    hook: &HookSettings,
    context: &HookContext,
    again: Option<Reinstall>,
) -> Result<(), HookError> {
    let Some(name) = hook.service() else {
        return hook::run(hook, context).await;
    };
    // An app and its certificate have the same service.
    let turn = Arc::clone(TURNS.lock().entry(name.to_lowercase()).or_default());
    let _turn = turn.lock().await;
    if !is_active(name) {
        return Ok(());
    }
    let was_restarting = restarting(name).is_set();
    let marking = async {
        loop {
            // Without the right to set it, the agent has none to restart a service either.
            let _ = restarting(name).set(RECOVERY_TIME);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let result = tokio::select! {
        biased;
        never = marking => never,
        result = reload(name, hook, context, again, was_restarting) => result,
    };
    // After an orderly stop, someone may be moving the service.
    let is_moved = matches!(&result, Err(HookError::Service { cause, .. }) if cause.kind() == io::ErrorKind::Interrupted);
    let is_left_stopped =
        result.is_err() && !is_moved && Service(name).is_stopped().unwrap_or(false);
    let _ = restarting(name).set(if is_left_stopped {
        RECOVERY_TIME
    } else {
        Duration::ZERO
    });
    result
}

async fn reload(
    name: &str,
    hook: &HookSettings,
    context: &HookContext,
    again: Option<Reinstall>,
    was_restarting: bool,
) -> Result<(), HookError> {
    let failed = |cause| HookError::Service {
        name: name.to_owned(),
        cause,
    };
    let limit = hook.timeout.get();
    if let Action::Exec(exec) = hook.action() {
        return hook::run_program(exec, context, limit).await;
    }
    let Some(resource) = Service(name).cluster_resource() else {
        let name = name.to_owned();
        let restarted =
            spawn_blocking(move || restart(Service(&name), again, was_restarting, limit));
        return restarted
            .await
            .map_err(io::Error::other)
            .flatten()
            .map_err(failed);
    };
    let before = Service(name).process().map_err(failed)?;
    let reinstalling = async {
        while Service(name).process().is_ok_and(|it| it.is_some())
            || !Service(name).is_stopped().unwrap_or(true)
        {
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
        drop(spawn_blocking(move || reinstall(again)).await);
        std::future::pending().await
    };
    tokio::select! {
        restarted = restart_resource(resource, context, 2 * limit) => restarted?,
        never = reinstalling => never,
    }
    match before.is_some() && Service(name).process().ok() == Some(before) {
        true => Err(failed(io::Error::other(
            "the failover cluster has not restarted it",
        ))),
        false => Ok(()),
    }
}

/// Makes the set a standby if its service is stopped now.
pub(crate) fn publish_state(set: &SetSettings, statuses: &Statuses) {
    if let Some(name) = service_of(set) {
        statuses.publish_outside_use(set.name.as_str(), is_active(name));
    }
}

/// Follows the service of a set until the result is dropped.
pub(crate) fn follow(agent: &Arc<Supervisor>, set: &Arc<SetSettings>) -> JoinSet<()> {
    let (mut task, agent, set) = (JoinSet::new(), Arc::clone(agent), Arc::clone(set));
    publish_state(&set, &agent.statuses);
    task.spawn(async move {
        while service_of(&set).is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
            publish_state(&set, &agent.statuses);
            drop(tokio::time::timeout(POLL_INTERVAL, follow_active_node(&agent, &set)).await);
        }
    });
    task
}

/// Says if the service of a set does not exist.
pub(crate) fn check(set: &SetSettings) -> Option<String> {
    let name = service_of(set)?;
    let (error, table) = (Service(name).is_stopped().err()?, set.table());
    Some(format!(
        "{table}.hook: {name}: {error}; install it, and give the name that `sc query state= all` shows"
    ))
}

async fn follow_active_node(agent: &Supervisor, set: &SetSettings) {
    let name = set.name.as_str();
    let usage = agent.statuses.progress(name).usage;
    if !agent.statuses.is_standby(name) {
        return usage.record(|facts| (facts.worked, facts.rejected) = (0, 0));
    }
    let Ok(entries) = agent
        .mirrors
        .fleet(set.prefixes.first().map_or("", String::as_str))
        .await
    else {
        return;
    };
    let of_set = entries.iter().filter(|it| {
        it.standing() != Standing::Stale && it.report.subject.set_name() == Some(name)
    });
    let working = of_set
        .clone()
        .filter(|it| is_working(it))
        .map(|it| it.report.revision)
        .max();
    // Until a node has gone back, its revision is the failed one.
    let has_failed = |it: &&Report| {
        it.revision < it.offered && it.items.iter().any(|item| item.name == FAILED_ITEM)
    };
    let failed = of_set
        .map(|it| &it.report)
        .filter(has_failed)
        .max_by_key(|it| it.offered);
    let avoided = agent
        .statuses
        .subscribe()
        .borrow()
        .get(name)
        .filter(|it| it.has_failed)
        .map(|it| it.offered);
    usage.record(|facts| match (working, failed) {
        // What has failed on a node works on another, so it gets another chance.
        (Some(revision), Some(failed)) if revision >= failed.offered => {
            (facts.worked, facts.rejected) = (revision, 0);
            facts.corrections = facts.corrections.max(revision);
        }
        // The report of a node that follows this one must not make its last good files look outdated.
        (_, Some(failed)) if avoided >= Some(failed.offered) => {}
        (_, Some(failed)) => (facts.worked, facts.rejected) = (failed.revision, failed.offered),
        (working, None) => (facts.worked, facts.rejected) = (working.unwrap_or(facts.worked), 0),
    });
}

/// Whether a service has run with the reported files for a while, and has passed its checks.
fn is_working(entry: &FleetEntry) -> bool {
    let items = &entry.report.items;
    let has = |name: &str, result: &str| {
        items
            .iter()
            .any(|it| it.name == name && it.result == result)
    };
    let unchanged = Duration::from_millis(
        entry
            .heard_at
            .as_millis()
            .saturating_sub(entry.since.as_millis()),
    );
    has("hook", HookStatus::SUCCEEDED)
        && !has(HEALTH_ITEM, UNCHECKED)
        && !items.iter().any(|it| it.failed)
        && unchanged + entry.heard >= PROOF_TIME
}

/// A cluster takes any other stop for a failure, and might start the service on another node while the agent starts it here.
async fn restart_resource(
    resource: String,
    context: &HookContext,
    limit: Duration,
) -> Result<(), HookError> {
    let mut context = context.clone();
    context
        .variables
        .push(("HOLDFAST_RESOURCE".to_owned(), resource));
    let exec = [
        "powershell.exe",
        "-NoProfile",
        "-NonInteractive",
        "-Command",
        RESTART_RESOURCE,
    ];
    hook::run_program(&exec.map(str::to_owned), &context, limit).await
}

fn restart(
    service: Service<'_>,
    again: Option<Reinstall>,
    was_restarting: bool,
    limit: Duration,
) -> io::Result<()> {
    let has_stopped = service.stop(Instant::now() + limit)?;
    reinstall(again);
    match has_stopped || was_restarting {
        true => service.start(START_TRIAL, Instant::now() + limit),
        false => Ok(()),
    }
}

/// Many services save their settings when they stop, and so undo the change. A failure must not keep the service stopped.
fn reinstall(again: Option<Reinstall>) {
    if let Some(Err(error)) = again.map(|install| install()) {
        tracing::warn!(%error, "cannot write the change again after the service has stopped");
    }
}

/// If its state is unknown, the hook runs and reports why.
fn is_active(name: &str) -> bool {
    !Service(name).is_stopped().unwrap_or(false) || restarting(name).is_set()
}

fn restarting(name: &str) -> Marker<'_> {
    Marker {
        key: r"SOFTWARE\HoldfastRestarts",
        name,
    }
}

fn service_of(set: &SetSettings) -> Option<&str> {
    set.hook.as_ref()?.service()
}

/// The resources that depend on it go offline with it, and return. The pause is for [`reinstall`].
const RESTART_RESOURCE: &str = "$ErrorActionPreference = 'Stop'; \
    $own = Get-ClusterResource | Where-Object Name -eq $env:HOLDFAST_RESOURCE; \
    if ($own.OwnerNode.Name -ne $env:COMPUTERNAME) { exit 0 }; \
    $online = @($own.OwnerGroup | Get-ClusterResource | Where-Object State -eq 'Online'); \
    $own | Stop-ClusterResource; \
    Start-Sleep -Seconds 1; \
    @($own) + $online | Start-ClusterResource";
static TURNS: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>> = Mutex::new(BTreeMap::new());
/// Most services say that they run before they have read their settings.
const START_TRIAL: Duration = Duration::from_secs(2);
/// For the last good files to return, or for Windows to restart the agent. Later, the service may run on another node.
const RECOVERY_TIME: Duration = Duration::from_secs(15);
const PROOF_TIME: Duration = Duration::from_secs(10);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
