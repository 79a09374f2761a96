//! The caches that the clients of an embedded replica keep in its folder, unless the program names a folder of its own.
//!
//! The replica has the newest state of everything. So these caches hold only what it may lack: the last good state of settings
//! and TLS certificates, and the held versions of keys with their marks.
//!
//! Invariants:
//! 1. A state of the replica that works is used. No cache can make a handle refuse the replica's history, and none that is
//!    newer than that history is deleted.
//! 2. Any handle may start from any state of its prefix, but it replaces only the state in its own [slot](name).
//! 3. The node writes accepted states in the background. A handle waits for the disk only at its start and at a rejection.
//! 4. The node's folder is locked, so the files need no locks. Every change passes the [`Gate`], which closes with the node.

mod claim;
mod earlier;
mod gate;
mod holder_reports;
mod marked;
mod name;
mod rejections;
mod slots;
mod transfer;
mod unused;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use holdfast_os::reserve::Reserve;
use holdfast_seal::SymmetricKey;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

pub(crate) use self::{
    claim::Claim,
    earlier::EarlierStates,
    gate::Gate,
    holder_reports::{HolderReports, HolderShare},
    name::Reader,
    rejections::ReportShare,
};
use self::{rejections::Rejections, slots::Slots};
use super::{Cache, REVIEW_INTERVAL, file, last_good::LastGood, mark_files::AllMarks};
use crate::Client;

/// The caches of one run of a node, which all its clients share.
pub struct ReplicaCaches {
    keys_folder: PathBuf,
    key: SymmetricKey,
    gate: Gate,
    /// Of the node, for marks.
    reserve: Reserve,
    slots: Arc<Slots>,
    key_files: Mutex<BTreeMap<String, KeyFile>>,
    marks: AllMarks,
    holder_reports: Arc<HolderReports>,
    rejections: Rejections,
}

/// The file with the versions of one key, which all its handles share.
pub(crate) type KeyFile = Arc<tokio::sync::Mutex<LastGood>>;

/// Closes the caches when the node's runtime ends.
struct CloseOnDrop(Arc<ReplicaCaches>);

impl ReplicaCaches {
    /// Creates nothing before the first use.
    pub fn new(folder: &Path, key: SymmetricKey, reserve: Reserve) -> Arc<Self> {
        let gate = Gate::default();
        Arc::new(Self {
            keys_folder: folder.join("keys"),
            slots: Arc::new(Slots::new(folder.join("states"), copy(&key), gate.clone())),
            key,
            gate,
            reserve,
            key_files: Mutex::default(),
            marks: AllMarks::default(),
            holder_reports: Arc::default(),
            rejections: Rejections::default(),
        })
    }

    /// The node's task. Dropping it closes the caches, and waits for a write that has begun. Call it in the node's runtime.
    pub fn run(self: Arc<Self>, client: Client) -> BoxFuture<'static, ()> {
        if let Some(member) = client.replica_name() {
            self.holder_reports.begin(client.reporter(member));
        }
        let closing = CloseOnDrop(self);
        Box::pin(async move {
            let this = closing.caches();
            tokio::join!(
                this.write_changes(),
                this.review_claimed(&client),
                unused::sweep(&this.slots, &client)
            );
        })
    }

    /// The newest revision of any last good state, or 0. The replica has had that revision.
    pub async fn newest_revision(&self) -> u64 {
        let newest = self.slots.blocking(|slots| {
            let states = slots.names().into_iter().flat_map(|name| slots.read(name));
            states.map(|state| state.revision()).max()
        });
        newest.await.flatten().unwrap_or(0)
    }

    /// Writes the states that still wait, before the node stops.
    pub async fn flush(&self) {
        self.slots.write_all().await;
    }

    pub(crate) fn key(&self) -> SymmetricKey {
        copy(&self.key)
    }

    pub(crate) fn gate(&self) -> &Gate {
        &self.gate
    }

    pub(crate) fn reserve(&self) -> &Reserve {
        &self.reserve
    }

    /// The folder of held keys and their marks.
    pub(crate) fn keys_folder(&self) -> &Path {
        &self.keys_folder
    }

    pub(crate) fn marks(&self) -> &AllMarks {
        &self.marks
    }

    pub(crate) fn holder_reports(&self) -> &Arc<HolderReports> {
        &self.holder_reports
    }

    pub(crate) fn report_share(&self, instance: String) -> ReportShare {
        ReportShare::new(&self.rejections, instance)
    }

    /// The file of held keys with this name, which all handles of that key share.
    pub(crate) async fn key_file(&self, client: &Client, name: &str) -> KeyFile {
        let unloaded = || KeyFile::new(LastGood::in_memory(client).into());
        let shared = {
            let mut files = self.key_files.lock();
            if self.gate.is_closed() {
                return unloaded();
            }
            Arc::clone(files.entry(name.to_owned()).or_insert_with(unloaded))
        };
        let mut loaded = shared.lock().await;
        if loaded.cache.is_none() {
            let path = self.keys_folder.join(file::name(ANY_CLUSTER, name));
            let cache = Cache::of_replica(path, &self.key, self.gate.clone());
            *loaded = LastGood::load(client, Ok(cache)).await;
        }
        drop(loaded);
        shared
    }

    /// Steady changes leave the disk to the replica's log nearly all the time.
    async fn write_changes(&self) {
        loop {
            self.slots.until_changed().await;
            let began = Instant::now();
            self.slots.write_all().await;
            sleep((began.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE)).await;
        }
    }

    async fn review_claimed(&self, client: &Client) {
        loop {
            sleep(REVIEW_INTERVAL).await;
            for (name, mirror) in self.slots.claimed() {
                // One that does not follow any more cannot tell which versions are current.
                let mirror = Some(mirror).filter(|mirror| mirror.failure().is_none());
                self.slots.review(name, client, mirror.as_slice()).await;
            }
        }
    }
}

impl CloseOnDrop {
    fn caches(&self) -> &ReplicaCaches {
        &self.0
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.gate.close();
        // They refer to clients, which refer to the caches.
        self.0.key_files.lock().clear();
        self.0.holder_reports.end();
    }
}

pub(super) fn copy(key: &SymmetricKey) -> SymmetricKey {
    SymmetricKey::from_slice(key.expose()).expect("it has the length of a key")
}

/// The recovery of a copy changes the cluster's id. The node's own key keeps other clusters apart.
pub(super) const ANY_CLUSTER: &str = "*";
const PAUSE_FACTOR: u32 = 50;
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(10);
