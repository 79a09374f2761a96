//! A report as the rules for encryption keys read it.

use holdfast_client::{FleetEntry, ReportItem, limits};
use holdfast_model::key_life::Holder;
use holdfast_proto::v1;

/// It counts as not revoked, because not every caller may find that out.
pub(crate) fn holder(entry: &FleetEntry) -> Holder {
    let report = &entry.report;
    let item = |item: &ReportItem| v1::FleetItem {
        name: item.name.clone(),
        digest: item.digest.clone().into(),
        result: item.result.clone(),
        failed: item.failed,
    };
    Holder {
        report: v1::FleetReport {
            prefix: report.subject.prefix().to_vec().into(),
            set: report.subject.set_name().unwrap_or_default().to_owned(),
            revision: report.revision,
            items: report.items.iter().map(item).collect(),
            ..v1::FleetReport::default()
        },
        is_revoked: false,
        is_member: entry.identity == "client/embedded",
        is_silent: entry.heard.as_millis() >= limits::FLEET_STALE_MS.into(),
    }
}
