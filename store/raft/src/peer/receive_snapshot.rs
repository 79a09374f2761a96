//! Receives a snapshot from the leader and installs it.

use holdfast_disk::{SnapshotError, Store};
use holdfast_proto::peer::v1 as wire;
use tokio::task::spawn_blocking;
use tonic::{Status, Streaming};

use crate::{
    peer::forks::Forks,
    record::{meta_from_wire, vote_from_wire, vote_to_wire},
    snapshot::SnapshotData,
    types::{Raft, Snapshot, node_of},
};

/// Size of the pieces that are written to disk, bytes.
const WRITE_BYTES: usize = 4 * 1024 * 1024;

/// Writes the snapshot to disk and checks it before consensus hears of it, since a damaged one would stop this
/// node.
pub(crate) async fn receive(
    raft: &Raft,
    store: &Store,
    forks: &Forks,
    mut chunks: Streaming<wire::SnapshotChunk>,
) -> Result<wire::SnapshotResponse, Status> {
    let first = chunks
        .message()
        .await?
        .ok_or_else(|| Status::invalid_argument("the snapshot has no first chunk"))?;
    let vote = vote_from_wire(first.vote)
        .map_err(|_| Status::invalid_argument("the snapshot's first chunk has no vote"))?;
    forks.check(node_of(&vote)).map_err(Status::unavailable)?;
    let meta = first
        .meta
        .ok_or_else(|| Status::invalid_argument("the snapshot's first chunk has no description"))?;
    let creator = store.clone();
    let mut incoming = blocking(move || creator.incoming_snapshot()).await?;
    let mut parts = vec![first.data];
    let mut bytes = 0;
    loop {
        let chunk = chunks.message().await?;
        let is_last = chunk.is_none();
        if let Some(chunk) = chunk {
            bytes += chunk.data.len();
            parts.push(chunk.data);
        }
        if is_last || bytes >= WRITE_BYTES {
            let parts = std::mem::take(&mut parts);
            bytes = 0;
            incoming = blocking(move || {
                for part in parts {
                    incoming.write(&part)?;
                }
                Ok::<_, SnapshotError>(incoming)
            })
            .await?;
        }
        if is_last {
            break;
        }
    }
    let checker = store.clone();
    let incoming = blocking(move || checker.check(&incoming).map(|()| incoming)).await?;
    let snapshot = Snapshot {
        meta: meta_from_wire(meta).map_err(|error| Status::invalid_argument(error.to_string()))?,
        snapshot: SnapshotData::Received(incoming),
    };
    let answer = raft
        .install_full_snapshot(vote, snapshot)
        .await
        .map_err(|error| Status::unavailable(error.to_string()))?;
    Ok(wire::SnapshotResponse {
        vote: Some(vote_to_wire(&answer.vote)),
    })
}

async fn blocking<T, E>(work: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, Status>
where
    T: Send + 'static,
    E: std::fmt::Display + Send + 'static,
{
    spawn_blocking(work)
        .await
        .map_err(|_| Status::internal("writing the snapshot panicked"))?
        .map_err(|error| {
            tracing::warn!("a snapshot from the leader was not accepted: {error}");
            Status::unavailable("the snapshot could not be stored")
        })
}
