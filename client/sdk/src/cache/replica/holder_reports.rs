//! The reports of a member on the keys that its handles hold.
//!
//! Invariants:
//! 1. The cluster has one report for each use of a key, however many handles are open.
//! 2. That is the report of the handle with the oldest state, which may still encrypt with an older version.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use holdfast_model::report::ItemKind;
use parking_lot::Mutex;

use crate::{Report, ReportItem, Reporter, Subject};

/// What all clients of one run of a node share.
#[derive(Default)]
pub(crate) struct HolderReports(Mutex<State>);

/// The part of one handle in the report of its member.
pub(crate) struct HolderShare {
    all: Arc<HolderReports>,
    handle: u64,
}

#[derive(Default)]
struct State {
    /// `None` while the node does not run.
    reporter: Option<Reporter>,
    /// The latest report of each open handle, by a number for the handle.
    open: BTreeMap<u64, Report>,
    /// For each reported subject, when each version has last decrypted. That outlasts the handles.
    uses: BTreeMap<Subject, BTreeMap<Vec<u8>, ReportItem>>,
    /// The names with which the handles would report in an earlier release.
    instances: BTreeSet<String>,
}

impl HolderReports {
    pub(super) fn begin(&self, reporter: Reporter) {
        self.0.lock().reporter = Some(reporter);
    }

    pub(super) fn end(&self) {
        self.0.lock().reporter = None;
    }

    pub(crate) fn share(self: Arc<Self>, instance: String) -> HolderShare {
        self.0.lock().instances.insert(instance);
        HolderShare {
            all: self,
            handle: rand::random(),
        }
    }

    /// Whether the program has given this name to a handle.
    pub(crate) fn has_instance(&self, instance: &str) -> bool {
        self.0.lock().instances.contains(instance)
    }

    pub(crate) fn has_open(&self, prefix: &[u8]) -> bool {
        let state = self.0.lock();
        state.open.values().any(|it| it.subject.prefix() == prefix)
    }

    /// Stops repeating the reports that no handle keeps current, once the cluster has them.
    pub(crate) fn drop_unused(&self) {
        let state = self.0.lock();
        let Some(reporter) = state.reporter.as_ref().filter(|it| it.status().unsent == 0) else {
            return;
        };
        for subject in state.uses.keys() {
            if state.reports(subject).next().is_none() {
                reporter.drop_subject(subject);
            }
        }
    }
}

impl HolderShare {
    pub(crate) fn tell(&self, mut report: Report) {
        let mut state = self.all.0.lock();
        let subject = report.subject.clone();
        let uses = state.uses.entry(subject.clone()).or_default();
        let is_use = |item: &mut ReportItem| ItemKind::Decrypted.matches(&*item);
        for item in report.items.extract_if(.., is_use) {
            let known = uses.get(&item.digest);
            if known.is_none_or(|known| known.result < item.result) {
                uses.insert(item.digest.clone(), item);
            }
        }
        state.open.insert(self.handle, report);
        state.send(&subject);
    }

    pub(crate) async fn announce(&self, report: Report) {
        self.tell(report);
        let reporter = self.all.0.lock().reporter.clone();
        if let Some(reporter) = reporter {
            reporter.announced().await;
        }
    }
}

impl Drop for HolderShare {
    fn drop(&mut self) {
        let mut state = self.all.0.lock();
        if let Some(report) = state.open.remove(&self.handle) {
            state.send(&report.subject);
        }
    }
}

impl State {
    fn reports<'a>(&'a self, subject: &'a Subject) -> impl Iterator<Item = &'a Report> {
        self.open.values().filter(move |it| it.subject == *subject)
    }

    fn send(&self, subject: &Subject) {
        let oldest = self.reports(subject).min_by_key(|it| it.revision);
        let (Some(reporter), Some(oldest)) = (&self.reporter, oldest) else {
            return;
        };
        let mut report = oldest.clone();
        if report.detail.is_empty()
            && let Some(troubled) = self.reports(subject).find(|it| !it.detail.is_empty())
        {
            report.detail.clone_from(&troubled.detail);
        }
        let uses = self
            .uses
            .get(subject)
            .into_iter()
            .flat_map(BTreeMap::values);
        report.items.extend(uses.cloned());
        reporter.tell(report);
    }
}
