//! The server's part of [services that fail over](holdfast_model::service): it enforces their rules, and reports findings.

use std::collections::BTreeSet;

use holdfast_core::State;
use holdfast_kernel::{
    admission::{
        Failure, records,
        review::{Review, broken},
    },
    context::findings::{Finding, Visibility, invalid_record},
    feature::Feature,
    health::Survey,
};
use holdfast_model::{
    cluster_version,
    finding::Severity,
    record::{Record, Violation, require},
    service::{self, FOLDER, Part, Service, ServiceName},
};
use holdfast_proto::{KeyRange, LeaseId, Timestamp};

/// Services that fail over.
pub(crate) struct Services;

impl Feature for Services {
    fn review(&self, review: &mut Review<'_>) -> Result<(), Failure> {
        self::review(review)
    }

    fn keeps_lease(&self, state: &State, lease: LeaseId) -> bool {
        is_in_maintenance(state, lease)
    }

    fn findings(&self, survey: &Survey<'_>) -> Vec<Finding> {
        findings(survey.state, survey.now)
    }
}

fn review(review: &mut Review<'_>) -> Result<(), Failure> {
    let mut names = BTreeSet::new();
    for key in review.records(Record::Service) {
        let part = Part::of(key);
        if let Some(entry) = review.after.get(key.as_bytes()) {
            let needs_lease = part
                .as_ref()
                .map(|(_, part)| matches!(part, Part::Holder | Part::Agent(_)));
            require(needs_lease == Some(entry.meta.lease.is_some()), || {
                "only agents and `kvctl service` write the keys of services".to_owned()
            })
            .map_err(broken(key))?;
        }
        names.extend(part.map(|(name, _)| name));
    }
    for name in names {
        let key = name.state_key();
        review.rely_on(KeyRange::single(&key));
        review.rely_on(KeyRange::single(&name.holder_key()));
        let after = read(review.after, &name).map_err(broken(&key))?;
        let is_supported = review.before.cluster_version() >= cluster_version::MAINTENANCE;
        require(is_supported || after.state.maintenance.is_none(), || {
            format!(
                "maintenance needs cluster version {}; update every node first",
                cluster_version::MAINTENANCE
            )
        })
        .map_err(broken(&key))?;
        // What an earlier release has stored there can be deleted.
        if let Ok(before) = read(review.before, &name) {
            service::check(&before, &after).map_err(broken(&key))?;
        }
    }
    Ok(())
}

/// Whether a lease holds a service in maintenance. It then does not expire.
fn is_in_maintenance(state: &State, lease: LeaseId) -> bool {
    held_by(state, lease).any(|service| service.state.maintenance.is_some())
}

/// Whether a lease holds a service that runs while the cluster is down. A recovery then keeps the lease.
pub(crate) fn outlasts_cluster(state: &State, lease: LeaseId) -> bool {
    held_by(state, lease).any(|service| {
        let agent = service.active_readiness();
        service.state.maintenance.is_some()
            || agent.is_some_and(|agent| agent.continues_without_quorum)
    })
}

fn held_by(state: &State, lease: LeaseId) -> impl Iterator<Item = Service> {
    let keys = state
        .lease(lease)
        .into_iter()
        .flat_map(|lease| lease.keys.iter());
    keys.filter_map(Part::of)
        .filter(|(_, part)| *part == Part::Holder)
        .filter_map(|(name, _)| read(state, &name).ok())
}

/// Services that do not run, could not fail over, or have moved.
fn findings(state: &State, now: Timestamp) -> Vec<Finding> {
    let all = KeyRange::prefix(FOLDER);
    let parts = state.range(&all).filter_map(|(key, _)| Part::of(key));
    let names: BTreeSet<ServiceName> = parts.map(|(name, _)| name).collect();
    let of = |name: &ServiceName| match read(state, name) {
        Ok(mut service) => {
            service.changed_at = state.corrected_time(service.changed_at);
            if let Some(holder) = &mut service.holder {
                holder.since = state.corrected_time(holder.since);
            }
            findings_of(&service, now)
        }
        Err(why) => vec![invalid_record(&name.state_key(), &why)],
    };
    names.iter().flat_map(of).collect()
}

fn findings_of(service: &Service, now: Timestamp) -> Vec<Finding> {
    let (name, state) = (&service.name, &service.state);
    let mut findings = Vec::new();
    let mut add = |id, severity, description: String, command: &str| {
        let solution = format!("kvctl service {command} {name}");
        let finding = Finding::new(
            id,
            severity,
            name.as_str(),
            format!("the service {name} {description}"),
            solution,
        );
        findings.push(finding.visible_to(Visibility::Prefix(name.prefix().into())));
    };
    let obstacles = service
        .nodes
        .keys()
        .filter(|node| Some(node.as_str()) != service.active());
    let obstacles =
        obstacles.filter_map(|node| Some(format!("; {node}: {}", service.obstacle(node)?)));
    let obstacles: String = obstacles.collect();
    let is_stranded = service.successors().is_empty();
    // Moves and restarts take a moment, and starts as long as the agent allows.
    let age_ms = now.millis_since(service.changed_at);
    if let Some(maintenance) = &state.maintenance {
        let description = format!(
            "is in maintenance on {}, so nothing restarts or moves it, even if that node is lost",
            maintenance.node
        );
        add(
            "service-maintenance",
            Severity::Warning,
            description,
            "resume",
        );
    } else if state.is_stopped {
        add(
            "service-stopped",
            Severity::Warning,
            "was stopped by an operator".to_owned(),
            "start",
        );
    } else if state.is_paused {
        let description = "is paused, so nothing restarts or moves it".to_owned();
        add("service-paused", Severity::Warning, description, "resume");
    }
    let remedy = if state.is_paused { "resume" } else { "status" };
    match (service.active(), &state.problem) {
        _ if state.is_stopped => {}
        (None, _) if service.is_occupied() => {}
        (None, _) if is_stranded || state.is_paused || (state.serial > 0 && age_ms > SETTLE_MS) => {
            add(
                "service-down",
                Severity::Critical,
                format!("runs on no node{obstacles}"),
                remedy,
            );
        }
        (Some(node), Some(why)) if age_ms > SETTLE_MS || state.failed.contains_key(node) => {
            add(
                "service-down",
                Severity::Critical,
                format!("fails on {node}: {why}"),
                remedy,
            );
        }
        (Some(node), _) if is_stranded && !state.is_paused => {
            let description =
                format!("runs on {node}, and no other node could take over{obstacles}");
            add(
                "service-unprotected",
                Severity::Warning,
                description,
                "status",
            );
        }
        _ => {}
    }
    let failures = state
        .failed
        .iter()
        .map(|(node, why)| format!("on {node}: {why}"));
    let failures: Vec<String> = failures.collect();
    let hook = service
        .active()
        .and_then(|node| service.readiness(node)?.hook_failure.as_ref());
    if let Some(why) = hook {
        add(
            "service-failed",
            Severity::Warning,
            format!("runs, but its hook fails: {why}"),
            "status",
        );
    } else if !failures.is_empty() && !state.is_paused {
        let description = format!("has failed {}", failures.join("; "));
        add("service-failed", Severity::Warning, description, "resume");
    }
    if let (Some(holder), Some(previous)) = (&service.holder, &state.previous)
        && now.millis_since(holder.since) < MOVED_MS
    {
        let severity = if state.is_planned {
            Severity::Notice
        } else {
            Severity::Warning
        };
        let description = format!(
            "has moved from {previous} to {}: {}",
            holder.node, state.reason
        );
        add("service-moved", severity, description, "status");
    }
    findings
}

fn read(state: &State, name: &ServiceName) -> Result<Service, Violation> {
    let range = name.range();
    Service::read(name.clone(), records::stored(state, &range))
}

const SETTLE_MS: u64 = 10_000;
const MOVED_MS: u64 = 60 * 60 * 1_000;
