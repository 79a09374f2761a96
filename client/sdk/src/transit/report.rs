//! Tells the cluster which versions of a key this process has, and with which it has decrypted.

use std::{sync::Arc, time::Duration};

use holdfast_model::{lost_key::KeyId, transit::DECRYPTED_ITEM};
use holdfast_seal::transit::digest;

use super::{KeyVersions, TransitName, key::Uses};
use crate::{
    Entry, KeptMirror, Mirror, Origin, Report, ReportItem, Reporter, Subject, Value,
    config::{
        held_keys::{HeldKey, HeldKeys},
        mirror::MirrorSnapshot,
    },
};

/// Also maintains `keys`, and keeps the cache open. With a cache, a version counts only when it is on the disk.
pub(super) async fn run(
    reporter: Option<Reporter>,
    name: TransitName,
    mirror: Mirror,
    kept: Option<KeptMirror>,
    uses: Uses,
    mut keys: HeldKeys,
) {
    let prefix = name.prefix();
    let (mut changes, mut held) = (mirror.watch_from(0), 0);
    let loaded = kept
        .as_ref()
        .filter(|kept| kept.is_kept())
        .map_or(0, |_| mirror.view().changed());
    loop {
        let state = mirror.snapshot();
        keys.remember(versions(&name, &state)).await;
        if state.is_complete() {
            held = state.view.changed();
        }
        let cache = kept.as_ref().map(KeptMirror::cache_status);
        let saved = cache
            .as_ref()
            .map_or(held, |cache| cache.revision.max(loaded).min(held));
        let mut report = if mirror.is_reverted() {
            // Its revision is of another history, and would activate versions that it lacks.
            Report::rejected(Subject::config(&prefix), 0, 0, "")
        } else {
            Report::applied(Subject::config(&prefix), saved)
        };
        let problem = mirror.problem().or(cache.and_then(|cache| cache.problem));
        let is_saving = saved < held && problem.is_none();
        let unreadable = keys
            .problem()
            .filter(|_| mirror.revision() >= RESTORED_REVISION);
        report.detail = problem.or(unreadable).unwrap_or_default();
        report.age = Some(mirror.age()).filter(|age| *age != Duration::MAX);
        report.offline = mirror.origin() == Origin::Disk;
        let item = |(version, day): (&u32, &jiff::civil::Date)| ReportItem {
            name: DECRYPTED_ITEM.to_owned(),
            digest: version.to_be_bytes().into(),
            result: day.to_string(),
            failed: false,
        };
        report.items = uses.lock().iter().map(item).collect();
        if let Some(reporter) = &reporter {
            reporter.tell(report);
        }
        keys.review(mirror.is_allowed()).await;
        let wait = if is_saving { SAVE_INTERVAL } else { INTERVAL };
        if tokio::time::timeout(wait, changes.changed()).await == Ok(false) {
            return;
        }
    }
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

/// A cluster below this revision was never restored or recovered.
const RESTORED_REVISION: u64 = 1 << 32;
const SAVE_INTERVAL: Duration = Duration::from_millis(100);
/// Unchanged reports are not sent again.
const INTERVAL: Duration = Duration::from_secs(2);
