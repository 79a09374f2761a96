//! The last good states in a replica's folder. A slot is also in memory while a handle claims it, or its file is behind.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::PathBuf,
    sync::Arc,
};

use holdfast_seal::SymmetricKey;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::{gate::Gate, name::SlotName};
use crate::{
    Client, Mirror,
    cache::{Cache, CacheError, CacheStatus, Review, SavedState},
};

/// The slots of all prefixes.
pub(super) struct Slots {
    pub(super) folder: PathBuf,
    key: SymmetricKey,
    pub(super) gate: Gate,
    in_memory: Mutex<BTreeMap<SlotName, Slot>>,
    changed: Notify,
}

#[derive(Default)]
struct Slot {
    state: Option<SavedState>,
    /// Whether the file has another state.
    is_unsaved: bool,
    /// The mirror of the handle that claims it.
    holder: Option<Mirror>,
    status: Arc<watch::Sender<CacheStatus>>,
}

impl Slots {
    pub(super) fn new(folder: PathBuf, key: SymmetricKey, gate: Gate) -> Self {
        Self {
            folder,
            key,
            gate,
            in_memory: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// The slots that have a state. Blocks.
    pub(super) fn names(&self) -> BTreeSet<SlotName> {
        if self.gate.is_closed() {
            return BTreeSet::new();
        }
        // First, because a slot leaves the memory only after its file was written.
        let mut names: BTreeSet<_> = self.in_memory.lock().keys().copied().collect();
        let files = self.folder.read_dir().into_iter().flatten().flatten();
        names.extend(files.filter_map(|file| SlotName::of_file(&file.path())));
        names
    }

    /// Blocks.
    pub(super) fn read(&self, name: SlotName) -> Result<SavedState, CacheError> {
        if let Some(slot) = self.in_memory.lock().get(&name) {
            return slot.state.clone().ok_or(CacheError::Missing);
        }
        Ok(SavedState::of_cached(&self.file(name).load_unmarked()?))
    }

    /// Takes a slot with the state that it was last seen to have. `None`: another handle has it.
    pub(super) fn claim(
        &self,
        name: SlotName,
        seen: Option<&SavedState>,
        mirror: &Mirror,
    ) -> Option<Arc<watch::Sender<CacheStatus>>> {
        let mut slots = self.in_memory.lock();
        let slot = slots.entry(name).or_insert_with(|| Slot {
            // The file may have changed since.
            is_unsaved: seen.is_some(),
            ..Slot::of(seen.cloned())
        });
        if slot.holder.is_some() {
            return None;
        }
        slot.holder = Some(mirror.clone());
        Some(Arc::clone(&slot.status))
    }

    pub(super) fn release(&self, name: SlotName) {
        let mut slots = self.in_memory.lock();
        if let Some(slot) = slots.get_mut(&name) {
            slot.holder = None;
        }
        self.changed.notify_one();
    }

    pub(super) fn claimed(&self) -> Vec<(SlotName, Mirror)> {
        let slots = self.in_memory.lock();
        let holder = |(name, slot): (&SlotName, &Slot)| Some((*name, slot.holder.clone()?));
        slots.iter().filter_map(holder).collect()
    }

    /// Whether a handle has the slot, or has just had it.
    pub(super) fn is_in_use(&self, name: SlotName) -> bool {
        self.in_memory.lock().contains_key(&name)
    }

    /// Replaces the state of a claimed slot. Never blocks.
    pub(super) fn keep(&self, name: SlotName, state: SavedState) {
        let mut slots = self.in_memory.lock();
        let slot = slots.entry(name).or_default();
        slot.is_unsaved |= !slot.has(&state);
        slot.state = Some(state);
        self.changed.notify_one();
    }

    pub(super) async fn until_changed(&self) {
        self.changed.notified().await;
    }

    pub(super) async fn write_all(self: &Arc<Self>) {
        let due = |(name, slot): (&SlotName, &Slot)| slot.is_due().then_some(*name);
        let names: Vec<_> = self.in_memory.lock().iter().filter_map(due).collect();
        for name in names {
            self.change(move |slots| slots.write(name)).await;
        }
    }

    /// Removes from a slot what the cluster has withdrawn.
    pub(super) async fn review(
        self: &Arc<Self>,
        name: SlotName,
        client: &Client,
        mirrors: &[Mirror],
    ) {
        let Some(Ok(state)) = self.blocking(move |slots| slots.read(name)).await else {
            return;
        };
        let rest = match state.review(client, mirrors).await {
            Review::Unchanged => return,
            Review::Reduced(rest) => Some(rest),
            Review::Void => None,
        };
        self.change(move |slots| slots.reduce(name, &state, rest))
            .await;
    }

    /// Changes files on a thread that may block. Does nothing after the node has stopped.
    pub(super) async fn change(self: &Arc<Self>, work: impl FnOnce(&Self) + Send + 'static) {
        let passing = |slots: &Self| drop(slots.gate.pass(|| work(slots)));
        self.blocking(passing).await;
    }

    /// `None`: the runtime shuts down.
    pub(super) async fn blocking<R: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> R + Send + 'static,
    ) -> Option<R> {
        let this = Arc::clone(self);
        tokio::task::spawn_blocking(move || work(&this)).await.ok()
    }

    /// Brings the file up to date. Call it within [`Self::change`].
    pub(super) fn write(&self, name: SlotName) {
        let take = |slot: &mut Slot| (slot.state.clone(), std::mem::take(&mut slot.is_unsaved));
        let Some((state, is_unsaved)) = self.in_memory.lock().get_mut(&name).map(take) else {
            return;
        };
        let written = match &state {
            _ if !is_unsaved => Ok(()),
            Some(state) => self.file(name).save_unmarked(&state.to_cached(0)),
            None => self.file(name).discard(),
        };
        let mut slots = self.in_memory.lock();
        let Some(slot) = slots.get_mut(&name) else {
            return;
        };
        slot.record(written.map(|()| state.as_ref().map_or(0, SavedState::revision)));
        if slot.is_unsaved {
            self.changed.notify_one();
        } else if slot.holder.is_none() {
            slots.remove(&name);
        }
    }

    /// Does nothing if a handle has replaced the state since its review. Call it within [`Self::change`].
    pub(super) fn reduce(&self, name: SlotName, reviewed: &SavedState, rest: Option<SavedState>) {
        let current = self.read(name).ok();
        let mut slots = self.in_memory.lock();
        let slot = slots.entry(name).or_insert_with(|| Slot::of(current));
        if slot.has(reviewed) {
            slot.state = rest;
            slot.is_unsaved = true;
        }
        drop(slots);
        self.write(name);
    }

    /// Empties a slot whose state the cluster has lost. Its file stays under another name, because it may be the last copy. Call
    /// it within [`Self::change`].
    pub(super) fn set_aside(&self, name: SlotName, lost: &SavedState) {
        let (path, revision) = (self.path(name), lost.revision());
        let kept = path.with_extension(format!("{revision}.lost"));
        match fs::rename(&path, &kept) {
            Ok(()) => tracing::error!(
                revision, file = %kept.display(),
                "the cluster has lost settings that this replica had; their cache stays in this file"
            ),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return tracing::warn!(%error, "a cache cannot be set aside"),
        }
        self.reduce(name, lost, None);
    }

    pub(super) fn path(&self, name: SlotName) -> PathBuf {
        self.folder.join(name.file())
    }

    fn file(&self, name: SlotName) -> Cache {
        Cache::of_replica(self.path(name), &self.key, self.gate.clone())
    }
}

impl Slot {
    fn of(saved: Option<SavedState>) -> Self {
        Self {
            state: saved,
            ..Self::default()
        }
    }

    /// Whether [`Slots::write`] would write it, release it or change its status.
    fn is_due(&self) -> bool {
        let revision = self.state.as_ref().map_or(0, SavedState::revision);
        self.is_unsaved || self.holder.is_none() || self.status.borrow().revision != revision
    }

    fn has(&self, state: &SavedState) -> bool {
        let own = self.state.as_ref();
        own.is_some_and(|own| own.has_same_content(state))
    }

    /// Takes the revision that the file has now, or why it was not written.
    fn record(&mut self, written: Result<u64, CacheError>) {
        self.is_unsaved |= written.is_err();
        self.status.send_modify(|status| match written {
            Ok(revision) => (status.revision, status.problem) = (revision, None),
            Err(error) => {
                let problem = error.to_string();
                if status.problem.as_ref() != Some(&problem) {
                    tracing::warn!(problem, "the cache cannot be written");
                }
                status.problem = Some(problem);
            }
        });
    }
}
