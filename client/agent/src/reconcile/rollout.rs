//! Installs a new certificate on one node first.
//!
//! A node with a probe notices when its service does not use a new certificate. The other nodes wait for its success. No
//! node coordinates this: each computes the same order from the reports of all agents. After [`TURN`] without a success,
//! the next one tries too, so a fault of one node delays the others but does not stop them. A node
//! on which the service does not run cannot try, so it waits for the others.

use std::time::{Duration, SystemTime};

use holdfast_client::{FleetEntry, ReportState, default_instance, limits};
use tokio::time::Instant;

use super::Reconciler;
use crate::{certificate::CertificateSummary, install::DesiredSet, monitor::HookStatus};

/// A certificate that was offered to this node.
#[derive(Clone)]
pub(super) struct Offer {
    fingerprint: String,
    since: Instant,
}

impl Reconciler {
    /// Which node this one waits for before it installs a new certificate.
    pub(super) async fn awaited_node(&mut self, desired: &DesiredSet) -> Option<String> {
        let certificate = self.settings.certificate.as_ref();
        certificate.filter(|_| self.takes_turns)?.probe.as_ref()?;
        let next = desired.certificate.as_ref()?;
        let installed = self.record.installed.as_ref()?.certificate.as_ref()?;
        let is_urgent = installed.seconds_left(SystemTime::now()) < URGENT_SECONDS;
        // Without a success there is nothing to protect.
        if is_urgent || installed.fingerprint == next.fingerprint || self.is_hook_pending() {
            return None;
        }
        let offer = self.offer.take();
        let offer = offer.filter(|offer| offer.fingerprint == next.fingerprint);
        let offer = offer.unwrap_or_else(|| Offer {
            fingerprint: next.fingerprint.clone(),
            since: Instant::now(),
        });
        self.offer = Some(offer.clone());
        let prefix = self.settings.prefixes.first()?.clone();
        // If nobody can be asked, a node does not miss a renewal.
        let reports = self.mirrors.fleet(&prefix).await.ok()?;
        let set = self.settings.name.as_str();
        let others = reports.iter().filter(|entry| {
            let is_current = entry.heard < Duration::from_millis(limits::FLEET_STALE_MS);
            is_current && entry.report.subject.set_name() == Some(set)
        });
        let others: Vec<Other> = others.map(|entry| Other::of(entry, next)).collect();
        let own = default_instance(self.place.node_name());
        awaited(&others, (self.is_standby(), &own), offer.since.elapsed())
    }
}

/// An agent that installs the same certificate.
#[derive(Clone, Debug)]
struct Other {
    instance: String,
    /// Whether its service uses the new certificate.
    has_succeeded: bool,
    is_standby: bool,
}

impl Other {
    fn of(entry: &FleetEntry, next: &CertificateSummary) -> Self {
        let items = &entry.report.items;
        let is_installed = items.iter().any(|item| {
            item.name == "certificate" && hex::encode(&item.digest) == next.fingerprint
        });
        let is_served = items
            .iter()
            .any(|item| item.name == "hook" && item.result == HookStatus::SUCCEEDED);
        Self {
            instance: entry.instance.clone(),
            is_standby: items
                .iter()
                .any(|item| item.name == "hook" && item.result == HookStatus::STANDBY),
            has_succeeded: is_installed && is_served && entry.report.state == ReportState::Applied,
        }
    }
}

/// The node to wait for, `waited` after the certificate was offered. `own` says whether this one is a standby, and names it.
fn awaited(others: &[Other], own: (bool, &str), waited: Duration) -> Option<String> {
    if others.iter().any(|other| other.has_succeeded) {
        return None;
    }
    let active = others.iter().filter(|other| !other.is_standby);
    let mut before: Vec<&str> = active.map(|other| other.instance.as_str()).collect();
    before.retain(|instance| (false, *instance) < own && *instance != own.1);
    before.sort_unstable();
    before.dedup();
    let turn = waited.as_secs() / TURN.as_secs();
    let awaited = before.get(usize::try_from(turn).unwrap_or(usize::MAX))?;
    Some((*awaited).to_owned())
}

/// How long each node has before the next one tries.
const TURN: Duration = Duration::from_secs(5 * 60);
/// An installed certificate that expires this soon is replaced at once.
const URGENT_SECONDS: i64 = 24 * 60 * 60;

#[cfg(test)]
mod tests {
    use super::*;

    fn others(names: &[(&str, bool)]) -> Vec<Other> {
        let other = |(name, has_succeeded): &(&str, bool)| Other {
            instance: (*name).to_owned(),
            has_succeeded: *has_succeeded,
            is_standby: name.starts_with("a-standby"),
        };
        names.iter().map(other).collect()
    }

    #[test]
    fn nodes_take_turns_until_one_succeeds() {
        let all = [("n1", false), ("n2", false), ("n3", false)];
        let minutes = |minutes: u64| Duration::from_secs(60 * minutes);
        let ask = |own, waited| awaited(&others(&all), (false, own), waited);
        assert_eq!(ask("n1", minutes(0)), None);
        assert_eq!(ask("n3", minutes(0)).as_deref(), Some("n1"));
        assert_eq!(ask("n2", minutes(6)), None);
        assert_eq!(ask("n3", minutes(6)).as_deref(), Some("n2"));
        assert_eq!(ask("n3", minutes(11)), None);
        let one = others(&[("n1", true), ("n2", false)]);
        assert_eq!(awaited(&one, (false, "n2"), minutes(0)), None);
        let pair = others(&[("a-standby", false), ("n2", false)]);
        assert_eq!(awaited(&pair, (false, "n2"), minutes(0)), None);
        assert_eq!(
            awaited(&pair, (true, "a-standby"), minutes(0)).as_deref(),
            Some("n2")
        );
    }
}
