//! Certificates of services that expire soon, were not renewed, or get another CA.

use std::net::IpAddr;

use holdfast_core::State;
use holdfast_kernel::{
    context::findings::{Finding, Visibility, quoted},
    derived::Work,
    health::expiry::{CA_NOTICE, Expiring, NOT_RENEWED, NOTICE, since_1970},
};
use holdfast_model::{
    certificate::{
        CertificateName, CertificatePart, CertificatePurpose, CertificateSettings,
        CertificateSource, service_ca,
    },
    finding::Severity,
};
use holdfast_pki::CertificateChain;

use super::{
    activation, approval,
    renewal::Renewal,
    stored,
    wait::{Cause, Wait},
};

pub(super) fn not_renewed(
    name: &CertificateName,
    is_revoked: bool,
    work: &mut Work<'_>,
) -> Option<Finding> {
    let state = work.state;
    let failed = |why: &str, command: String| {
        let description = format!("the certificate {name} could not be renewed: {why}");
        (Severity::Warning, description, command)
    };
    let renew = format!("kvctl certificate renew {name}");
    let (severity, description, command) = if is_revoked {
        let issue = format!("kvctl certificate issue {name} --dns HOST");
        failed("the version in use is revoked", issue)
    } else if let Some(command) = lacking_approval(state, name) {
        failed(NOT_APPROVED, command)
    } else if approval::has_void_request(state, name) {
        failed(VOID_REQUEST, renew)
    } else {
        let is_requested = stored::revision(state, &name.key(CertificatePart::Request)) != 0;
        let wait = Wait::of(state, name).filter(|wait| is_requested && !work.has_come(wait.end));
        let problem = stored::text(state, &name.key(CertificatePart::Problem));
        let why = problem.or_else(|| wait.map(|_| CANCELLED_IN_WAIT.to_owned()))?;
        match wait {
            None => failed(&why, renew),
            Some(Wait {
                cause: Cause::Refusals(_),
                end,
            }) => {
                let end = end.to_short_text();
                failed(
                    &format!("the next attempt is at {end} UTC, because {why}"),
                    renew,
                )
            }
            Some(Wait {
                cause: Cause::ValidFrom(_),
                ..
            }) => (
                Severity::Notice,
                format!("the certificate {name} is not renewed yet: {why}"),
                format!("kvctl certificate show {name}"),
            ),
        }
    };
    let finding = Finding::new(NOT_RENEWED, severity, name.as_str(), description, command);
    Some(finding.visible_to(Visibility::Prefix(name.prefix().into())))
}

/// The command that lets the cluster renew a certificate again.
fn lacking_approval(state: &State, name: &CertificateName) -> Option<String> {
    let settings = stored::settings(state, name)?;
    let is_needed = settings.renews_automatically() && settings.purpose != CertificatePurpose::Ca;
    if !is_needed || approval::check(state, name, CertificatePart::Settings).is_ok() {
        return None;
    }
    let names = settings
        .names
        .iter()
        .map(|name| match name.parse::<IpAddr>() {
            Ok(_) => format!(" --ip {name}"),
            Err(_) => format!(" --dns {}", quoted(name)),
        });
    let names: String = names.collect();
    Some(match &settings.issuer {
        Some(issuer) => format!(
            "kvctl certificate request {name} --issuer {}{names}",
            quoted(issuer)
        ),
        None => format!("kvctl certificate issue {name}{names}"),
    })
}

/// A certificate that the cluster stores for services. Those that it renews itself count only when that has failed.
pub(super) fn report_expiry(
    name: &CertificateName,
    settings: &CertificateSettings,
    chain: &CertificateChain,
    renewal: Renewal,
    work: &mut Work<'_>,
) {
    // The next version replaces this one in time.
    let has_next = stored::revision(work.state, &name.next(CertificatePart::Key)) != 0;
    let first = chain.infos().min_by_key(|info| info.not_after);
    let Some(first) = first.filter(|_| !has_next) else {
        return;
    };
    let is_issuer = first.not_after < chain.info().not_after;
    if !is_issuer && matches!(renewal, Renewal::Planned { overdue, .. } if !work.has_come(overdue))
    {
        return;
    }
    let has_key = stored::revision(work.state, &name.key(CertificatePart::Key)) != 0;
    let import_ca = |name| format!("kvctl certificate import {name} --purpose ca --file FILE");
    let expiring = Expiring {
        at: since_1970(first.not_after),
        what: if is_issuer {
            format!("{} in the chain of {name}", first.subject)
        } else {
            name.to_string()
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
        notice: if *name == service_ca() {
            CA_NOTICE
        } else {
            NOTICE
        },
        visibility: Visibility::Prefix(name.prefix().into()),
    };
    expiring.report(work);
}

/// Clients that no agent supplies must get the next CA by hand.
pub(super) fn next_ca(state: &State, name: &CertificateName) -> Option<Finding> {
    if *name != service_ca() {
        return None;
    }
    let at = jiff::Timestamp::try_from(activation::of_ca(state)?).ok()?;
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

const VOID_REQUEST: &str = "its signing request does not belong to its settings, as after a restore of its keys, so the issuer does \
    not get it; the cluster creates another when the renewal is due";
const CANCELLED_IN_WAIT: &str = "the issuer has answered a cancelled request only recently";
const NOT_APPROVED: &str = "its settings were changed since it was issued, as by a rollback of its keys, or the service CA was destroyed";
