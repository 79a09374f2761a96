//! Translates the settings for the planner.

use std::{sync::Arc, time::Duration};

use holdfast_plan::{
    service,
    set::{self, Hook, Kind},
};
use holdfast_proto::Backoff;

use super::unit;
use crate::settings::{DurationSetting, HookSettings, ServiceSettings, SetSettings};

/// Sets and services that belong to one planner, by their positions in the settings.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) sets: Vec<usize>,
    pub(super) services: Vec<usize>,
}

/// Each service is with the sets that it needs, and with the services that need one of those. Other sets are together
/// if they have the same unit.
pub(super) fn groups(sets: &[Arc<SetSettings>], services: &[ServiceSettings]) -> Vec<Group> {
    let alone = |set| Group {
        sets: vec![set],
        services: Vec::new(),
    };
    let mut groups: Vec<Group> = (0..sets.len()).map(alone).collect();
    for (index, service) in services.iter().enumerate() {
        let mut joined = Group::default();
        let is_needed =
            |group: &mut Group| group.sets.iter().any(|set| needs(service, &sets[*set]));
        for group in groups.extract_if(.., is_needed) {
            joined.sets.extend(group.sets);
            joined.services.extend(group.services);
        }
        joined.services.push(index);
        groups.push(joined);
    }
    let unit = |group: &Group| {
        let set = group.sets.first().filter(|_| group.services.is_empty())?;
        unit::kind().and(sets[*set].unit())
    };
    let mut merged: Vec<Group> = Vec::new();
    for group in groups {
        let has_same_unit =
            |other: &&mut Group| unit(&group).is_some() && unit(other) == unit(&group);
        match merged.iter_mut().find(has_same_unit) {
            Some(other) => other.sets.extend(group.sets),
            None => merged.push(group),
        }
    }
    merged
}

/// `sets` and `services` are those of its group.
pub(super) fn of_set(
    set: &SetSettings,
    sets: &[Arc<SetSettings>],
    services: &[&ServiceSettings],
) -> set::Rules {
    let hook = set.hook.as_ref();
    let unit = set.unit();
    let is_meant = |service: &&ServiceSettings| match unit {
        Some(unit) => service.unit.as_deref() == Some(unit),
        None => sets.iter().any(|it| it.app.is_some()),
    };
    let service = services
        .iter()
        .position(|it| needs(it, set) && is_meant(it));
    // The certificate of an app reaches the service in the same way as its files.
    let is_app_restarted = sets
        .iter()
        .any(|it| it.app.as_ref().is_some_and(|app| app.restart));
    let defaults = HookSettings::nothing();
    let retries = hook.unwrap_or(&defaults);
    set::Rules {
        name: set.name.to_string(),
        kind: match (&set.app, &set.certificate) {
            (Some(app), _) => Kind::App {
                captures: app.capture,
            },
            (None, Some(certificate)) => Kind::Certificate {
                has_probe: certificate.probe.is_some(),
            },
            (None, None) => Kind::Rendered,
        },
        has_check: set.check.is_some(),
        hook: match hook {
            _ if is_app_restarted || retries.restarts() => Hook::Restart,
            None if !set.watched => Hook::None,
            _ => Hook::Reload,
        },
        service,
        unit: unit.filter(|_| service.is_none()).and(unit::kind()),
        health_interval: set.health.as_ref().map(|it| {
            it.interval
                .map_or(SET_HEALTH_INTERVAL, DurationSetting::get)
        }),
        start_timeout: set.start_timeout(),
        attempts: retries.attempts,
        backoff: Backoff::new(retries.backoff.get(), retries.longest_backoff.get()),
        settle: set.settle.get(),
        inspect: set.inspect.get(),
    }
}

/// `index` is its position in its group, which has `sets`.
pub(super) fn of_service(
    service: &ServiceSettings,
    index: usize,
    node: &str,
    sets: &[Arc<SetSettings>],
) -> service::Rules {
    let interval = service.health.as_ref().and_then(|health| health.interval);
    service::Rules {
        name: service.name.clone(),
        index,
        node: node.to_owned(),
        needs: (0..sets.len())
            .filter(|set| needs(service, &sets[*set]))
            .collect(),
        lease: service.lease.get(),
        restarts: service.restarts,
        move_back: service.move_back.map(DurationSetting::get),
        start_timeout: service.start_timeout.map(DurationSetting::get),
        // Many services listen before they have read all their settings.
        has_health_check: service
            .health
            .as_ref()
            .is_some_and(|it| it.listening.is_none()),
        health_interval: interval.map_or(SERVICE_HEALTH_INTERVAL, DurationSetting::get),
    }
}

fn needs(service: &ServiceSettings, set: &SetSettings) -> bool {
    service.needs.iter().any(|name| name == set.name.as_str())
}

const SET_HEALTH_INTERVAL: Duration = Duration::from_secs(10);
const SERVICE_HEALTH_INTERVAL: Duration = Duration::from_secs(2);
