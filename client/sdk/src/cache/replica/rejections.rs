//! The rejections of the configurations that are open on one replica.
//!
//! The cluster has one report for each instance and prefix, and a new replica finds its last good state in those reports. So a
//! configuration that accepts a change must not replace the report of one that has rejected it.

use std::collections::BTreeMap;

use tokio::sync::watch;

use crate::{Report, ReportState};

/// The instance and the report of each configuration that runs with an earlier state, by a number for its handle.
pub(super) type Rejections = watch::Sender<BTreeMap<u64, (String, Report)>>;

/// The part of one configuration in the report of its instance.
pub(crate) struct ReportShare {
    all: Rejections,
    changes: watch::Receiver<BTreeMap<u64, (String, Report)>>,
    handle: u64,
    instance: String,
}

impl ReportShare {
    pub(super) fn new(all: &Rejections, instance: String) -> Self {
        Self {
            all: all.clone(),
            changes: all.subscribe(),
            handle: rand::random(),
            instance,
        }
    }

    /// Records the report of a running configuration, and returns the one to send.
    pub(crate) fn record(&self, report: Report) -> Report {
        self.all.send_if_modified(|all| {
            let before = all.remove(&self.handle);
            if report.state == ReportState::Rejected {
                all.insert(self.handle, (self.instance.clone(), report.clone()));
            }
            let revisions = |(_, it): &(String, Report)| (it.revision, it.offered);
            before.as_ref().map(revisions) != all.get(&self.handle).map(revisions)
        });
        self.unless_outranked(report)
    }

    /// The rejection with the oldest state on the same subject, since the others have passed that state. Otherwise `report`.
    pub(crate) fn unless_outranked(&self, report: Report) -> Report {
        let all = self.all.borrow();
        let rivals = all.values().filter(|(instance, rival)| {
            *instance == self.instance && rival.subject == report.subject
        });
        let oldest = rivals.map(|(_, rival)| rival).min_by_key(|it| it.revision);
        oldest.cloned().unwrap_or(report)
    }

    /// Waits until a rejection begins, changes or ends.
    pub(crate) async fn changed(&mut self) {
        // Cannot fail: `self` has a sender.
        drop(self.changes.changed().await);
    }
}

impl Drop for ReportShare {
    fn drop(&mut self) {
        self.all
            .send_if_modified(|all| all.remove(&self.handle).is_some());
    }
}
