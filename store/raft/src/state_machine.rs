//! The state machine that consensus drives, backed by the store.
//!
//! Entries are applied in batches, and proposers are answered after
//! their batch. Readers use the store directly.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use holdfast_core::{Context, Reply};
use holdfast_disk::{CommandBatch, IncomingSnapshot, SnapshotFile, SnapshotJob, Store};
use holdfast_proto::log::v1 as wire;
use openraft::storage::RaftStateMachine;
use prost::Message as _;
use tokio::sync::watch;

use crate::{
    cooperative_yield::cooperative_yield,
    progress::Progress,
    record::{meta_from_wire, meta_to_wire},
    snapshot::{NewestSnapshot, SnapshotBuilder, SnapshotData},
    types::{
        ApplyResponder, EntryResponder, LogId, Payload, Response, Snapshot, SnapshotMeta,
        StoredMembership, Types,
    },
};

/// Most entries applied under one lock.
const MAX_BATCH: usize = 512;

/// Owned by a task of consensus. Shares the store with readers.
pub(crate) struct StateMachine {
    store: Store,
    progress: Arc<Progress>,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    newest: NewestSnapshot,
}

impl StateMachine {
    /// `meta` is the description in the snapshot that the store has loaded, if any.
    pub(crate) fn new(
        store: Store,
        progress: Arc<Progress>,
        meta: Option<Bytes>,
    ) -> Result<Self, io::Error> {
        let meta = meta.map(decode_meta).transpose()?;
        let newest = NewestSnapshot::default();
        if let Some((meta, file)) = meta.clone().zip(store.newest_snapshot()) {
            newest.replace(meta, file);
        }
        let meta = meta.unwrap_or_default();
        progress.reset(meta.last_log_id);
        Ok(Self {
            store,
            progress,
            last_applied: meta.last_log_id,
            membership: meta.last_membership,
            newest,
        })
    }

    /// A snapshot of the current state, to be written on another thread.
    pub(crate) fn prepare_snapshot(&self) -> (SnapshotMeta, SnapshotJob) {
        let meta = SnapshotMeta {
            last_log_id: self.last_applied,
            last_membership: self.membership.clone(),
        };
        let header = meta_to_wire(&meta).encode_to_vec();
        let job = self.store.prepare_snapshot(header.into());
        (meta, job)
    }

    /// A snapshot was written and synced.
    pub(crate) fn snapshot_written(&self, meta: SnapshotMeta, file: SnapshotFile) {
        self.newest.advance(meta, file);
    }

    /// Applies a batch and answers its proposers.
    async fn apply_batch(&mut self, batch: &mut Batch) -> Result<(), io::Error> {
        let Some(last) = batch.last.take() else {
            return Ok(());
        };
        let commands = CommandBatch::decode(batch.commands.drain(..));
        let mut replies = apply_commands(&self.store, commands).await?.into_iter();
        self.last_applied = Some(last);
        for entry in batch.entries.drain(..) {
            let reply = if entry.is_command {
                Some(replies.next().ok_or_else(|| {
                    io::Error::other("the store returned fewer replies than commands")
                })?)
            } else {
                None
            };
            if let Some(responder) = entry.responder {
                responder.send(Response(reply));
            }
        }
        self.progress
            .advance(last, std::mem::take(&mut batch.bytes));
        Ok(())
    }
}

/// Long work must not delay the heartbeats, which this thread sends and answers.
async fn apply_commands(store: &Store, commands: CommandBatch) -> Result<Vec<Reply>, io::Error> {
    store.ready_to_apply().await;
    if !commands.may_take_long() {
        return Ok(store.apply_batch(commands));
    }
    let store = store.clone();
    Ok(tokio::task::spawn_blocking(move || store.apply_batch(commands)).await?)
}

/// Notifies watchers of new revisions, after other ready tasks have run. This way a leader first tells its
/// followers of a commit, and their watchers are served at the same time as its own.
///
/// Between two groups of watchers other tasks and threads can run, among them the clients that read the
/// first events.
pub(crate) async fn notify_watchers(store: Store, mut applied: watch::Receiver<Option<LogId>>) {
    let policy = || store.read(|state| state.access().version());
    let mut known = policy();
    // The first round covers entries that were applied before this task started.
    loop {
        // It has no revision, but may end watches.
        if std::mem::replace(&mut known, policy()) != known {
            store.wake_watchers();
        }
        for group in 0..Store::WATCH_GROUPS {
            if store.notify_watchers(group) {
                tokio::task::yield_now().await;
                cooperative_yield();
            }
        }
        if applied.changed().await.is_err() {
            return;
        }
        tokio::task::yield_now().await;
        applied.mark_unchanged();
    }
}

/// Entries that are applied together.
#[derive(Default)]
struct Batch {
    commands: Vec<(Context, Bytes)>,
    entries: Vec<BatchEntry>,
    last: Option<LogId>,
    bytes: u64,
}

struct BatchEntry {
    is_command: bool,
    responder: Option<ApplyResponder>,
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder, io::Error>> + Unpin + Send,
    {
        let mut batch = Batch::default();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            batch.last = Some(entry.log_id);
            let is_command = match entry.payload {
                Payload::Blank => false,
                Payload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    false
                }
                Payload::Normal(record) => {
                    batch.bytes += record.bytes() as u64;
                    let (context, command) = record.command(&entry.log_id)?;
                    #[cfg(debug_assertions)]
                    let command = crate::faults::misapply(command);
                    batch.commands.push((context, command));
                    true
                }
            };
            batch.entries.push(BatchEntry {
                is_command,
                responder,
            });
            if batch.entries.len() >= MAX_BATCH {
                self.apply_batch(&mut batch).await?;
                tokio::task::yield_now().await;
            }
        }
        self.apply_batch(&mut batch).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        if force {
            // Consensus needs one at a start with a purged log and without a snapshot.
            return Some(self.get_snapshot_builder().await);
        }
        let (meta, file) = self.newest.get()?;
        Some(SnapshotBuilder::Written(meta, file))
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let (meta, job) = self.prepare_snapshot();
        SnapshotBuilder::Job(meta, Some(job), self.newest.clone())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let store = self.store.clone();
        tokio::task::spawn_blocking(move || {
            let incoming = match snapshot {
                SnapshotData::Received(incoming) => incoming,
                SnapshotData::File(file) => copy(&store, &file)?,
            };
            store.install(incoming).map_err(io::Error::other)
        })
        .await
        .map_err(io::Error::other)??;
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        if let Some(file) = self.store.newest_snapshot() {
            self.newest.replace(meta.clone(), file);
        }
        self.progress.reset(self.last_applied);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self.newest.get().map(|(meta, file)| Snapshot {
            meta,
            snapshot: SnapshotData::File(file),
        }))
    }
}

/// Copies a snapshot file into an incoming snapshot.
fn copy(store: &Store, file: &SnapshotFile) -> Result<IncomingSnapshot, io::Error> {
    use std::io::Read as _;

    let mut incoming = store.incoming_snapshot().map_err(io::Error::other)?;
    let mut source = std::fs::File::open(&file.path)?;
    let mut chunk = vec![0; 256 * 1024];
    loop {
        let read = source.read(&mut chunk)?;
        if read == 0 {
            return Ok(incoming);
        }
        incoming.write(&chunk[..read]).map_err(io::Error::other)?;
    }
}

fn decode_meta(header: Bytes) -> Result<SnapshotMeta, io::Error> {
    let meta = wire::SnapshotMeta::decode(header).map_err(io::Error::other)?;
    Ok(meta_from_wire(meta)?)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use holdfast_core::{Body, Command, Delete, DeleteOperation, Put, PutOperation};
    use holdfast_disk::StoreOptions;
    use holdfast_proto::{KeyRange, Timestamp};

    use super::*;

    fn put(store: &Store, index: u64) {
        let put = Put {
            put: PutOperation::new("key".try_into().unwrap(), "value".into()),
            expected: None,
        };
        let at = Timestamp::from_millis(index);
        let command = Command::internal("node/n1", Body::Put(put)).encode();
        store.apply([(Context { index, term: 1, at }, command)].into_iter());
    }

    #[test]
    fn a_deletion_of_a_range_leaves_the_thread_free() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(dir.path(), StoreOptions::default()).unwrap();
        put(&store, 1);
        let delete = Delete {
            delete: DeleteOperation {
                range: KeyRange::prefix("k"),
                previous: false,
            },
            expected: None,
        };
        let command = Command::internal("node/n1", Body::Delete(delete)).encode();
        let context = Context {
            index: 2,
            term: 1,
            at: Timestamp::from_millis(2),
        };
        let commands = CommandBatch::decode([(context, command)].into_iter());
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime
            .max_blocking_threads(1)
            .build()
            .unwrap()
            .block_on(async {
                // The deletion lasts until the only other thread is released.
                let (release, released) = std::sync::mpsc::channel::<()>();
                tokio::task::spawn_blocking(move || released.recv());
                let mut applying = std::pin::pin!(apply_commands(&store, commands));
                assert!(futures::poll!(&mut applying).is_pending());
                assert_eq!(store.applied(), 1);
                drop(release);
                assert_eq!(applying.await.unwrap().len(), 1);
            });
        assert!(store.read(|state| state.get(b"key").is_none()));
    }

    async fn wait_for(watcher: &mut watch::Receiver<u64>, newest: u64) {
        let notified = watcher.wait_for(|revision| *revision == newest);
        let notified = tokio::time::timeout(Duration::from_secs(10), notified).await;
        assert!(notified.is_ok_and(|seen| seen.is_ok()), "{newest}");
    }

    #[tokio::test]
    async fn all_watchers_hear_of_earlier_and_of_later_revisions() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(dir.path(), StoreOptions::default()).unwrap();
        let mut watchers = [(); 2 * Store::WATCH_GROUPS].map(|()| store.revisions());
        let (progress, applied) = watch::channel(None);
        put(&store, 1);
        tokio::spawn(notify_watchers(store.clone(), applied));
        for newest in [1, 2] {
            for watcher in &mut watchers {
                wait_for(watcher, newest).await;
            }
            put(&store, newest + 1);
            progress.send_replace(None);
        }
    }

    #[tokio::test]
    async fn watchers_of_a_group_run_before_the_next_group_is_notified() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(dir.path(), StoreOptions::default()).unwrap();
        let (mut first, mut second) = (store.revisions(), store.revisions());
        assert!(!first.same_channel(&second));
        let (_progress, applied) = watch::channel(None);
        put(&store, 1);
        let other = second.clone();
        let runs = tokio::spawn(async move {
            wait_for(&mut first, 1).await;
            other.has_changed().unwrap()
        });
        tokio::spawn(notify_watchers(store.clone(), applied));
        assert!(!runs.await.unwrap(), "the second was notified, too");
        wait_for(&mut second, 1).await;
    }
}
