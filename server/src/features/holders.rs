//! The [holders](Holder) of a named key or an encryption certificate, from the reports in the replicated state.

use holdfast_core::{ReportKey, State};
use holdfast_model::key_life::Holder;
use holdfast_proto::Timestamp;

/// The first holder of the keys below a prefix that has a property.
pub(crate) fn find(
    state: &State,
    prefix: &str,
    now: Timestamp,
    is_wanted: impl Fn(&Holder) -> bool,
) -> Option<ReportKey> {
    let mut reports = state.fleet().reports(prefix.as_bytes());
    let (key, _) = reports.find(|(key, stored)| {
        is_wanted(&Holder {
            report: stored.report.to_wire(),
            is_revoked: is_revoked(state, &key.identity),
            is_silent: stored.is_stale(now),
        })
    })?;
    Some(key.clone())
}

fn is_revoked(state: &State, identity: &str) -> bool {
    let known = state.access().identity(identity);
    known
        .is_some_and(|it| it.newest_revoked().is_some() && !it.has_valid_certificate(state.clock()))
}
