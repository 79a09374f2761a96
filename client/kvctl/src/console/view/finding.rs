//! A finding, with the link to the page that says more about it.

use holdfast_app::AppName;
use holdfast_client::{Finding, Severity, certificates::CertificateName};
use holdfast_model::{escrow, proposal::ProposedChange, rollout, service};
use maud::{Html, html};

use super::{Tone, prose};
use crate::{
    console::{operator::Operator, request::Link},
    convert::{text::escape, time},
};

/// An item for a list of the class `findings`.
pub(in crate::console) fn item(finding: &Finding, operator: &Operator) -> Html {
    let tone = match finding.severity {
        Severity::Critical => Tone::Bad,
        Severity::Warning => Tone::Warning,
        Severity::Notice => Tone::Neutral,
    };
    let subject = escape(app(finding).unwrap_or(&finding.subject));
    let name = html! { strong { (finding.id) } " " (subject) };
    // Only the comment is prose. The command must stay as the shell needs it.
    let solution = escape(&finding.solution);
    let (command, comment) = solution.split_at(solution.find(" # ").unwrap_or(solution.len()));
    html! {
        li {
            div.actions {
                (tone.badge(finding.severity.as_str()))
                @if let Some(link) = link(finding, operator) { a href=(link) { (name) } } @else { span { (name) } }
                span.faint { "since " (time::short(finding.since)) " UTC" }
            }
            div { (prose(&escape(&finding.description))) }
            code.command { (command) (prose(comment)) }
        }
    }
}

/// The page of a finding, if the operator may open it. Findings about nodes have none but the overview.
pub(in crate::console) fn link(finding: &Finding, operator: &Operator) -> Option<Link> {
    let readable = &operator.readable;
    if let Some(name) = app(finding) {
        let link = Link::to("apps-show").with("name", name);
        return operator.may_read_app(name).then_some(link);
    }
    if let Some(name) = certificate(finding) {
        let link = Link::to("certificates-show").with("name", name.as_str());
        return readable.cover(&name.prefix()).then_some(link);
    }
    let section = |page| operator.is_offered(page).then(|| Link::to(page));
    let subject = finding.subject.as_str();
    let prefix = if subject.ends_with('/') { subject } else { "" };
    match finding.id.as_str() {
        "rollout-reverted" => {
            let key = rollout::record_key(subject).ok()?;
            let link = Link::to("changes-rollout").with("prefix", subject);
            readable.cover(key.as_str()?).then_some(link)
        }
        "emergency-change" => {
            let key = format!("{}{subject}", ProposedChange::PREFIX);
            let link = Link::to("changes-proposal").with("key", &key);
            readable.cover(&key).then_some(link)
        }
        "secret-expiring" if operator.is_offered("secrets") => {
            Some(Link::to("secrets-key").with("key", subject))
        }
        "escrow-in-doubt" if operator.listable.cover(escrow::FOLDER) => section("escrow-report"),
        "rule-wildcard" | "token-expiring" => section("access"),
        "hook-failed" | "override-active" | "cluster-reverted" => {
            Some(section("fleet")?.with("prefix", prefix))
        }
        id if id.starts_with("client-") => Some(section("fleet")?.with("prefix", prefix)),
        id if id.starts_with("backup-") => section("backups"),
        id if id.starts_with("audit-") => section("audit"),
        _ => None,
    }
}

/// The name of the app or service that a finding is about.
fn app(finding: &Finding) -> Option<&str> {
    if finding.id.starts_with("service-") && finding.id != SERVICE_CA_CHANGING {
        return Some(&finding.subject);
    }
    let mut folders = APP_FOLDERS.iter();
    folders.find_map(|folder| name_in(folder, &finding.subject))
}

fn certificate(finding: &Finding) -> Option<CertificateName> {
    let subject = finding.subject.as_str();
    let name = match finding.id.as_str() {
        "certificate-not-renewed" | SERVICE_CA_CHANGING => subject,
        // The subjects for identities and the cluster CA are no valid names.
        "certificate-expiring" => subject.rsplit(" in the chain of ").next()?,
        _ => name_in(CertificateName::PREFIX, subject)?,
    };
    name.parse().ok()
}

/// `NAME`, if the subject begins with `FOLDER/NAME/`.
fn name_in<'a>(folder: &str, subject: &'a str) -> Option<&'a str> {
    let (name, _) = subject.strip_prefix(folder)?.split_once('/')?;
    Some(name)
}

const APP_FOLDERS: [&str; 2] = [AppName::FOLDER, service::FOLDER];
const SERVICE_CA_CHANGING: &str = "service-ca-changing";
