//! `Maintenance.Snapshot`: a backup, which `kvd restore` accepts.
//!
//! It ends like an etcd snapshot, because `etcdctl snapshot save` checks that: zeros up to a whole
//! sector, then the SHA-256 of everything before. `BackupReader` ignores both.

use std::{fs::File, io::Read as _, sync::Arc};

use bytes::Bytes;
use futures::{Stream, future::BoxFuture, stream};
use holdfast_kernel::{api::history::on_blocking_thread, context::NodeContext};
use holdfast_proto::etcd::etcdserverpb::SnapshotResponse;
use sha2::{Digest as _, Sha256};
use tonic::{Code, Status};

use super::EtcdApi;

/// Makes a backup that the node does not keep, and returns the open file with its length.
pub type MakeBackup = fn(Arc<NodeContext>) -> BoxFuture<'static, Result<(File, u64), Status>>;

/// Makes a backup of the current state and streams it in chunks. The node does not keep it.
pub(super) async fn stream(
    api: &Arc<EtcdApi>,
    version: &'static str,
) -> Result<impl Stream<Item = Result<SnapshotResponse, Status>> + Send + use<>, Status> {
    let (file, left) = (api.make_backup)(api.context.clone()).await?;
    let chunks = Chunks {
        api: api.clone(),
        version,
        file,
        left,
        padding: left.next_multiple_of(SECTOR_BYTES) - left,
        sent: Some(Sha256::new()),
    };
    Ok(stream::try_unfold(chunks, Chunks::next))
}

struct Chunks {
    api: Arc<EtcdApi>,
    version: &'static str,
    file: File,
    /// Bytes of the snapshot that are not sent yet.
    left: u64,
    padding: u64,
    /// The hash of everything sent. `None` after the checksum has been sent.
    sent: Option<Sha256>,
}

impl Chunks {
    async fn next(mut self) -> Result<Option<(SnapshotResponse, Self)>, Status> {
        let Some(mut sent) = self.sent.take() else {
            return Ok(None);
        };
        let blob = if self.left > 0 {
            let chunk;
            (chunk, self) = on_blocking_thread(move || self.read()).await?;
            sent.update(&chunk);
            self.sent = Some(sent);
            chunk
        } else {
            let mut tail = vec![0; usize::try_from(self.padding).unwrap_or_default()];
            sent.update(&tail);
            tail.extend_from_slice(&sent.finalize());
            Bytes::from(tail)
        };
        let tail_bytes = match self.sent {
            Some(_) => self.padding + CHECKSUM_BYTES,
            None => 0,
        };
        let response = SnapshotResponse {
            header: self.api.header_now(),
            remaining_bytes: self.left + tail_bytes,
            blob,
            version: self.version.to_owned(),
        };
        Ok(Some((response, self)))
    }

    fn read(mut self) -> Result<(Bytes, Self), Status> {
        let size = self.left.min(CHUNK_BYTES);
        let mut chunk = Vec::with_capacity(usize::try_from(size).unwrap_or_default());
        match (&self.file).take(size).read_to_end(&mut chunk) {
            Ok(read) if read > 0 => {
                self.left = self.left.saturating_sub(read as u64);
                Ok((Bytes::from(chunk), self))
            }
            _ => Err(Status::new(
                Code::DataLoss,
                "could not read the snapshot to its end; request it again",
            )),
        }
    }
}

const CHUNK_BYTES: u64 = 64 * 1024;
/// etcd's client expects the size of a database to be a multiple of this.
const SECTOR_BYTES: u64 = 512;
const CHECKSUM_BYTES: u64 = 32;
