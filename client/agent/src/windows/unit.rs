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

use holdfast_client::{Report, ReportState, Standing};
use holdfast_model::rollout::{HEALTH_ITEM, UNCHECKED};
use holdfast_os::{Marker, services::Service};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::{
    monitor::{FALLBACK_ITEM, HookStatus, Statuses},
    reconcile::{
        Supervisor,
        hook::{self, HookContext, HookError},
    },
    settings::{Action, HookSettings, SetSettings},
};

/// Restarts the service, or runs the program that reloads it.
pub(crate) async fn run_hook(
    name: &str,
    hook: &HookSettings,
    context: &HookContext,
) -> Result<(), HookError> {
    // An app and its certificate have the same service.
    let turn = Arc::clone(TURNS.lock().entry(name.to_lowercase()).or_default());
    let _turn = turn.lock().await;
    let failed = |cause| HookError::Service {
        name: name.to_owned(),
        cause,
    };
    if !is_active(name) {
        return Ok(());
    }
    let (limit, was_restarting) = (hook.timeout.get(), restarting(name).is_set());
    // Without the right to set it, the agent has none to restart a service either.
    let _ = restarting(name).set(2 * limit + RECOVERY_TIME);
    let result = match hook.action() {
        Action::Exec(exec) => hook::run_program(exec, context, limit).await,
        _ if let Some(resource) = Service(name).cluster_resource() => {
            let before = Service(name).process().map_err(failed)?;
            let restarted = restart_resource(resource, context, 2 * limit).await;
            let is_same = before.is_some() && Service(name).process().ok() == Some(before);
            match restarted {
                Ok(()) if is_same => Err(failed(io::Error::other(
                    "the failover cluster has not restarted it",
                ))),
                restarted => restarted,
            }
        }
        _ => {
            let name = name.to_owned();
            let restarted =
                tokio::task::spawn_blocking(move || restart(Service(&name), was_restarting, limit));
            restarted
                .await
                .map_err(io::Error::other)
                .flatten()
                .map_err(failed)
        }
    };
    // After an orderly stop, the failover cluster may be moving the service.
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
    let reports = entries
        .iter()
        .filter(|it| it.standing() != Standing::Stale)
        .map(|it| &it.report);
    let active = reports.filter(|it| it.subject.set_name() == Some(name) && is_working(it));
    if let Some(report) = active.max_by_key(|it| it.revision) {
        let has_fallen_back = report.state == ReportState::Rejected
            && report.items.iter().any(|it| it.name == FALLBACK_ITEM);
        usage.record(|facts| {
            facts.worked = report.revision;
            facts.rejected = if has_fallen_back { report.offered } else { 0 };
        });
    }
}

/// Whether a service runs with the reported files, and has passed its checks.
fn is_working(report: &Report) -> bool {
    let has = |name: &str, result: &str| {
        report
            .items
            .iter()
            .any(|it| it.name == name && it.result == result)
    };
    has("hook", HookStatus::SUCCEEDED)
        && !has(HEALTH_ITEM, UNCHECKED)
        && !report.items.iter().any(|it| it.failed)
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

fn restart(service: Service<'_>, was_restarting: bool, limit: Duration) -> io::Result<()> {
    match service.stop(Instant::now() + limit)? || was_restarting {
        true => service.start(START_TRIAL, Instant::now() + limit),
        false => Ok(()),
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

/// The resources that depend on it go offline with it, and return.
const RESTART_RESOURCE: &str = "$ErrorActionPreference = 'Stop'; \
    $own = Get-ClusterResource | Where-Object Name -eq $env:HOLDFAST_RESOURCE; \
    if ($own.OwnerNode.Name -ne $env:COMPUTERNAME) { exit 0 }; \
    $online = @($own.OwnerGroup | Get-ClusterResource | Where-Object State -eq 'Online'); \
    $own | Stop-ClusterResource; \
    @($own) + $online | Start-ClusterResource";
static TURNS: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>> = Mutex::new(BTreeMap::new());
/// Most services say that they run before they have read their settings.
const START_TRIAL: Duration = Duration::from_secs(2);
/// For the last good files to return, or for Windows to restart the agent. Later, the service may run on another node.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
