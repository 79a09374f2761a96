//! The next step in the renewal of a certificate.

use std::time::SystemTime;

use holdfast_kernel::{context::clocks::system_time, derived::Work};
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificateSettings, service_ca,
};
use holdfast_pki::CertificateChain;
use holdfast_proto::{Key, time::RELEASED};

use super::{
    activation, approval,
    renewal::{self, Renewal},
    stored,
    wait::Wait,
};
use crate::features::lost_keys::superseded;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// Give the cluster's own CA dates that include the present.
    Redate,
    /// Issue the next certificate, or create the next signing request.
    Renew,
    /// Let an issuer answer the signing request, or use the answer that was kept.
    Sign,
    /// Use the next version.
    Activate,
}

/// A step that the leader has to take.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Due {
    pub(super) step: Step,
    pub(super) name: CertificateName,
    /// The time that has made it due.
    pub(super) since: SystemTime,
    /// The newest revision of the keys that decide about the renewal.
    pub(super) revision: u64,
}

/// `in_use` is `None` if there is no certificate yet.
pub(super) fn state_next(
    name: &CertificateName,
    settings: &CertificateSettings,
    in_use: Option<(&CertificateChain, Renewal)>,
    work: &mut Work<'_>,
) {
    let Some((step, since)) = next(name, settings, in_use, work) else {
        return;
    };
    let deciding = [
        name.key(Part::Certificate),
        name.key(Part::Settings),
        service_ca().key(Part::Certificate),
    ];
    let revisions = deciding.map(|key| stored::revision(work.state, &key));
    if work.has_come(since) {
        work.state(Due {
            step,
            name: name.clone(),
            since,
            revision: revisions.into_iter().max().unwrap_or(0),
        });
    }
}

/// The step, and from when it is due.
fn next(
    name: &CertificateName,
    settings: &CertificateSettings,
    in_use: Option<(&CertificateChain, Renewal)>,
    work: &mut Work<'_>,
) -> Option<(Step, SystemTime)> {
    let state = work.state;
    let has = |key: Key| stored::revision(state, &key) != 0;
    if let Some((ca, _)) = in_use.filter(|_| *name == service_ca()) {
        for time in [ca.info().not_before, ca.info().not_after, clock_is_set()] {
            work.turns_at(time);
        }
        if renewal::is_misdated(ca, work.system_time()) {
            return Some((Step::Redate, AT_ONCE));
        }
    }
    if has(name.next(Part::Key)) {
        return Some((Step::Activate, activation::due_from(name, work)?));
    }
    if approval::has_void_request(state, name) {
        // Without a certificate, no renewal would ever be due.
        if in_use.is_none() {
            return Some((Step::Renew, AT_ONCE));
        }
    } else if settings.issuer.is_some() && has(name.key(Part::Request)) {
        let since = Wait::of(state, name).map_or(AT_ONCE, |wait| system_time(wait.end.as_millis()));
        return Some((Step::Sign, since));
    }
    let (_, Renewal::Planned { due, .. }) = in_use? else {
        return None;
    };
    if superseded::of_certificate(state, name).is_some() {
        Some((Step::Renew, AT_ONCE))
    } else {
        Some((Step::Renew, due.max(clock_is_set())))
    }
}

/// A clock that shows an earlier time was never set.
fn clock_is_set() -> SystemTime {
    SystemTime::UNIX_EPOCH + RELEASED
}

pub(super) const AT_ONCE: SystemTime = SystemTime::UNIX_EPOCH;
