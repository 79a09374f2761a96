//! When the next version of an encryption certificate replaces the one in use.
//!
//! Services decrypt also while no server answers, so everyone needs the next private key before anyone encrypts for it.
//! Services report to the fleet up to which revision they have the keys below a certificate.

use std::time::SystemTime;

use holdfast_core::State;
use holdfast_model::certificate::{CertificateName, CertificatePart as Part};

use super::{renewal, stored};

/// Whether the next version has to wait for services.
pub(crate) fn is_awaited(state: &State, name: &CertificateName, now: SystemTime) -> bool {
    let has_time = stored::chain(state, name).is_some_and(|chain| {
        chain.check(now).is_ok() && now < renewal::latest_activation(chain.info())
    });
    has_time && !revisions(state, name).is_empty()
}

/// Whether every service has the next version, or the one in use expires soon.
pub(crate) fn is_due(state: &State, name: &CertificateName, now: SystemTime) -> bool {
    let Some(next) = state.get(name.next(Part::Key).as_bytes()) else {
        return false;
    };
    let written = next.meta.revision.get();
    let has_next = |revision| revision >= written;
    !is_awaited(state, name, now) || revisions(state, name).into_iter().all(has_next)
}

/// Up to where each service has the keys of a certificate. Includes services that are not running: what is encrypted
/// in the meantime must not be lost to them if they start while no server answers.
fn revisions(state: &State, name: &CertificateName) -> Vec<u64> {
    let prefix = name.prefix();
    let reports = state.fleet().reports(prefix.as_bytes());
    let of_services =
        reports.filter(|(key, _)| key.set.is_empty() && *key.prefix == *prefix.as_bytes());
    of_services
        .map(|(_, stored)| stored.report.revision())
        .collect()
}
