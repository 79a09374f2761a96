//! Certificates that expire soon, so that none does unnoticed.

use std::time::{Duration, SystemTime};

use holdfast_core::State;
use holdfast_model::finding::Severity;
use holdfast_pki::CertificateChain;
use holdfast_proto::v1;
use rustls_pki_types::CertificateDer;

use crate::context::{
    NodeContext,
    findings::{Finding, Visibility},
};

/// A certificate that expires soon.
pub struct Expiring {
    /// Milliseconds since 1970.
    pub at: u64,
    /// Names the certificate in messages.
    pub what: String,
    /// How it is renewed.
    pub command: String,
    /// How long before its expiry this is reported.
    pub notice: Duration,
    pub visibility: Visibility,
}

/// Certificates to renew.
pub(super) fn findings(context: &NodeContext, state: &State) -> Vec<Finding> {
    let now = context.now();
    let expiring = all(context, state, now);
    expiring
        .iter()
        .map(|one| one.finding(since_1970(now)))
        .collect()
}

impl Expiring {
    fn finding(&self, now_ms: u64) -> Finding {
        let (severity, when) = urgency(self.at, now_ms);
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

/// How urgent an expiry is, and when it happens in words.
pub(super) fn urgency(at_ms: u64, now_ms: u64) -> (Severity, String) {
    let left = at_ms.checked_sub(now_ms);
    let severity = match left.unwrap_or(0) {
        left if left < millis(DAY) => Severity::Critical,
        left if left < millis(NOTICE) => Severity::Warning,
        _ => Severity::Notice,
    };
    let when = left.map_or("has expired".to_owned(), |left| {
        format!("expires in {}", days(left))
    });
    (severity, when)
}

/// What to renew as text, the most urgent first. Nodes renew their own certificates.
pub(super) fn notices(context: &NodeContext, state: &State) -> Vec<String> {
    let now = context.now();
    let expiring = all(context, state, now);
    let more = expiring.len().saturating_sub(MAX_NOTICES);
    let urgent = expiring.iter().take(MAX_NOTICES);
    let mut notices: Vec<String> = urgent
        .map(|one| one.finding(since_1970(now)))
        .map(|one| format!("{}; renew it with `{}`", one.description, one.solution))
        .chain(
            context
                .features
                .iter()
                .flat_map(|feature| feature.notices(state)),
        )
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
pub fn counts(context: &NodeContext, days: [u32; 3]) -> [usize; 3] {
    let now = context.now();
    let expiring = context.read(|state| all(context, state, now));
    days.map(|days| {
        let end = since_1970(now + DAY * days);
        expiring.iter().filter(|one| one.at < end).count()
    })
}

/// What somebody has to renew, the most urgent first.
fn all(context: &NodeContext, state: &State, now: SystemTime) -> Vec<Expiring> {
    let mut expiring = identities(state, since_1970(now));
    expiring.extend(cluster_ca(&context.trust.own()));
    expiring.extend(
        context
            .features
            .iter()
            .flat_map(|feature| feature.expiring(state, now)),
    );
    due(expiring, now)
}

fn due(mut expiring: Vec<Expiring>, now: SystemTime) -> Vec<Expiring> {
    let now_ms = since_1970(now);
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

pub fn since_1970(time: SystemTime) -> u64 {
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
pub const NOTICE: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// The CA signs certificates that are valid for a year, and every client needs a new one after its replacement.
pub const CA_NOTICE: Duration = Duration::from_secs(365 * 24 * 60 * 60);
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
        let after = |days| {
            due(
                Vec::from_iter(cluster_ca(ca.certificate())),
                created + days * DAY,
            )
        };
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
