//! The ports that serve the addresses of a service with units.

use std::collections::BTreeSet;

use holdfast_app::{
    is_socket,
    listening::{Listener, listeners, listeners_outside},
};
use holdfast_model::service::Port;

use super::Properties;
use crate::settings::ServiceSettings;

/// Those of its own processes. `None` if this machine cannot tell.
pub(super) async fn served(service: &ServiceSettings) -> Option<BTreeSet<Port>> {
    if service.addresses.is_empty() {
        return Some(BTreeSet::new());
    }
    let mut all = Vec::new();
    for group in control_groups(service).await? {
        all.extend(listeners(&group).ok()?);
    }
    Some(serving(service, all).into_iter().take(MAX_PORTS).collect())
}

/// One of `ports` that another program has, on the wildcard or on an address of the service.
pub(super) async fn taken(service: &ServiceSettings, ports: &BTreeSet<Port>) -> Option<Port> {
    let outside = |groups: &[String]| {
        let others = serving(service, listeners_outside(groups).ok()?);
        others.intersection(ports).next().copied()
    };
    // The question for the groups starts programs, and most often nobody has such a port.
    ports.first().and_then(|_| outside(&[]))?;
    let mut own = control_groups(service).await?;
    // The sockets of such a unit belong to systemd itself.
    if service.units().into_iter().any(is_socket) {
        own.push("init.scope".to_owned());
    }
    outside(&own)
}

fn serving(service: &ServiceSettings, listeners: Vec<Listener>) -> BTreeSet<Port> {
    let serves = |it: &&Listener| {
        service
            .addresses
            .iter()
            .any(|address| it.serves(address.ip))
    };
    listeners
        .iter()
        .filter(serves)
        .map(Listener::port)
        .collect()
}

async fn control_groups(service: &ServiceSettings) -> Option<Vec<String>> {
    let mut groups = Vec::new();
    for unit in service.units() {
        let state = Properties::state_of(unit).await.ok()?;
        groups.push(state.get("ControlGroup").to_owned());
    }
    Some(groups)
}

/// Bounds the record of the service.
const MAX_PORTS: usize = 32;
