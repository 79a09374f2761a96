//! Findings about services and agents, from their reports: one for each kind and prefix, however many instances have it.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_core::{ReportKey, State};
use holdfast_kernel::{
    context::findings::{Finding, Visibility},
    health::MINUTE_MS,
};
use holdfast_model::{
    app::AppName,
    certificate::{self, CertificateName, CertificatePart},
    escrow,
    finding::Severity::{Critical, Warning},
    report::ItemKind,
};
use holdfast_proto::{Key, KeyRange, Timestamp, v1};

use super::{
    apps::{self, Agent},
    refused::Refused,
    undo::{Undo, Undos},
};

pub(crate) fn findings(
    state: &State,
    refused: Vec<v1::RefusedClient>,
    now: Timestamp,
    has_quorum: bool,
) -> Vec<Finding> {
    let refused = Refused::new(state, refused, now);
    let mut due = BTreeMap::new();
    let mut undos = Undos::new(state);
    let mut groups: BTreeMap<(Bytes, &str), Vec<String>> = BTreeMap::new();
    for (key, stored) in state.fleet().reports(b"") {
        let is_escrow = key.prefix.starts_with(escrow::FOLDER.as_bytes());
        let problems = if let Some(why) = refused.since_report(&key.identity, stored) {
            vec![(REFUSED, why)]
        } else if let Some(why) = refused.denial(key) {
            vec![(TROUBLED, why)]
        } else if !stored.is_stale(now) {
            let of_prefixes = stored.report.prefixes().map(|prefix| {
                *due.entry(prefix)
                    .or_insert_with(|| due_revision(state, prefix, now))
            });
            let due = of_prefixes.max().unwrap_or(0);
            let mut report = stored.report.to_wire();
            report.offered = undos.note(&report);
            problems(&report, due)
        } else if has_quorum && !is_escrow {
            let minutes = now.millis_since(stored.received_at) / MINUTE_MS;
            vec![(SILENT, format!("has not reported for {minutes} minutes"))]
        } else {
            // No client can report, or it is a machine that may be switched off.
            continue;
        };
        let agent = Agent::of(state, key);
        for (id, problem) in problems {
            let (prefix, instance) = match &agent {
                Some(agent) => (agent.subject(id, key), format!("{} {problem}", agent.node)),
                None => (
                    subject(key),
                    format!("{} ({}) {problem}", key.instance, key.identity),
                ),
            };
            let instances = groups.entry((prefix, id)).or_default();
            // The agent of an app makes several reports.
            if agent.is_none() || !instances.contains(&instance) {
                instances.push(instance);
            }
        }
    }
    for client in refused.without_report() {
        let instances = groups.entry((Bytes::new(), REFUSED)).or_default();
        instances.push(format!(
            "{} ({}) {}",
            client.host, client.identity, client.why
        ));
    }
    let groups = groups.into_iter();
    groups
        .map(|((prefix, id), instances)| finding(state, id, &prefix, &instances, undos.of(&prefix)))
        .collect()
}

/// The prefix under which the problems of a report are listed.
fn subject(key: &ReportKey) -> Bytes {
    // Each machine has a prefix of its own there.
    if key.prefix.starts_with(escrow::FOLDER.as_bytes()) {
        Bytes::from(escrow::FOLDER)
    } else {
        key.prefix.clone()
    }
}

/// Clients wait because they know a history that the cluster has lost.
pub(crate) fn reverted(status: &v1::StatusResponse) -> Option<Finding> {
    let reports = status.members.iter().filter_map(|row| row.report.as_ref());
    let lost = reports.map(|report| report.lost_revision).max();
    let lost = lost.filter(|lost| *lost > 0)?;
    let description = format!(
        "clients have seen a history up to revision {lost} that the cluster no longer has, as after a return of all \
         nodes to snapshots; they keep their values and receive no changes"
    );
    let solution = "kvctl fleet accept-revert # after writing again what was lost";
    Some(Finding::new(
        "cluster-reverted",
        Critical,
        Finding::CLUSTER,
        description,
        solution,
    ))
}

/// Machines wait for their admission. Escrow reports those that have keys there.
pub(crate) fn waiting(state: &State) -> Option<Finding> {
    let names = state
        .access()
        .waiting()
        .map(|one| one.identity.trim_start_matches("client/"));
    let has_keys = |name: &&str| {
        state
            .range(&KeyRange::prefix(escrow::folder_of(name)))
            .next()
            .is_some()
    };
    let mut names: Vec<&str> = names.filter(|name| !has_keys(name)).collect();
    names.dedup();
    let (named, more) = names.split_at(names.len().min(MAX_NAMED));
    let mut description = format!(
        "waiting for an administrator's admission: {}",
        named.join(", ")
    );
    if !more.is_empty() {
        description += &format!(", and {} more", more.len());
    }
    let solution = "kvctl identity waiting # then admit or reject each";
    let finding = Finding::new(
        "machine-waiting",
        Warning,
        Finding::CLUSTER,
        description,
        solution,
    );
    (!names.is_empty()).then(|| finding.visible_to(Visibility::Administrators))
}

/// The newest revision under a prefix that every client has had time to apply and report.
fn due_revision(state: &State, prefix: &[u8], now: Timestamp) -> u64 {
    let range = KeyRange::prefix(Bytes::copy_from_slice(prefix));
    let due = state
        .range(&range)
        .filter(|(_, entry)| now.millis_since(state.corrected_time(entry.meta.at)) > MAX_DELAY_MS);
    due.map(|(_, entry)| entry.meta.revision.get())
        .max()
        .unwrap_or(0)
}

/// The stored files may turn out to be good, so nobody is advised to undo them.
pub(super) fn is_searching(report: &v1::FleetReport) -> bool {
    report
        .items
        .iter()
        .any(|item| ItemKind::Search.matches(item) && !item.result.is_empty())
}

/// The ids and descriptions of what is wrong with one instance.
fn problems(report: &v1::FleetReport, due: u64) -> Vec<(&'static str, String)> {
    let mut problems = Vec::new();
    if is_searching(report) {
        problems.push((
            TROUBLED,
            format!("tries which files work: {}", report.detail),
        ));
    } else if report.state() == v1::FleetState::Rejected {
        problems.push((
            REJECTED,
            match report.offered {
                0 => format!("is not up to date: {}", report.detail),
                offered => format!("rejected revision {offered}: {}", report.detail),
            },
        ));
    } else if report.revision < due {
        problems.push((
            "client-stale",
            format!("uses revision {} instead of {due}", report.revision),
        ));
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
                    report.revision, item.result
                ),
            ),
            name => (UNHEALTHY, format!("reports {name}: {}", item.result)),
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

fn finding(
    state: &State,
    id: &'static str,
    prefix: &Bytes,
    instances: &[String],
    undo: Option<&Undo>,
) -> Finding {
    let text = String::from_utf8_lossy(prefix);
    let subject = if text.is_empty() { "all keys" } else { &text };
    let (named, more) = instances.split_at(instances.len().min(MAX_NAMED));
    let mut problems = named.join("; ");
    if !more.is_empty() {
        problems += &format!("; and {} more", more.len());
    }
    let (description, solution) = match AppName::of_prefix(subject) {
        Some(app) => (
            format!("the app {app}: {problems}"),
            apps::solution(state, id, &app, undo),
        ),
        None => {
            let certificate = certificate_of(prefix).map(|name| format!("the certificate {name}"));
            let shown = certificate.as_deref().unwrap_or(subject);
            (format!("{shown}: {problems}"), solution(id, prefix, undo))
        }
    };
    Finding::new(id, Warning, subject, description, solution)
        .visible_to(Visibility::Prefix(prefix.clone()))
}

fn solution(id: &str, prefix: &Bytes, undo: Option<&Undo>) -> String {
    let argument = as_argument(prefix).unwrap_or_default();
    match id {
        REJECTED if undo.is_some_and(|undo| undo.lacks_secret) => format!(
            "kvctl fleet{argument} # then write correct values; a rollback would need a secret that was destroyed"
        ),
        REJECTED
            if let Some(undo) = undo
                && let Some(changed) = as_argument(&undo.prefix) =>
        {
            format!(
                "kvctl rollback --prefix{changed} --to {} # if the change is wrong; --dry-run shows what this undoes",
                undo.revision
            )
        }
        NOT_SERVED
            if undo.is_some()
                && let Some(name) = certificate_of(prefix) =>
        {
            format!("kvctl certificate rollback {name} # if the new version is wrong")
        }
        NOT_SERVED if let Some(name) = certificate_of(prefix) => {
            format!("kvctl certificate status {name}")
        }
        // The report of an encryptor ends only if the command names its certificate.
        SILENT
            if let Some(name) = certificate_of(prefix)
                && let key = name.key(CertificatePart::Certificate)
                && key.as_bytes() == &prefix[..] =>
        {
            format!("kvctl fleet forget {key} --stale # if they are gone for good")
        }
        SILENT => format!("kvctl fleet forget{argument} --stale # if they are gone for good"),
        REFUSED => format!(
            "kvctl fleet{argument} # then enrol or issue them again, or forget those that are gone for good"
        ),
        _ => format!("kvctl fleet{argument}"),
    }
}

/// The prefix after a space, if it is safe in a shell. A client chooses it, and an operator pastes the command.
fn as_argument(prefix: &Bytes) -> Option<String> {
    let text = String::from_utf8_lossy(prefix);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/_-.@".contains(c);
    let is_safe = text.chars().all(is_plain) && !text.starts_with('-') && text.ends_with('/');
    is_safe.then(|| format!(" {text}"))
}

/// The certificate whose keys begin with a prefix. The service CA never goes back.
fn certificate_of(prefix: &Bytes) -> Option<CertificateName> {
    let (name, _) = CertificateName::of_key(&Key::new(prefix).ok()?)?;
    (name != certificate::service_ca()).then_some(name)
}

pub(super) const NOT_SERVED: &str = "certificate-not-served";
pub(super) const REJECTED: &str = "client-rejected";
pub(super) const REFUSED: &str = "client-refused";
pub(super) const HOOK_FAILED: &str = "hook-failed";
pub(super) const UNHEALTHY: &str = "client-unhealthy";
const TROUBLED: &str = "client-troubled";
pub(super) const SILENT: &str = "client-silent";
const MAX_DELAY_MS: u64 = 3 * MINUTE_MS;
const MAX_NAMED: usize = 3;
