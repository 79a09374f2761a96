//! The result of comparing one revision of etcd with Holdfast.

use std::collections::BTreeMap;

use holdfast_proto::etcd::mvccpb::KeyValue;

use super::{
    rules::{Decision, key_name},
    writer::Counts,
};

#[derive(Default)]
pub(super) struct Comparison {
    /// The revision of etcd.
    pub(super) revision: i64,
    /// The keys of etcd that are neither excluded nor leased.
    pub(super) keys: u64,
    pub(super) differences: Counts,
    pub(super) refused: u64,
    pub(super) excluded: u64,
    /// The keys of other clients that exist only in Holdfast.
    pub(super) kept: u64,
    pub(super) leases: BTreeMap<i64, LeasedKeys>,
}

/// The keys of one lease.
pub(super) struct LeasedKeys {
    pub(super) count: u64,
    pub(super) first: String,
}

impl Comparison {
    pub(super) fn record(&mut self, pair: Option<&KeyValue>, decision: &Decision) {
        match pair {
            None => {}
            Some(_) if matches!(decision, Decision::Excluded) => self.excluded += 1,
            Some(pair) if pair.lease == 0 => self.keys += 1,
            Some(pair) => {
                let new = || LeasedKeys {
                    count: 0,
                    first: key_name(&pair.key),
                };
                self.leases.entry(pair.lease).or_insert_with(new).count += 1;
            }
        }
        match decision {
            Decision::Excluded | Decision::Unchanged => {}
            Decision::Keep(_) => self.kept += 1,
            Decision::Write(write) | Decision::Overwrite(write) => self.differences.record(write),
            Decision::Refuse(_) => self.refused += 1,
        }
    }

    pub(super) fn is_equal(&self) -> bool {
        self.refused == 0 && self.differences == Counts::default()
    }
}
