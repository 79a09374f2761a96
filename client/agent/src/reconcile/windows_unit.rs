//! The service of Windows that uses a set. Someone else decides where it runs, usually a failover cluster.
//!
//! Invariant: **a stopped service is never started**, unless the agent has just stopped it. Otherwise a change that does not work,
//! or a crash of the agent, would leave it stopped.

use std::{
    io,
    process::Stdio,
    time::{Duration, Instant, SystemTime},
};

use holdfast_client::{FleetEntry, Report, Standing, default_instance};
use holdfast_model::report::ItemKind;
use holdfast_os::{Marker, services::Service};
use holdfast_plan::set::{Outcome, Shared, StepBack, Unit, UnitKind};
use tokio::{task::spawn_blocking, time::sleep};

use super::{
    Context,
    commands::verdict,
    hook::{self, HookContext, HookError, program},
};
use crate::{
    error::chain,
    settings::{HookSettings, SetSettings},
};

/// Follows the starts and ends of a service.
#[derive(Default)]
pub(super) struct Tracker {
    /// The process at the last observation.
    process: Option<u32>,
    /// When the service was last seen without that process.
    absent_at: Option<SystemTime>,
}

pub(super) fn kind() -> Option<UnitKind> {
    Some(UnitKind::Clustered)
}

/// Says if the service of a set does not exist.
pub(crate) fn check(set: &SetSettings) -> Option<String> {
    let name = set.unit()?;
    let error = Service(name).is_stopped().err()?;
    let table = set.table();
    Some(format!(
        "{table}.hook: {name}: {error}; install it, and give the name that `sc query state= all` shows"
    ))
}

/// Runs the hook, unless it is for a service that is stopped. The hook may stop and start it.
pub(super) async fn reload(hook: &HookSettings, names: &[&str], context: &HookContext) -> Outcome {
    let Some(&name) = names.first() else {
        return verdict(hook::run(hook, context).await);
    };
    if !is_active(name) {
        return Outcome::Succeeded;
    }
    let result = while_marked(name, hook::run(hook, context)).await;
    unmark_unless(name, result.is_err());
    verdict(result)
}

/// Windows says of each service whether it runs.
pub(super) async fn note(_: &crate::settings::SetSettings) -> Option<String> {
    None
}

/// The resources of a failover cluster that are online in the group of the service. `None` if the service does not run.
pub(super) async fn dependents(name: &str, context: &HookContext) -> Option<Vec<String>> {
    Service(name)
        .is_stopped()
        .ok()
        .filter(|is_stopped| !is_stopped)?;
    let Some(resource) = Service(name).cluster_resource() else {
        return Some(Vec::new());
    };
    let listed = powershell(LIST_ONLINE, &resource, &[], context, LIST_TIMEOUT)
        .await
        .ok()?;
    Some(
        listed
            .lines()
            .map(|line| line.trim().to_owned())
            .filter(|it| !it.is_empty())
            .collect(),
    )
}

/// A cluster takes any other stop than its own for a failure, and might start the service on another node.
pub(super) async fn stop(
    name: &str,
    context: &HookContext,
    limit: Duration,
) -> Result<(), HookError> {
    if !is_active(name) {
        return Ok(());
    }
    let was_restarting = restarting(name).is_set();
    let stopping = async {
        let Some(resource) = Service(name).cluster_resource() else {
            return control(name, move |service| service.stop(Instant::now() + limit)).await;
        };
        powershell(STOP_RESOURCE, &resource, &[], context, limit).await?;
        match Service(name).is_stopped() {
            Ok(true) => Ok(true),
            _ => Err(failed(
                name,
                io::Error::other("the failover cluster has not restarted it"),
            )),
        }
    };
    let has_stopped = while_marked(name, stopping).await;
    unmark_unless(name, was_restarting || !matches!(has_stopped, Ok(false)));
    has_stopped.map(drop)
}

pub(super) async fn start(
    name: &str,
    dependents: &[String],
    context: &HookContext,
    limit: Duration,
) -> Outcome {
    if !restarting(name).is_set() {
        return Outcome::Succeeded;
    }
    let starting = async {
        let Some(resource) = Service(name).cluster_resource() else {
            return control(name, move |service| {
                service.start(START_TRIAL, Instant::now() + limit)
            })
            .await;
        };
        powershell(START_RESOURCES, &resource, dependents, context, limit).await?;
        control(name, |service| service.keeps_running(START_TRIAL)).await
    };
    let result = while_marked(name, starting).await;
    // After an orderly stop, someone may be moving the service.
    let is_moved = matches!(&result, Err(HookError::Service { cause, .. }) if cause.kind() == io::ErrorKind::Interrupted);
    unmark_unless(name, result.is_err() && !is_moved);
    match result {
        Err(error) if is_moved => Outcome::Failed(chain(&error)),
        result => verdict(result),
    }
}

/// What the other nodes report, for one on which the service is stopped. `None` if the cluster does not answer.
pub(super) async fn shared(context: &Context, unit: &Unit) -> Option<Shared> {
    if !matches!(unit, Unit::Stopped | Unit::Ended { .. }) {
        return Some(Shared::default());
    }
    let set = &context.settings;
    let own = default_instance(context.place.node_name());
    let listing = context.mirrors.fleet(set.prefixes.first()?);
    let mut entries = tokio::time::timeout(POLL_INTERVAL, listing)
        .await
        .ok()?
        .ok()?;
    entries.retain(|it| {
        let is_current = it.standing() != Standing::Stale && it.instance != own;
        is_current && it.report.subject.set_name() == Some(set.name.as_str())
    });
    let working = entries.iter().filter(|it| is_working(&it.report));
    let running = working
        .clone()
        .map(|it| it.report.revision)
        .max()
        .unwrap_or(0);
    let proofs = working.filter_map(|it| {
        Some((
            proven_revision(it)?,
            ItemKind::Proof.is_in(&it.report.items),
        ))
    });
    let (proven, is_proven_by_start) = proofs.max().unwrap_or_default();
    // Until a node has gone back, its revision is the failed one. What works on another node gets another chance.
    let has_failed =
        |it: &&Report| it.revision.max(running) < it.offered && ItemKind::Failed.is_in(&it.items);
    let failed = entries
        .iter()
        .map(|it| &it.report)
        .filter(has_failed)
        .max_by_key(|it| it.offered);
    Some(Shared {
        proven,
        is_proven_by_start,
        templates: None,
        running: failed.map_or(running, |it| it.revision),
        step_back: match failed.and_then(|it| ItemKind::Failed.find(&it.items)) {
            Some(item) if ItemKind::FailedOnce.matches(item) => StepBack::Unconfirmed,
            Some(item) if ItemKind::FailedTwoSteps.matches(item) => StepBack::Second,
            _ => StepBack::First,
        },
        rejected: failed.map_or(0, |it| it.offered),
    })
}

impl Tracker {
    /// The state of the service, and the earliest time at which it may have started. `None` if that is unknown.
    pub(super) async fn observe(&mut self, name: &str) -> Option<(Unit, SystemTime)> {
        let service = Service(name);
        let process = service
            .process()
            .ok()?
            .filter(|_| service.is_stopped().is_ok_and(|it| !it));
        let before = std::mem::replace(&mut self.process, process);
        if process.is_none() {
            self.absent_at = Some(SystemTime::now());
        } else if before.is_some() && before != process {
            self.absent_at = None;
        }
        let unit = match (process, before, service.failure().ok()?) {
            _ if restarting(name).is_set() => Unit::Changing,
            (Some(process), ..) => Unit::Running {
                run: process.into(),
                has_read_files: false,
            },
            (None, Some(before), Some(code)) => Unit::Ended {
                run: before.into(),
                why: format!("{name} has stopped with the code {code}"),
            },
            (None, ..) if service.is_stopped().ok()? => Unit::Stopped,
            (None, ..) => Unit::Changing,
        };
        Some((unit, self.absent_at.unwrap_or(SystemTime::UNIX_EPOCH)))
    }
}

/// Whether a service runs with the reported files, and has passed its checks.
fn is_working(report: &Report) -> bool {
    ItemKind::HookSucceeded.is_in(&report.items)
        && !ItemKind::HealthUnchecked.is_in(&report.items)
        && !report.items.iter().any(|it| it.failed)
}

fn proven_revision(entry: &FleetEntry) -> Option<u64> {
    let proven = ItemKind::Proven.find(&entry.report.items)?;
    proven.result.parse().ok()
}

async fn control<T: Send + 'static>(
    name: &str,
    act: impl FnOnce(Service<'_>) -> io::Result<T> + Send + 'static,
) -> Result<T, HookError> {
    let own = name.to_owned();
    let done = spawn_blocking(move || act(Service(&own))).await;
    done.map_err(io::Error::other)
        .flatten()
        .map_err(|cause| failed(name, cause))
}

/// Names reach the script as variables, so that they stay text.
async fn powershell(
    script: &str,
    resource: &str,
    others: &[String],
    context: &HookContext,
    limit: Duration,
) -> Result<String, HookError> {
    let arguments = [
        "-NoProfile",
        "-NonInteractive",
        "-Command",
        &format!("{FIND_RESOURCE}{script}"),
    ];
    let mut command = program::prepare(POWERSHELL, &arguments.map(str::to_owned))?;
    command
        .envs(context.variables.clone())
        .env("HOLDFAST_RESOURCE", resource);
    command.env("HOLDFAST_DEPENDENTS", others.join("\n"));
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    let output = program::wait(
        POWERSHELL,
        program::spawn(POWERSHELL, &mut command)?,
        &[],
        limit,
    )
    .await?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}

fn failed(name: &str, cause: io::Error) -> HookError {
    let name = name.to_owned();
    HookError::Service { name, cause }
}

/// If its state is unknown, the hook runs and reports why.
fn is_active(name: &str) -> bool {
    !Service(name).is_stopped().unwrap_or(false) || restarting(name).is_set()
}

/// Lets this agent, and the next one, know that the service is stopped only for a restart.
async fn while_marked<T>(name: &str, work: impl Future<Output = T>) -> T {
    let marking = async {
        loop {
            // Without the right to set it, the agent has none to restart a service either.
            let _ = restarting(name).set(RECOVERY_TIME);
            sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        never = marking => never,
        result = work => result,
    }
}

/// The mark stays only on a service that is stopped.
fn unmark_unless(name: &str, must_start: bool) {
    let stays = must_start && Service(name).is_stopped().unwrap_or(false);
    let _ = restarting(name).set(if stays { RECOVERY_TIME } else { Duration::ZERO });
}

fn restarting(name: &str) -> Marker<'_> {
    Marker {
        key: r"SOFTWARE\HoldfastRestarts",
        name,
    }
}

const POWERSHELL: &str = "powershell.exe";
/// A resource that has moved to another node is left alone.
const FIND_RESOURCE: &str = "$ErrorActionPreference = 'Stop'; [Console]::OutputEncoding = [Text.UTF8Encoding]::new($false); \
    $own = Get-ClusterResource | Where-Object Name -eq $env:HOLDFAST_RESOURCE; \
    if ($own.OwnerNode.Name -ne $env:COMPUTERNAME) { exit 0 }; ";
const LIST_ONLINE: &str =
    "$own.OwnerGroup | Get-ClusterResource | Where-Object State -eq 'Online' | ForEach-Object Name";
/// The resources that depend on it go offline with it.
const STOP_RESOURCE: &str = "$own | Stop-ClusterResource";
const START_RESOURCES: &str = "$own | Start-ClusterResource; $online = $env:HOLDFAST_DEPENDENTS -split [char]10; \
    $own.OwnerGroup | Get-ClusterResource | Where-Object Name -in $online | Start-ClusterResource";
/// Most services say that they run before they have read their settings.
const START_TRIAL: Duration = Duration::from_secs(2);
/// For earlier files to return, or for Windows to restart the agent. Later, the service may run on another node.
const RECOVERY_TIME: Duration = Duration::from_secs(15);
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
