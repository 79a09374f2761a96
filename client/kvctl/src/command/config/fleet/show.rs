//! The list of reports: one row per instance and configuration, with its problems.

use std::time::Duration;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::{Fleet, FleetEntry, ReportState, Standing, Timestamp};
use holdfast_model::{certificate::CertificateName, reader::Uptake, report::ItemKind};
use serde_json::{Value as Json, json};

use crate::{
    convert::{duration, text::count, time, view::join},
    error::CommandError,
    session::Session,
};

pub(crate) fn show(session: &Session, prefix: &str, fleet: &Fleet) -> Result<(), CommandError> {
    let output = &session.output;
    if session.is_json() {
        return output.json(&fleet_json(fleet));
    }
    if fleet.entries.is_empty() {
        let missing = match prefix {
            "" => "there are no reports".to_owned(),
            prefix => format!("there are no reports on {prefix}"),
        };
        output.info(format_args!(
            "{missing}; services that use the SDK report automatically"
        ));
        return Ok(());
    }
    let rows = fleet.entries.iter();
    let rows = rows.map(|entry| row(entry.standing().as_str(), entry));
    output.rows(HEADINGS, rows.collect())?;
    output.info(summary(fleet));
    Ok(())
}

pub(super) fn row(state: &str, entry: &FleetEntry) -> [String; 7] {
    [
        state.to_owned(),
        subject(entry),
        entry.identity.clone(),
        instance(entry),
        revision(entry),
        format!("{} ago", duration::show(entry.heard)),
        problems(entry).join("; "),
    ]
}

/// With the further prefixes of a set, except those that hold the parts of a certificate.
pub(crate) fn subject(entry: &FleetEntry) -> String {
    let further = entry.report.prefixes().skip(1).map(String::from_utf8_lossy);
    let further = further.filter(|prefix| !prefix.starts_with(CertificateName::PREFIX));
    further.fold(entry.report.subject.to_string(), |all, prefix| {
        format!("{all}, {prefix}")
    })
}

/// The instance, with the node whose overrides apply unless the name contains it.
pub(crate) fn instance(entry: &FleetEntry) -> String {
    match &entry.report.node {
        Some(node) if !entry.instance.contains(node.as_str()) => {
            format!("{} (node {node})", entry.instance)
        }
        _ => entry.instance.clone(),
    }
}

/// The revision in use, and the one that should be.
pub(crate) fn revision(entry: &FleetEntry) -> String {
    let report = &entry.report;
    let used = match report.revision {
        0 => "none".to_owned(),
        revision => revision.to_string(),
    };
    let expected = match entry.rejected {
        0 => report.offered.max(entry.newest),
        rejected => rejected,
    };
    if report.revision < expected {
        format!("{used}, not {expected}")
    } else {
        used
    }
}

/// The change that the instance has rejected, or else the revision that it was offered.
fn offered(entry: &FleetEntry) -> u64 {
    match entry.rejected {
        0 => entry.report.offered,
        rejected => rejected,
    }
}

/// Descriptions of everything that needs attention.
pub(crate) fn problems(entry: &FleetEntry) -> Vec<String> {
    let report = &entry.report;
    let offered = match offered(entry) {
        0 => "the new values".to_owned(),
        offered => format!("revision {offered}"),
    };
    let mut problems = Vec::new();
    if entry.standing() == Standing::Stale {
        problems.push(format!("no report for {}", duration::show(entry.heard)));
    }
    match report.state {
        ReportState::Rejected => problems.push(format!("rejected {offered}: {}", report.detail)),
        ReportState::Pending => {
            problems.push(format!("has not applied {offered} yet: {}", report.detail))
        }
        _ if !report.detail.is_empty() => problems.push(report.detail.clone()),
        _ => {}
    }
    if entry.standing() == Standing::Behind {
        problems.push("does not use the newest revision and reports no reason".to_owned());
    }
    if report.uptake(entry.newest) == Uptake::Unchecked {
        problems.push(if ItemKind::HookNotRun.is_in(&report.items) {
            "its hook or probe has not ended yet".to_owned()
        } else {
            "has not checked its health with the new values yet".to_owned()
        });
    }
    if let Some(one) = &report.override_in_use {
        problems.push(format!(
            "EMERGENCY OVERRIDE by {} until {}: {}",
            one.signer,
            time::short(one.expires.into()),
            one.reason
        ));
    }
    if report.offline {
        problems.push("uses its local cache: no server has responded since it started".to_owned());
    }
    if let Some(age) = report.age.filter(|age| *age > OUTDATED_AFTER) {
        problems.push(format!(
            "its data was {} old when it reported",
            duration::show(age)
        ));
    }
    let failed = report.items.iter().filter(|item| item.failed);
    problems.extend(failed.map(|item| format!("{}: {}", item.name, item.result)));
    if entry.is_shared {
        problems.push(
            "two processes report under this name; give each its own instance name".to_owned(),
        );
    }
    problems
}

pub(crate) fn summary(fleet: &Fleet) -> String {
    let entries = &fleet.entries;
    let mut parts: Vec<String> = Vec::new();
    // Entries are sorted by state.
    for group in entries.chunk_by(|one, other| one.standing() == other.standing()) {
        parts.push(format!("{} {}", group.len(), group[0].standing().as_str()));
    }
    format!(
        "{}: {}; newest revision {}",
        count(entries.len() as u64, "report"),
        parts.join(", "),
        fleet.revision
    )
}

fn fleet_json(fleet: &Fleet) -> Json {
    json!({
        "revision": fleet.revision,
        "now": fleet.now,
        "reports": fleet.entries.iter().map(entry_json).collect::<Vec<_>>(),
    })
}

pub(super) fn entry_json(entry: &FleetEntry) -> Json {
    let report = &entry.report;
    let non_zero = |revision: u64| (revision != 0).then_some(revision);
    let items = report.items.iter().map(|item| {
        json!({
            "name": item.name,
            "digest": hex::encode(&item.digest),
            "result": item.result,
            "failed": item.failed,
        })
    });
    let fields = json!({
        "standing": entry.standing().as_str(),
        "prefix": String::from_utf8_lossy(report.subject.prefix()),
        "prefixes": Vec::from_iter(report.prefixes().map(String::from_utf8_lossy)),
        "set": report.subject.set_name(),
        "identity": entry.identity,
        "instance": entry.instance,
        "node": report.node,
        "roles": report.roles,
        "state": report.state.as_str(),
        "revision": non_zero(report.revision),
        "offered": non_zero(report.offered),
        "rejected": non_zero(entry.rejected),
        "newest": non_zero(entry.newest),
        "detail": report.detail,
        "age_ms": report.age.map(|age| age.as_millis() as u64),
        "offline": report.offline,
        "heard_at": entry.heard_at,
        "heard_ms": entry.heard.as_millis() as u64,
        "since": entry.since,
        "shared": entry.is_shared,
        "program": entry.program,
        "sdk": entry.version,
        "items": items.collect::<Vec<_>>(),
        "override": report.override_in_use.as_ref().map(|one| json!({
            "signer": one.signer,
            "expires_at": Timestamp::from(one.expires),
            "reason": one.reason,
        })),
    });
    let prefix = report.subject.prefix();
    let is_binary = std::str::from_utf8(prefix).is_err();
    let exact = is_binary.then(|| json!({ "prefix_base64": BASE64_STANDARD.encode(prefix) }));
    join(fields, exact)
}

pub(super) const HEADINGS: [&str; 7] = [
    "STATE",
    "SUBJECT",
    "IDENTITY",
    "INSTANCE",
    "REVISION",
    "LAST REPORT",
    "PROBLEM",
];
/// Clients confirm their copy far more often than this.
const OUTDATED_AFTER: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use holdfast_client::{Report, ReportItem, ReportedOverride, Subject};
    use std::time::SystemTime;

    use super::*;

    fn entry(report: Report, newest: u64) -> FleetEntry {
        FleetEntry {
            report,
            identity: "client/web".to_owned(),
            instance: "web1/shop".to_owned(),
            program: "shop".to_owned(),
            version: "0.1.0".to_owned(),
            heard_at: Timestamp::from_millis(1_700_000_000_000),
            heard: Duration::from_secs(2),
            since: Timestamp::from_millis(1_699_999_000_000),
            newest,
            rejected: 0,
            is_shared: false,
        }
    }

    fn shop() -> Subject {
        Subject::config("shop/")
    }

    #[test]
    fn instance_with_the_newest_revision_has_no_problem() {
        let current = entry(Report::applied(shop(), 12), 12);
        assert_eq!(current.standing(), Standing::Applied);
        assert_eq!(
            (revision(&current), problems(&current)),
            ("12".to_owned(), vec![])
        );
    }

    #[test]
    fn rejected_revision_is_shown_with_its_reason() {
        let rejected = entry(Report::rejected(shop(), 12, 15, "a timeout of 0 s"), 15);
        assert_eq!(rejected.standing(), Standing::Rejected);
        assert_eq!(revision(&rejected), "12, not 15");
        assert_eq!(
            problems(&rejected),
            ["rejected revision 15: a timeout of 0 s"]
        );
        let never = entry(Report::rejected(shop(), 0, 15, "no host"), 15);
        assert_eq!(revision(&never), "none, not 15");
    }

    #[test]
    fn instance_without_recent_reports_is_stale() {
        let mut silent = entry(Report::rejected(shop(), 12, 15, "no host"), 15);
        silent.heard = Duration::from_secs(3_900);
        assert_eq!(silent.standing(), Standing::Stale);
        assert_eq!(
            problems(&silent),
            ["no report for 1h 5m", "rejected revision 15: no host"]
        );
    }

    #[test]
    fn override_failed_hook_and_shared_name_are_problems() {
        let mut report = Report::applied(shop(), 12);
        report.override_in_use = Some(ReportedOverride {
            signer: "client/admin".to_owned(),
            expires: SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000),
            reason: "the database moved".to_owned(),
        });
        report.items = vec![
            ReportItem {
                name: "hook".to_owned(),
                result: "exit 1".to_owned(),
                failed: true,
                ..ReportItem::default()
            },
            ReportItem::default(),
        ];
        report.age = Some(Duration::from_secs(65));
        let mut shared = entry(report, 12);
        shared.is_shared = true;
        assert_eq!(shared.standing(), Standing::Overridden);
        assert_eq!(
            problems(&shared),
            [
                "EMERGENCY OVERRIDE by client/admin until 2023-11-14 22:13:20: the database moved",
                "its data was 1m 5s old when it reported",
                "hook: exit 1",
                "two processes report under this name; give each its own instance name",
            ]
        );
    }

    #[test]
    fn instance_with_an_older_revision_and_no_reason_is_behind() {
        let behind = entry(Report::applied(shop(), 12), 15);
        assert_eq!(behind.standing(), Standing::Behind);
        assert_eq!(revision(&behind), "12, not 15");
        assert!(problems(&behind)[0].contains("reports no reason"));
    }

    #[test]
    fn summary_counts_reports_by_state() {
        let entries = vec![
            entry(Report::rejected(shop(), 1, 15, ""), 15),
            entry(Report::applied(shop(), 15), 15),
            entry(Report::applied(shop(), 16), 15),
        ];
        let fleet = Fleet {
            entries,
            revision: 16,
            now: Timestamp::from_millis(0),
        };
        assert_eq!(
            summary(&fleet),
            "3 reports: 1 rejected, 2 applied; newest revision 16"
        );
    }
}
