//! What is wrong with each instance, from its report.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::{ReportKey, StatePart, StoredReport};
use holdfast_kernel::{
    derived::{Derivation, Input, Work},
    health::MINUTE_MS,
};
use holdfast_model::{app::AppName, certificate::CertificateName, escrow, report::ItemKind};
use holdfast_proto::{Timestamp, v1};

use super::{
    apps::Agent,
    due::{self, MAX_DELAY_MS},
    refused::Refused,
    revisions,
    undo::Undos,
};

/// A problem of one instance. Its topic is the prefix under which it is listed.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Problem {
    /// That of its finding.
    pub(super) id: &'static str,
    pub(super) instance: String,
    pub(super) what: What,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum What {
    /// The words that follow the name of the instance.
    Text(String),
    SilentSince(Timestamp),
}

#[derive(Default)]
pub(super) struct Reports(Undos);

impl Derivation for Reports {
    type Subject = ReportKey;

    fn subject_of(input: &Input) -> Option<ReportKey> {
        input.report().cloned()
    }

    fn derive(&mut self, key: &ReportKey, work: &mut Work<'_>) {
        let Some(stored) = work.state.fleet().get(key) else {
            return;
        };
        let problems = self.problems(key, stored, work);
        if problems.is_empty() {
            return;
        }
        if let Some((app, _)) = AppName::of_agent(&key.identity) {
            work.rely_on_key(&app.definition_key());
        }
        let agent = Agent::of(work.state, key);
        for (id, what) in problems {
            let (prefix, instance) = match &agent {
                Some(agent) => (agent.subject(id, key), agent.node.to_owned()),
                None => (subject(key), format!("{} ({})", key.instance, key.identity)),
            };
            work.state_about(&prefix, Problem { id, instance, what });
        }
    }
}

impl Reports {
    fn problems(
        &mut self,
        key: &ReportKey,
        stored: &StoredReport,
        work: &mut Work<'_>,
    ) -> Vec<(&'static str, What)> {
        let seen = work.refusal_of(&key.identity);
        let refused = refusals(&key.identity, seen, work);
        work.rely_on_rights(&key.identity);
        if let Some(why) = refused.since_report(&key.identity, stored) {
            vec![(REFUSED, What::Text(why))]
        } else if let Some(why) = refused.denial(key) {
            vec![(TROUBLED, What::Text(why))]
        } else if !work.has_come(stored.stale_at()) {
            let due = due::revision_for(&stored.report, work);
            let mut report = stored.report.to_wire();
            report.offered = self.rejected_revision(stored, &report, work);
            let problems = of_current(&report, due, work).into_iter();
            problems.map(|(id, why)| (id, What::Text(why))).collect()
        } else if is_of_escrow(key) {
            // It is a machine that may be switched off.
            Vec::new()
        } else {
            vec![(SILENT, What::SilentSince(stored.received_at))]
        }
    }

    /// Also states what would undo the rejected change.
    fn rejected_revision(
        &mut self,
        stored: &StoredReport,
        report: &v1::FleetReport,
        work: &mut Work<'_>,
    ) -> u64 {
        if report.state() == v1::FleetState::Rejected {
            work.rely_on(StatePart::Retention);
            for prefix in stored.report.prefixes() {
                work.rely_on_keys_below(Bytes::copy_from_slice(prefix));
            }
        }
        let (revision, undo) = self.0.of(work.state, report);
        if let Some(undo) = undo {
            work.state_about(&report.prefix, undo);
        }
        revision
    }
}

/// Lists the refused clients that no report stands for.
#[derive(Default)]
pub(super) struct Unreported;

impl Derivation for Unreported {
    type Subject = Arc<str>;

    fn subject_of(input: &Input) -> Option<Arc<str>> {
        match input {
            Input::Refusal(identity) => Some(identity.clone()),
            _ => Some(input.report()?.identity.clone()),
        }
    }

    fn derive(&mut self, identity: &Arc<str>, work: &mut Work<'_>) {
        let Some(seen) = work.own_refusal(identity) else {
            return;
        };
        for client in Refused::new(work.state, vec![seen.clone()], work.now).without_report() {
            work.state(Problem {
                id: REFUSED,
                instance: format!("{} ({})", client.host, client.identity),
                what: What::Text(client.why),
            });
        }
    }
}

/// What is known about the refusal of one identity.
fn refusals<'a>(
    identity: &str,
    seen: Option<&v1::RefusedClient>,
    work: &mut Work<'a>,
) -> Refused<'a> {
    work.rely_on_identity(identity);
    work.rely_on(StatePart::Members);
    Refused::new(work.state, Vec::from_iter(seen.cloned()), work.now)
}

/// The prefix under which the problems of a report are listed.
fn subject(key: &ReportKey) -> Bytes {
    // Each machine has a prefix of its own there.
    if is_of_escrow(key) {
        Bytes::from(escrow::FOLDER)
    } else {
        key.prefix.clone()
    }
}

fn is_of_escrow(key: &ReportKey) -> bool {
    key.prefix.starts_with(escrow::FOLDER.as_bytes())
}

/// The stored files may turn out to be good, so nobody is advised to undo them.
pub(super) fn is_searching(report: &v1::FleetReport) -> bool {
    report
        .items
        .iter()
        .any(|item| ItemKind::Search.matches(item) && !item.result.is_empty())
}

/// The ids and descriptions of what is wrong with an instance that reports.
fn of_current(
    report: &v1::FleetReport,
    due: u64,
    work: &mut Work<'_>,
) -> Vec<(&'static str, String)> {
    let mut name = |revision| named(report, revision, work);
    let mut problems = Vec::new();
    if is_searching(report) {
        problems.push((
            TROUBLED,
            format!("tries which files work: {}", report.detail),
        ));
    } else if report.state() == v1::FleetState::Rejected {
        problems.push((
            REJECTED,
            match name(report.offered) {
                0 => format!("is not up to date: {}", report.detail),
                offered => format!("rejected revision {offered}: {}", report.detail),
            },
        ));
    } else if report.revision < due {
        let why = match (name(report.revision), name(due)) {
            // The change of an app that it lacks is no push.
            (used, due) if used == due => "is not up to date".to_owned(),
            (used, due) => format!("uses revision {used} instead of {due}"),
        };
        problems.push(("client-stale", why));
    } else if report.is_current && report.age_ms > MAX_DELAY_MS {
        problems.push((
            "client-stale",
            format!(
                "has received no data for {} minutes",
                report.age_ms / MINUTE_MS
            ),
        ));
    }
    for item in report.items.iter().filter(|item| item.failed) {
        problems.push(match item.name.as_str() {
            _ if ItemKind::Hook.matches(item) => (
                HOOK_FAILED,
                format!(
                    "has a failing hook with revision {}: {}",
                    name(report.revision),
                    item.result
                ),
            ),
            kind => (UNHEALTHY, format!("reports {kind}: {}", item.result)),
        });
    }
    // Whatever the cause, the service does not use the current certificate.
    if report
        .prefix
        .starts_with(CertificateName::PREFIX.as_bytes())
    {
        let first = problems.into_iter().take(1);
        problems = first.map(|(_, why)| (NOT_SERVED, why)).collect();
    }
    if report.state() == v1::FleetState::Applied && !report.detail.is_empty() {
        problems.push((TROUBLED, format!("reports: {}", report.detail)));
    }
    problems
}

/// [Names](revisions::named) a revision of a report, and relies on what that reads.
fn named(report: &v1::FleetReport, revision: u64, work: &mut Work<'_>) -> u64 {
    if let Some(app) = revisions::app_of(report) {
        work.rely_on(StatePart::Retention);
        work.rely_on_keys_below(app.prefix());
        work.rely_on_key(&revisions::trial_key(&app));
    }
    revisions::named(work.state, report, revision)
}

pub(super) const NOT_SERVED: &str = "certificate-not-served";
pub(super) const REJECTED: &str = "client-rejected";
pub(super) const REFUSED: &str = "client-refused";
pub(super) const HOOK_FAILED: &str = "hook-failed";
pub(super) const UNHEALTHY: &str = "client-unhealthy";
const TROUBLED: &str = "client-troubled";
pub(super) const SILENT: &str = "client-silent";
