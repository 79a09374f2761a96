//! The answers to requests for the reports below a prefix, and for the readers of a key.

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_core::{ReportKey, State, StoredReport};
use holdfast_proto::{Key, KeyRange, Timestamp, revert::ACCEPTED_KEY, v1};

use super::{readers, refused::Refused, revisions, undo::Undos};

pub(super) struct Listing<'a> {
    state: &'a State,
    now: Timestamp,
    refused: Refused<'a>,
    undos: Undos,
}

impl<'a> Listing<'a> {
    pub(super) fn new(state: &'a State, refused: Vec<v1::RefusedClient>, now: Timestamp) -> Self {
        Self {
            state,
            now,
            refused: Refused::new(state, refused, now),
            undos: Undos::default(),
        }
    }

    pub(super) fn below(mut self, prefix: &[u8]) -> v1::FleetListResponse {
        let (state, now_ms) = (self.state, self.now.as_millis());
        let reports = Vec::from_iter(state.fleet().reports_below(prefix));
        let entries = reports.iter().map(|(key, stored)| self.entry(key, stored));
        let mut entries = Vec::from_iter(entries);
        if prefix.is_empty() {
            entries.extend(self.refused.without_report().map(|client| v1::FleetEntry {
                report: Some(v1::FleetReport {
                    instance: client.host,
                    state: v1::FleetState::Applied.into(),
                    revision: state.revision(),
                    detail: client.why,
                    ..v1::FleetReport::default()
                }),
                identity: client.identity,
                heard_at_ms: now_ms,
                since_ms: client.at_ms,
                ..v1::FleetEntry::default()
            }));
        }
        let prefixes = reports
            .iter()
            .flat_map(|(_, stored)| stored.report.prefixes());
        let prefixes = BTreeSet::from_iter(prefixes).into_iter();
        let prefixes = prefixes.map(Bytes::copy_from_slice);
        let prefixes = prefixes.map(|prefix| v1::FleetPrefix {
            newest: state.last_change(&KeyRange::prefix(&prefix)),
            prefix,
        });
        v1::FleetListResponse {
            header: None,
            entries,
            now_ms,
            prefixes: prefixes.collect(),
            lost_before: state
                .get(ACCEPTED_KEY.as_bytes())
                .map_or(0, |entry| entry.meta.revision.get()),
        }
    }

    pub(super) fn readers(
        mut self,
        key: &Key,
        may_list: impl Fn(&[u8]) -> bool,
    ) -> v1::FleetReadersResponse {
        let Some(entry) = self.state.get(key.as_bytes()) else {
            return v1::FleetReadersResponse::default();
        };
        let (revision, now) = (entry.meta.revision.get(), self.now);
        let readers = readers::with_reports(self.state, key, revision, now, may_list).into_iter();
        let readers = readers.map(|(reader, sender, stored)| v1::FleetReader {
            entry: reader.name.is_some().then(|| self.entry(sender, stored)),
            ..reader.into()
        });
        v1::FleetReadersResponse {
            header: None,
            revision,
            readers: readers.collect(),
            now_ms: now.as_millis(),
        }
    }

    /// The reason why a client is refused replaces the detail of its last report.
    fn entry(&mut self, key: &ReportKey, stored: &StoredReport) -> v1::FleetEntry {
        let mut entry = stored.to_wire(&key.identity);
        entry.earlier.clear();
        let why = self.refused.since_report(&key.identity, stored);
        let why = why.or_else(|| self.refused.denial(key));
        if let Some((report, why)) = entry.report.as_mut().zip(why) {
            report.set_state(v1::FleetState::Applied);
            report.detail = why;
        }
        let report = entry.report.as_ref();
        let rejection = report.filter(|it| it.state() == v1::FleetState::Rejected);
        entry.rejected = rejection.map_or(0, |report| {
            let (change, _) = self.undos.of(self.state, report);
            revisions::named(self.state, report, change)
        });
        entry
    }
}
