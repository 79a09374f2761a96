//! Certificates that expire soon, so that none does unnoticed.

use std::time::{Duration, SystemTime};

use holdfast_core::State;
use holdfast_model::{
    certificate::{
        CertificateName, CertificatePart, CertificatePurpose, CertificateSource, service_ca,
    },
    finding::Severity,
};
use holdfast_pki::CertificateChain;
use holdfast_proto::v1;
use rustls_pki_types::CertificateDer;

use crate::{
    context::{
        NodeContext,
        findings::{Finding, Visibility},
    },
    features::certificates::{
        activation,
        renewal::{self, Renewal},
        stored,
    },
};

/// A certificate that expires soon.
struct Expiring {
    /// Milliseconds since 1970.
    at: u64,
    /// Whose it is.
    what: String,
    /// How it is renewed.
    command: String,
    /// How long before its expiry this is reported.
    notice: Duration,
    visibility: Visibility,
}

/// Certificates to renew, and renewals that failed.
pub(super) fn findings(context: &NodeContext, state: &State) -> Vec<Finding> {
    let now = context.now();
    let expiring = expiring(state, &context.trust.own(), now);
    let expiring = expiring.iter().map(|one| one.finding(since_1970(now)));
    expiring
        .chain(not_renewed(state))
        .chain(next_ca(state))
        .collect()
}

impl Expiring {
    fn finding(&self, now_ms: u64) -> Finding {
        let left = self.at.checked_sub(now_ms);
        let severity = match left.unwrap_or(0) {
            left if left < millis(DAY) => Severity::Critical,
            left if left < millis(NOTICE) => Severity::Warning,
            _ => Severity::Notice,
        };
        let when = left.map_or("has expired".to_owned(), |left| {
            format!("expires in {}", days(left))
        });
        let description = format!("the certificate of {} {when}", self.what);
        Finding::new(
            "certificate-expiring",
            severity,
            &self.what,
            description,
            &self.command,
        )
        .visible_to(self.visibility.clone())
    }
}

fn not_renewed(state: &State) -> impl Iterator<Item = Finding> {
    stored::names(state).into_iter().filter_map(|name| {
        let (why, command) = match stored::text(state, &name.key(CertificatePart::Problem)) {
            _ if stored::is_revoked(state, &name) => (
                "the version in use is revoked".to_owned(),
                format!("kvctl certificate issue {name} --dns HOST"),
            ),
            why => (why?, format!("kvctl certificate renew {name}")),
        };
        let finding = Finding::new(
            "certificate-not-renewed",
            Severity::Warning,
            name.as_str(),
            format!("the certificate {name} could not be renewed: {why}"),
            command,
        );
        Some(finding.visible_to(Visibility::Prefix(name.prefix().into())))
    })
}

/// What to renew as text, the most urgent first. Nodes renew their own certificates.
pub(super) fn notices(context: &NodeContext, state: &State) -> Vec<String> {
    let now = context.now();
    let expiring = expiring(state, &context.trust.own(), now);
    let more = expiring.len().saturating_sub(MAX_NOTICES);
    let urgent = expiring.iter().take(MAX_NOTICES);
    let mut notices: Vec<String> = urgent
        .map(|one| one.finding(since_1970(now)))
        .map(|one| format!("{}; renew it with `{}`", one.description, one.solution))
        .chain(not_renewed(state).map(|one| one.description))
        .collect();
    if more > 0 {
        notices.push(format!(
            "{more} more certificates expire soon; see `kvctl identity list`, `kvctl certificate list` and `kvctl \
             ca show`"
        ));
    }
    notices
}

/// How many certificates expire within each of these numbers of days, or expired lately.
#[cfg(feature = "programs")]
pub(crate) fn counts(context: &NodeContext, days: [u32; 3]) -> [usize; 3] {
    let now = context.now();
    let expiring = context.read(|state| expiring(state, &context.trust.own(), now));
    days.map(|days| {
        let end = since_1970(now + DAY * days);
        expiring.iter().filter(|one| one.at < end).count()
    })
}

/// What somebody has to renew, the most urgent first. `ca` is the certificate of the cluster CA.
fn expiring(state: &State, ca: &CertificateDer<'static>, now: SystemTime) -> Vec<Expiring> {
    let now_ms = since_1970(now);
    let mut expiring = identities(state, now_ms);
    expiring.extend(cluster_ca(ca));
    let services = stored::names(state).into_iter();
    expiring.extend(services.filter_map(|name| service(state, &name, now)));
    expiring.retain(|one| one.at < now_ms + millis(one.notice) && one.at + millis(FORGET) > now_ms);
    expiring.sort_by(|a, b| (a.at, &a.what).cmp(&(b.at, &b.what)));
    expiring
}

fn cluster_ca(certificate: &CertificateDer<'static>) -> Option<Expiring> {
    let chain = CertificateChain::new(vec![certificate.clone()], None).ok()?;
    Some(Expiring {
        at: since_1970(chain.info().not_after),
        what: "the cluster CA".to_owned(),
        command: "kvctl ca replace".to_owned(),
        notice: CA_NOTICE,
        visibility: Visibility::All,
    })
}

/// Certificates of operators and services that connect to the cluster. A temporary one is meant to end, and one that
/// renews itself counts only when that is overdue.
fn identities(state: &State, now_ms: u64) -> Vec<Expiring> {
    let identities = state.access().identities();
    let valid = identities.filter(|(_, known)| known.newest_revoked().is_none());
    let valid = valid.filter_map(|(identity, known)| {
        let notice = match known
            .certificates
            .last()
            .map(|one| (one.renewal(), one.validity_ms))
        {
            Some((v1::Renewal::Temporary, _)) => return None,
            Some((v1::Renewal::Allowed, validity_ms)) => {
                NOTICE.min(Duration::from_millis(validity_ms / 6))
            }
            _ => NOTICE,
        };
        let at = known.expires?.as_millis();
        (at < now_ms + millis(notice)).then(|| Expiring {
            at,
            what: identity.to_string(),
            command: format!(
                "kvctl identity issue {}",
                identity.trim_start_matches("client/")
            ),
            notice,
            visibility: Visibility::Administrators,
        })
    });
    valid.collect()
}

/// A certificate that the cluster stores for services. Those that it renews itself count only when that has failed.
fn service(state: &State, name: &CertificateName, now: SystemTime) -> Option<Expiring> {
    let notice = if *name == service_ca() {
        CA_NOTICE
    } else {
        NOTICE
    };
    // Every status request comes here for every certificate, and a chain costs several signature checks.
    let pem = stored::text(state, &name.key(CertificatePart::Certificate))?;
    if !CertificateChain::any_expires_before(pem.as_bytes(), now + notice) {
        return None;
    }
    let settings = stored::settings(state, name)?;
    let chain = stored::chain(state, name)?;
    // It replaces this one in time.
    if stored::revision(state, &name.next(CertificatePart::Key)) != 0 {
        return None;
    }
    let first = chain.infos().min_by_key(|info| info.not_after)?;
    let is_issuer = first.not_after < chain.info().not_after;
    let renewal = renewal::of(state, name)?;
    if !is_issuer && matches!(renewal, Renewal::Planned { overdue, .. } if now <= overdue) {
        return None;
    }
    let has_key = stored::revision(state, &name.key(CertificatePart::Key)) != 0;
    let import_ca = |name| format!("kvctl certificate import {name} --purpose ca --file FILE");
    Some(Expiring {
        at: since_1970(first.not_after),
        what: match is_issuer {
            true => format!("{} in the chain of {name}", first.subject),
            false => name.to_string(),
        },
        command: match (renewal, settings.source, settings.purpose) {
            (Renewal::AfterCa, ..) => import_ca(&service_ca()),
            (Renewal::Manual, _, CertificatePurpose::Ca) if !has_key => {
                format!("kvctl certificate import {name} --trust --file FILE")
            }
            (Renewal::Manual, _, CertificatePurpose::Ca) => import_ca(name),
            (Renewal::Manual, CertificateSource::Import, _) => {
                format!("kvctl certificate import {name} --file FILE")
            }
            _ => format!("kvctl certificate renew {name}"),
        },
        notice,
        visibility: Visibility::Prefix(name.prefix().into()),
    })
}

/// Clients that no agent supplies must get the next CA by hand.
fn next_ca(state: &State) -> Option<Finding> {
    let (name, at) = (
        service_ca(),
        jiff::Timestamp::try_from(activation::of_ca(state)?).ok()?,
    );
    let description = format!(
        "a new service CA signs from {} on; clients that do not follow the cluster have to trust it by then",
        at.strftime("%F")
    );
    let solution = format!("kvctl certificate export {name}");
    let finding = Finding::new(
        "service-ca-changing",
        Severity::Notice,
        name.as_str(),
        description,
        solution,
    );
    Some(finding.visible_to(Visibility::Prefix(name.prefix().into())))
}

fn since_1970(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as u64)
}

pub(super) fn days(ms: u64) -> String {
    match ms / millis(DAY) {
        0 => "less than a day".to_owned(),
        1 => "1 day".to_owned(),
        days => format!("{days} days"),
    }
}

const fn millis(time: Duration) -> u64 {
    time.as_millis() as u64
}

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const NOTICE: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// The CA signs certificates that are valid for a year, and every client needs a new one after its replacement.
const CA_NOTICE: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// Who does without a certificate for this time does not need it any more.
const FORGET: Duration = NOTICE;
const MAX_NOTICES: usize = 5;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::CertificateAuthority;

    #[test]
    fn replacement_of_the_cluster_ca_is_due_a_year_before_it_expires() {
        let created = SystemTime::UNIX_EPOCH + 10_000 * DAY;
        let ca = CertificateAuthority::create("c", created).unwrap();
        let after = |days| expiring(&State::default(), ca.certificate(), created + days * DAY);
        assert!(after(9 * 365 - 1).is_empty());
        let due = after(9 * 365 + 1);
        assert_eq!(due.len(), 1);
        assert_eq!(due[0].command, "kvctl ca replace");
    }

    #[test]
    fn days_are_rounded_down() {
        let shown = |hours: u64| days(hours * 60 * 60 * 1_000);
        assert_eq!(shown(5), "less than a day");
        assert_eq!(shown(30), "1 day");
        assert_eq!(shown(24 * 7 + 1), "7 days");
    }
}
