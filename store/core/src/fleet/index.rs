//! Finds reports by the prefixes that they name. It follows from the reports, so it is in no snapshot and no hash.

use std::{collections::BTreeSet, ops::Bound};

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};

use super::{Report, ReportKey};

#[derive(Clone, Default)]
pub(super) struct PrefixIndex {
    by_prefix: OrdMap<Bytes, OrdSet<ReportKey>>,
    /// The sets that may have more prefixes than they name.
    incomplete: OrdSet<ReportKey>,
}

impl PrefixIndex {
    pub(super) fn insert(&mut self, key: &ReportKey, report: &Report) {
        for prefix in report.prefixes() {
            let keys = self.by_prefix.entry(Bytes::copy_from_slice(prefix));
            keys.or_default().insert(key.clone());
        }
        if report.may_lack_prefixes() {
            self.incomplete.insert(key.clone());
        }
    }

    pub(super) fn remove(&mut self, key: &ReportKey, report: &Report) {
        for prefix in report.prefixes() {
            let Some(keys) = self.by_prefix.get_mut(prefix) else {
                continue;
            };
            keys.remove(key);
            if keys.is_empty() {
                self.by_prefix.remove(prefix);
            }
        }
        self.incomplete.remove(key);
    }

    pub(super) fn exactly<'a>(
        &'a self,
        prefix: &[u8],
    ) -> impl Iterator<Item = &'a ReportKey> + use<'a> {
        self.by_prefix.get(prefix).into_iter().flatten()
    }

    pub(super) fn beginning_with(&self, beginning: &[u8]) -> BTreeSet<&ReportKey> {
        let from = (Bound::Included(beginning), Bound::Unbounded);
        let later = self.by_prefix.range::<_, [u8]>(from);
        let within = later.take_while(|(prefix, _)| prefix.starts_with(beginning));
        within.flat_map(|(_, keys)| keys).collect()
    }

    pub(super) fn incomplete(&self) -> impl Iterator<Item = &ReportKey> {
        self.incomplete.iter()
    }
}
