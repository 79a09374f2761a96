//! The slots that no handle claims: they lose what the cluster withdraws, and are removed in the end.
//!
//! Only the time in which the node runs counts. So neither a machine that was switched off nor a wrong clock loses a state.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use holdfast_os::guarded_fs;

use super::{name::SlotName, slots::Slots};
use crate::{Client, cache::file::create_private};

/// Never returns.
pub(super) async fn sweep(slots: &Arc<Slots>, client: &Client) {
    loop {
        slots.change(remove_obsolete).await;
        for name in slots.blocking(unclaimed).await.unwrap_or_default() {
            slots.review(name, client, &[]).await;
        }
        tokio::time::sleep(MINUTE).await;
        slots.change(count_minute).await;
    }
}

/// Starts the count again.
pub(super) fn record_use(slots: &Slots, name: SlotName) {
    remove(&counter(slots, name));
}

fn unclaimed(slots: &Slots) -> Vec<SlotName> {
    let names = slots.names().into_iter();
    names.filter(|name| !slots.is_in_use(*name)).collect()
}

/// Without a sync: a count that is lost only keeps the state longer.
fn count_minute(slots: &Slots) {
    for name in unclaimed(slots) {
        let minutes = unused_minutes(slots, name).saturating_add(1);
        let file = create_private(&counter(slots, name));
        drop(file.and_then(|mut file| file.write_all(minutes.to_string().as_bytes())));
    }
}

fn remove_obsolete(slots: &Slots) {
    let names = unclaimed(slots);
    let old_builds = old_builds(slots, &names);
    for name in names {
        if unused_minutes(slots, name) >= MAX_UNUSED_MINUTES
            || old_builds.contains(&(name.prefix, name.build))
        {
            let path = slots.path(name);
            remove(&path.with_extension("state-new"));
            remove(&counter(slots, name));
            remove(&path);
        }
    }
}

/// Each prefix with the earlier builds that were not among the last to write it.
fn old_builds(slots: &Slots, names: &[SlotName]) -> BTreeSet<(u64, u64)> {
    let mut earlier: Vec<_> = names
        .iter()
        .filter(|name| !name.is_of_this_build())
        .collect();
    let written = |name: SlotName| slots.path(name).metadata()?.modified();
    earlier.sort_by_cached_key(|name| Reverse(written(**name).unwrap_or(SystemTime::UNIX_EPOCH)));
    let mut recent = BTreeMap::<u64, BTreeSet<u64>>::new();
    let mut old = BTreeSet::new();
    for name in earlier {
        let builds = recent.entry(name.prefix).or_default();
        if builds.len() < MAX_EARLIER_BUILDS {
            builds.insert(name.build);
        } else if !builds.contains(&name.build) {
            old.insert((name.prefix, name.build));
        }
    }
    old
}

fn unused_minutes(slots: &Slots, name: SlotName) -> u32 {
    let text = guarded_fs::open(counter(slots, name)).and_then(std::io::read_to_string);
    text.ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn counter(slots: &Slots, name: SlotName) -> PathBuf {
    slots.path(name).with_extension("unused")
}

/// After a failure, the next sweep tries again.
fn remove(path: &Path) {
    drop(guarded_fs::entry(path).and_then(fs::remove_file));
}

const MINUTE: Duration = Duration::from_secs(60);
/// 30 days.
const MAX_UNUSED_MINUTES: u32 = 30 * 24 * 60;
const MAX_EARLIER_BUILDS: usize = 3;
