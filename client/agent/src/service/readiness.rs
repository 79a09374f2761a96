//! Whether this node could take over a service.

use std::{collections::BTreeMap, path::Path, time::Duration};

use holdfast_client::{Client, Condition, KeyRange, RangeOptions, ReadError, Relation, Target};
use rustix::thread::{CapabilitySet, capabilities};

use super::{launcher::Launcher, unit::Unit};
use crate::{
    monitor::{SetStatus, Statuses},
    settings::ServiceSettings,
};

/// Which files will do while the newest cannot be installed.
#[derive(Default)]
pub(super) struct Allowance {
    /// For each set, the revision that has last worked on a holder.
    pub(super) worked: BTreeMap<String, u64>,
    /// Whether the service has last run here, and no other node could start it. Any intact files are then better than no service.
    pub(super) is_last_resort: bool,
}

/// For `kvagent check`: what is wrong with this machine.
pub(crate) async fn check(service: &ServiceSettings, state: &Path) -> Vec<String> {
    let launcher = Launcher::new(service, state);
    let mut problems = setup_problems(service, &launcher).await;
    problems.extend(address_problem(service, launcher.has_guard()));
    problems
}

/// What only an operator changes: units, programs and capabilities.
pub(super) async fn setup_problems(service: &ServiceSettings, launcher: &Launcher) -> Vec<String> {
    let mut problems = Vec::new();
    // A guard's unit sees folders that the sandbox of the agent hides.
    if launcher.unit().is_none()
        && let Some(program) = service
            .exec
            .iter()
            .flatten()
            .next()
            .filter(|name| !holdfast_os::is_program(name))
    {
        problems.push(format!(
            "there is no program {program}; install it, or correct exec"
        ));
    }
    match launcher.unit() {
        Some(guard) => {
            if let Some(unit) = service.unit.clone() {
                problems.extend(Unit(unit).problem(&guard).await);
            }
            problems.extend(guard.problem_as_guard(!service.addresses.is_empty()).await);
            problems.dedup();
        }
        None if !service.addresses.is_empty() => {
            let needed = CapabilitySet::NET_ADMIN | CapabilitySet::NET_RAW;
            if !capabilities(None).is_ok_and(|sets| sets.effective.contains(needed)) {
                problems.push(
                    "the address needs CAP_NET_ADMIN and CAP_NET_RAW; run the agent with them"
                        .to_owned(),
                );
            }
        }
        None => {}
    }
    problems
}

/// An address that the machine has by other means would get a lifetime, and be removed.
pub(super) fn address_problem(service: &ServiceSettings, is_active: bool) -> Option<String> {
    service
        .addresses
        .iter()
        .find_map(|address| match address.interface() {
            Ok(interface) if interface.is_assigned && !is_active => Some(format!(
                "this machine has the address {} without the service; remove it, or use a free one",
                address.ip
            )),
            found => found.err().map(|error| error.to_string()),
        })
}

/// The first needed set that has neither its newest files nor others that will do.
pub(super) fn set_problem(
    service: &ServiceSettings,
    statuses: &Statuses,
    allowance: &Allowance,
) -> Option<String> {
    let sets = statuses.subscribe().borrow().clone();
    service.needs.iter().find_map(|name| {
        let progress = statuses.progress(name);
        let is_slow = progress
            .busy_since
            .is_some_and(|since| since.elapsed() > MAX_BUSY_TIME);
        let has_worked = |set: &SetStatus| {
            let worked = allowance.worked.get(name);
            progress.has_fallback && worked.is_some_and(|worked| set.revision >= *worked)
        };
        match sets.get(name) {
            Some(set)
                if is_stuck(set)
                    && !set.is_damaged
                    && (allowance.is_last_resort || has_worked(set)) =>
            {
                None
            }
            // The problem may name keys that a reader of the service may not list.
            Some(set) if set.problem.is_some() => {
                Some(format!("{name} is not up to date; `kvctl fleet` says why"))
            }
            Some(set) if !set.files.is_empty() && progress.extents.is_some() => {
                is_slow.then(|| format!("a change of {name} is being installed"))
            }
            _ => Some(format!("{name} is not installed yet")),
        }
    })
}

/// The conditions under which the needed sets have installed or rejected every change up to `revision`; `None` if they have not.
pub(super) async fn currency(
    client: &Client,
    service: &ServiceSettings,
    statuses: &Statuses,
    revision: u64,
    allowance: &Allowance,
) -> Result<Option<Vec<Condition>>, ReadError> {
    let sets = statuses.subscribe().borrow().clone();
    // A set that receives no values would never catch up.
    let is_exempt =
        |set: &SetStatus| is_stuck(set) && (allowance.is_last_resort || set.offered == 0);
    let extents = service
        .needs
        .iter()
        .filter(|name| !sets.get(*name).is_some_and(is_exempt))
        .flat_map(|name| statuses.progress(name).extents.unwrap_or_default());
    let extents: Vec<_> = extents
        .filter(|extent| extent.revision < revision)
        .collect();
    // After the extents were read, so that it includes the result of building from them.
    if set_problem(service, statuses, allowance).is_some() {
        return Ok(None);
    }
    let checks = extents.into_iter().map(async |extent| {
        let range = KeyRange::prefix(extent.prefix);
        let options = RangeOptions {
            count_only: true,
            ..RangeOptions::default()
        };
        let is_complete = client.range(range.clone(), options).await?.count == extent.keys;
        Ok(is_complete
            .then(|| Condition::new(range, Relation::Less, Target::Modified(extent.revision + 1))))
    });
    let conditions: Result<Vec<_>, ReadError> = futures::future::try_join_all(checks).await;
    Ok(conditions?.into_iter().collect())
}

fn is_stuck(set: &SetStatus) -> bool {
    set.problem.is_some() && !set.files.is_empty()
}

/// Shorter installations are not published, since each would be a write. The takeover waits for them.
const MAX_BUSY_TIME: Duration = Duration::from_secs(1);
