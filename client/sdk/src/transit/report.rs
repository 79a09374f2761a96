//! Tells the cluster which versions of a key this process has, and with which it has decrypted.

use std::{sync::Arc, time::Duration};

use holdfast_model::{lost_key::KeyId, report::ItemKind};
use holdfast_seal::transit::digest;

use super::{KeyVersions, TransitName, key::Uses};
use crate::{
    Entry, KeptMirror, Mirror, Origin, Report, ReportItem, Subject, Value,
    held_keys::{HeldKey, HeldKeys, holder_reporter::HolderReporter, key_marks},
    mirror::MirrorSnapshot,
};

/// Reports on one key. Also maintains its held versions and their marks, and keeps the cache open.
pub(super) struct Follower {
    pub(super) reporter: Option<HolderReporter>,
    pub(super) name: TransitName,
    pub(super) mirror: Mirror,
    pub(super) kept: Option<KeptMirror>,
    pub(super) uses: Uses,
    pub(super) keys: HeldKeys,
    /// The revision of the cache from which the mirror has started, or 0.
    pub(super) loaded: u64,
    /// The newest revision whose secrets have all arrived.
    pub(super) complete: u64,
}

impl Follower {
    /// Does what must not wait, because a short job may end at once.
    pub(super) async fn start(&mut self) {
        self.update().await;
        // A version may have been retired while this process was stopped.
        self.keys.review_at_start(&self.mirror).await;
        if let Some(kept) = &self.kept {
            drop(tokio::time::timeout(INTERVAL, kept.until_kept()).await);
        }
        if let Some(reporter) = self
            .reporter
            .as_ref()
            .filter(|_| self.has_cache() && self.mirror.is_confirmed())
        {
            reporter.announce(self.report()).await;
        }
    }

    pub(super) async fn run(mut self) {
        self.mirror.clone().supervise(self.follow()).await;
        // The reporter must live on to tell of the end.
        if let Some(reporter) = &self.reporter {
            reporter.tell(self.report());
        }
        std::future::pending().await
    }

    async fn follow(&mut self) {
        let mut changes = self.mirror.watch_from(0);
        loop {
            self.update().await;
            let report = self.report();
            let is_saving = report.revision < self.complete && report.detail.is_empty();
            if let Some(reporter) = &self.reporter {
                reporter.tell(report);
            }
            self.keys.review(self.mirror.is_allowed()).await;
            let wait = if is_saving { SAVE_INTERVAL } else { INTERVAL };
            if tokio::time::timeout(wait, changes.changed()).await == Ok(false) {
                return;
            }
        }
    }

    async fn update(&mut self) {
        let is_confirmed = key_marks::is_confirmed(&self.mirror);
        let state = self.mirror.snapshot();
        if let Some(active) = active(&self.name, &state).filter(|_| is_confirmed) {
            self.keys.marks().clear(&active).await;
        }
        self.keys.remember(versions(&self.name, &state)).await;
        if state.is_complete() {
            self.complete = state.view.changed();
        }
    }

    /// Whether the holder can start while no server answers.
    fn has_cache(&self) -> bool {
        self.kept.is_some()
            || self
                .reporter
                .as_ref()
                .is_some_and(HolderReporter::has_replica)
    }

    /// With a cache, a version counts only when it is on the disk.
    fn report(&self) -> Report {
        let mirror = &self.mirror;
        let subject = Subject::config(self.name.prefix());
        let cache = self.kept.as_ref().map(KeptMirror::cache_status);
        let mut report = match &cache {
            // Its revision is of another history, and would activate versions that it lacks.
            _ if mirror.is_reverted() => Report::rejected(subject, 0, 0, ""),
            Some(cache) => {
                Report::applied(subject, cache.revision.max(self.loaded).min(self.complete))
            }
            None => Report::applied(subject, self.complete),
        };
        let problem = mirror.problem().or(cache.and_then(|cache| cache.problem));
        let unreadable = self.keys.unreadable().problem(mirror);
        report.detail = problem.or(unreadable).unwrap_or_default();
        report.age = Some(mirror.age()).filter(|age| *age != Duration::MAX);
        report.offline = mirror.origin() == Origin::Disk;
        let item = |(version, day): (&u32, &jiff::civil::Date)| ReportItem {
            name: ItemKind::Decrypted.name().to_owned(),
            digest: version.to_be_bytes().into(),
            result: day.to_string(),
            failed: false,
        };
        if !self.has_cache() {
            report.items.push(ItemKind::MemoryOnly.into());
        }
        report.items.extend(self.uses.lock().iter().map(item));
        report
    }
}

fn active(name: &TransitName, state: &MirrorSnapshot) -> Option<KeyId> {
    let key =
        KeyVersions::read(name.clone(), state.view.iter().map(|entry| entry.stored())).ok()?;
    let entry = state.view.get(name.version_key(key.active).as_bytes())?;
    let secret = state.secrets.get(entry)?;
    Some(KeyId::Named(
        name.clone(),
        key.active,
        digest(secret.expose()),
    ))
}

/// The versions whose secrets have arrived.
pub(super) fn versions(name: &TransitName, state: &MirrorSnapshot) -> Vec<HeldKey> {
    let key = KeyVersions::read(name.clone(), state.view.iter().map(|entry| entry.stored()));
    let is_derived = Value::Boolean(key.is_ok_and(|key| key.is_derived));
    let version = |entry: &Arc<Entry>| {
        let ((name, number), secret) =
            (TransitName::of_key(&entry.key)?, state.secrets.get(entry)?);
        let id = KeyId::Named(name, number?, digest(secret.expose()));
        Some(HeldKey::new(
            &id,
            Some(entry),
            is_derived.clone(),
            secret.clone(),
        ))
    };
    state.view.iter().filter_map(version).collect()
}

const SAVE_INTERVAL: Duration = Duration::from_millis(100);
/// Unchanged reports are not sent again.
const INTERVAL: Duration = Duration::from_secs(2);
