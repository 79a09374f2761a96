//! What this machine and the cluster say about a takeover.

use std::path::Path;

use holdfast_client::{Client, Condition, KeyRange, RangeOptions, ReadError, Relation, Target};
use holdfast_os::guarded_fs;
use rustix::thread::{CapabilitySet, capabilities};

use super::{launcher::Launcher, unit::Unit};
use crate::{settings::ServiceSettings, values::Extent};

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
            .filter(|name| holdfast_os::find_program(name).is_none())
    {
        problems.push(format!(
            "there is no program {program}; install it, or correct exec"
        ));
    }
    let program = service.exec.iter().flatten().next();
    if let Some(file) = program.and_then(holdfast_os::find_program)
        && let Err(refusal) = guarded_fs::check_trusted(&file)
    {
        problems.push(refusal.to_string());
    }
    match launcher.unit() {
        Some(guard) => {
            for unit in service.units() {
                problems.extend(Unit(unit.to_owned()).problem(&guard).await);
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

/// The conditions under which the keys that were seen have every change up to `revision`; `None` if they have not.
pub(super) async fn currency(
    client: &Client,
    mut extents: Vec<Extent>,
    revision: u64,
) -> Result<Option<Vec<Condition>>, ReadError> {
    extents.retain(|extent| extent.revision < revision);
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
