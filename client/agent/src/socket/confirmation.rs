//! Linearizable reads from a mirror: a node only confirms that a folder is unchanged and allowed, and records the read.
//!
//! Concurrent reads share a call. A read joins only a call that has not been sent, so it sees every earlier write.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use holdfast_client::{
    Value,
    internal::forward::{Forwarding, to_wire},
};
use holdfast_model::layer::{Selector, split_name};
use holdfast_proto::{
    KeyRange, folder_versions::FolderVersions, limits, revert::version_digest, v1,
};
use http::uri::PathAndQuery;
use prost::Message as _;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
};
use tonic::{Code, Status};

use super::{
    Shared, Snapshot, forward,
    gateway::{TIMEOUT, decode},
};
use crate::values::secret_of;

/// The queue of the reads that wait for the next call.
pub(super) struct Confirmations(mpsc::Sender<(v1::FolderCopy, Waiting)>);

/// Receives the revision and the versions of the answer, too. It is dropped if the node cannot confirm anything.
type Waiting = oneshot::Sender<Result<(u64, FolderVersions, v1::FolderConfirmation), Status>>;

impl Confirmations {
    pub(super) fn start(shared: Arc<Shared>, tasks: &mut JoinSet<()>) -> Self {
        let (sender, mut queue) = mpsc::channel(MAX_BATCH);
        tasks.spawn(async move {
            let mut batch = Vec::new();
            while queue.recv_many(&mut batch, MAX_BATCH).await > 0 {
                let mut call = Box::pin(confirm(Arc::clone(&shared), std::mem::take(&mut batch)));
                if tokio::time::timeout(MAX_DELAY, &mut call).await.is_err() {
                    tokio::spawn(call);
                }
            }
        });
        Self(sender)
    }

    /// `None` if the folder has to be read from a node.
    pub(super) async fn read(
        &self,
        shared: &Shared,
        prefix: &str,
        caller: &str,
        selector: &Selector,
    ) -> Result<Option<Snapshot>, Status> {
        let Some((copy, snapshot)) = copy(shared, prefix, caller, selector) else {
            return Ok(None);
        };
        let (waiting, answer) = oneshot::channel();
        drop(self.0.send((copy, waiting)).await);
        let (revision, versions, confirmation) = answer.await.ok().transpose()?.unwrap_or_default();
        Ok(confirmation.unchanged.then_some(Snapshot {
            revision,
            versions,
            last_deletion: confirmation.last_deletion,
            ..snapshot
        }))
    }
}

/// The folder in a mirror, with the secrets that apply on this node, if they have all arrived.
fn copy(
    shared: &Shared,
    prefix: &str,
    caller: &str,
    selector: &Selector,
) -> Option<(v1::FolderCopy, Snapshot)> {
    let range = KeyRange::prefix(prefix);
    let mirror = shared.mirrors.revealing(&range)?;
    let (view, mut snapshot, mut chosen) = (mirror.view(), Snapshot::default(), BTreeMap::new());
    let mut copy = v1::FolderCopy {
        folder: range.start().clone(),
        generated_reason: caller.to_owned(),
        ..v1::FolderCopy::default()
    };
    let fields = view
        .range(&range)
        .filter(|entry| !entry.key.as_bytes()[prefix.len()..].contains(&b'/'));
    for (index, entry) in (0..).zip(fields) {
        let wire = to_wire(entry);
        copy.digest =
            copy.digest
                .wrapping_add(version_digest(&wire.key, wire.modified, wire.at_ms));
        snapshot.entries.push(wire);
        if let Some(Ok((name, layer))) = entry.key.as_str().map(split_name)
            && let Some(rank) = selector.rank(&layer, false)
            && chosen.get(name).is_none_or(|(other, _, _)| *other <= rank)
        {
            chosen.insert(name, (rank, index, entry));
        }
    }
    for (_, index, entry) in chosen.into_values() {
        if matches!(entry.value, Some(Value::Sealed(_))) {
            let secret = secret_of(&mirror, entry)?.secret().clone();
            snapshot.plaintexts.insert(entry.key.to_bytes(), secret);
            copy.secrets.push(index);
        }
    }
    copy.secrets.sort_unstable();
    Some((copy, snapshot))
}

async fn confirm(shared: Arc<Shared>, batch: Vec<(v1::FolderCopy, Waiting)>) {
    let (copies, waiting): (_, Vec<_>) = batch.into_iter().unzip();
    let path = PathAndQuery::from_static(METHOD);
    let how = Forwarding {
        // Each node counts repetitions by itself, so always asking the same one writes the fewest records.
        to_leader: true,
        is_local: false,
        waits: false,
        is_isolated: false,
        timeout: TIMEOUT,
    };
    let message = v1::ConfirmFoldersRequest { copies }.encode_to_vec().into();
    let response = forward::send(&shared, &path, message, how).await;
    let response = response.map_err(|error| forward::failed(&shared, error, false, String::new()));
    match response.and_then(decode::<v1::ConfirmFoldersResponse>) {
        Ok(response) => {
            let versions = FolderVersions::from(response.version_skips);
            for (read, confirmation) in waiting.into_iter().zip(response.confirmations) {
                drop(read.send(Ok((response.revision, versions.clone(), confirmation))));
            }
        }
        Err(status) if status.code() == Code::Unavailable => {
            for read in waiting {
                drop(read.send(Err(status.clone())));
            }
        }
        // Each read then gets its own answer or error.
        Err(_) => {}
    }
}

pub(super) const METHOD: &str = "/holdfast.v1.Secrets/ConfirmFolders";
const MAX_BATCH: usize = limits::TRANSACTION_OPERATIONS;
/// How long reads gather behind a call. On a slow link, calls overlap instead.
const MAX_DELAY: Duration = Duration::from_millis(5);
