//! The ports that serve the addresses of a service with units.

use std::collections::BTreeSet;

use holdfast_app::{
    is_socket,
    listening::{Listener, listeners, listeners_outside},
};
use holdfast_model::service::Port;
use holdfast_plan::service::Observation;

use super::Properties;
use crate::settings::ServiceSettings;

/// Finds the ports of its units that no other program shares.
/// `None` without an address, or if this machine cannot tell.
pub(super) async fn observe(service: &ServiceSettings) -> Option<Observation> {
    if service.addresses.is_empty() {
        return None;
    }
    let mut all = Vec::new();
    for unit in service.units() {
        let state = Properties::state_of(unit).await.ok()?;
        all.extend(listeners(state.get("ControlGroup")).ok()?);
        if is_socket(unit) {
            // It is shown as "0.0.0.0:80 (Stream)".
            let is_own = |it: &Listener| state.get("Listen").contains(&format!("{} (", it.address));
            all.extend(listeners(SYSTEMD).ok()?.into_iter().filter(is_own));
        }
    }
    let listens = !all.is_empty();
    let ports = serving(service, all);
    if listens && ports.is_empty() {
        return Some(Observation::ListensElsewhere);
    }
    let of_udp = ports.iter().filter(|it| matches!(it, Port::Udp(_)));
    let shared = taken(service, &of_udp.copied().collect())
        .await
        .unwrap_or_default();
    let own = ports.difference(&shared).copied().take(MAX_PORTS);
    Some(Observation::Healthy(Some(own.collect())))
}

/// Those of `ports` that another program has, on the wildcard or on an address of the service.
pub(super) async fn taken(
    service: &ServiceSettings,
    ports: &BTreeSet<Port>,
) -> Option<BTreeSet<Port>> {
    let outside =
        |groups: &[String]| Some(&serving(service, listeners_outside(groups).ok()?) & ports);
    // The question for the groups starts programs, and most often nobody has such a port.
    if ports.is_empty() || outside(&[])?.is_empty() {
        return None;
    }
    let mut own = Vec::new();
    for unit in service.units() {
        let state = Properties::state_of(unit).await.ok()?;
        own.push(state.get("ControlGroup").to_owned());
        own.extend(is_socket(unit).then(|| SYSTEMD.to_owned()));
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

/// The control group to which the sockets of socket units belong.
const SYSTEMD: &str = "init.scope";
/// Bounds the record of the service.
const MAX_PORTS: usize = 32;
