//! When the next version of an encryption certificate or of the service CA replaces the one in use.
//!
//! Services decrypt also while no server answers, so everyone needs the next private key before anyone encrypts for it.
//! Services report to the fleet up to which revision they have the keys below a certificate, and agents
//! which version they have installed.
//!
//! Clients of the service CA do not report, so they get time instead.

use std::time::{Duration, SystemTime};

use holdfast_core::{ReportKey, State};
use holdfast_model::{
    certificate::{
        CertificateName, CertificatePart as Part, CertificatePurpose as Purpose, DECRYPTS_ITEM,
        ENCRYPTS_ITEM, service_ca,
    },
    rollout::NOT_RUN,
};
use holdfast_proto::v1::FleetItem;

use super::{renewal, stored};

/// Whether the next version has to wait for services.
pub(crate) fn is_awaited(state: &State, name: &CertificateName, now: SystemTime) -> bool {
    let has_time = stored::chain(state, name).is_some_and(|chain| {
        chain.check(now).is_ok() && now < renewal::latest_activation(chain.info())
    });
    has_time && holders(state, name.prefix()).next().is_some() && !stored::is_revoked(state, name)
}

/// Whether every service has the next version, or the one in use expires soon.
pub(crate) fn is_due(state: &State, name: &CertificateName, now: SystemTime) -> bool {
    let Some(next) = stored::chain_in(state, &name.next(Part::Certificate)) else {
        return false;
    };
    if *name == service_ca() {
        return of_ca(state).is_some_and(|at| now >= at.max(next.info().not_before));
    }
    let written = stored::revision(state, &name.next(Part::Key));
    !is_awaited(state, name, now)
        || do_all_have(state, name.prefix(), written, &next.info().fingerprint)
}

/// Whether all who decrypt with the keys below `prefix` have the version that was written at this revision. Agents that install
/// files name it by its fingerprint.
pub(crate) fn do_all_have(state: &State, prefix: String, written: u64, fingerprint: &str) -> bool {
    holders(state, prefix).all(|holder| match holder {
        Holder::Service(revision) => revision >= written,
        Holder::Agent(newest) => hex::encode(newest) == fingerprint,
    })
}

/// A service or agent, running or not, that may encrypt with another version than the one in use. A revoked one still has
/// its cache.
pub(super) fn outdated_encryptor(state: &State, name: &CertificateName) -> Option<ReportKey> {
    let in_use = stored::chain(state, name)?;
    let is_in_use = |item: &FleetItem| hex::encode(&item.digest) == in_use.info().fingerprint;
    let is_encryption =
        stored::settings(state, name).is_some_and(|it| it.purpose == Purpose::Encryption);
    let is_outdated = |key: &ReportKey, items: &[FleetItem]| {
        let item = |name: &str| items.iter().find(|item| item.name == name);
        if is_encryption && key.set.starts_with(AGENT_SET) {
            // An agent that reports no version may have stopped just after its first installation.
            let is_installed = item(INSTALLED_ITEM).is_some_and(is_in_use);
            let awaits_hook = item(HOOK_ITEM).is_some_and(|it| it.failed || it.result == NOT_RUN);
            !is_installed || awaits_hook
        } else {
            item(ENCRYPTS_ITEM).is_some_and(|it| !is_in_use(it))
        }
    };
    let prefix = name.prefix();
    let mut reports = state.fleet().reports(prefix.as_bytes());
    reports
        .find(|(key, stored)| is_outdated(key, stored.report.items()))
        .map(|(key, _)| key.clone())
}

/// When the next service CA begins to sign: after half a year, or a third of the time that the present one has left.
pub(crate) fn of_ca(state: &State) -> Option<SystemTime> {
    let announced = stored::written_at(state, &service_ca().next(Part::Key))?;
    let end = stored::chain(state, &service_ca()).map_or(announced, |ca| ca.info().not_after);
    Some(announced + CA_OVERLAP.min(end.duration_since(announced).unwrap_or_default() / 3))
}

/// What someone who decrypts has.
enum Holder<'a> {
    /// The keys up to this revision.
    Service(u64),
    /// The versions up to the one with this fingerprint.
    Agent(&'a [u8]),
}

/// Includes those that are not running: what is encrypted in the meantime must not be lost to them if they start while
/// no server answers. Revoked ones never get the next version, and their thief may know the present one.
fn holders(state: &State, prefix: String) -> impl Iterator<Item = Holder<'_>> {
    let reports = state.fleet().reports(b"");
    reports.filter_map(
        move |(key, stored)| match key.prefix.strip_prefix(prefix.as_bytes())? {
            _ if is_revoked(state, &key.identity) => None,
            b"" if key.set.is_empty() => Some(Holder::Service(stored.report.revision())),
            _ => {
                let item = stored
                    .report
                    .items()
                    .iter()
                    .find(|item| item.name == DECRYPTS_ITEM)?;
                Some(Holder::Agent(&item.digest))
            }
        },
    )
}

fn is_revoked(state: &State, identity: &str) -> bool {
    let known = state.access().identity(identity);
    known
        .is_some_and(|it| it.newest_revoked().is_some() && !it.has_valid_certificate(state.clock()))
}

/// How the name of a set begins with which an agent installs a certificate.
const AGENT_SET: &str = "certificate:";
/// The item in its report whose digest is the fingerprint of the installed certificate.
const INSTALLED_ITEM: &str = "certificate";
/// The item that tells whether the service has loaded that certificate.
const HOOK_ITEM: &str = "hook";

const CA_OVERLAP: Duration = Duration::from_secs(180 * 24 * 60 * 60);
