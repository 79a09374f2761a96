//! The etcd Maintenance service: status, hashes and snapshots.

use std::{pin::Pin, sync::Arc};

use futures::Stream;
use holdfast_core::{ReadError, State};
use holdfast_kernel::{
    access::{Caller, Permit},
    api::history::on_blocking_thread,
    context::deadline,
    health,
};
use holdfast_proto::{
    KeyRange, NodeId, Revision,
    etcd::etcdserverpb::{
        AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, DowngradeRequest,
        DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse,
        MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest, SnapshotResponse, StatusRequest,
        StatusResponse, alarm_request::AlarmAction, maintenance_server::Maintenance,
    },
};
use holdfast_raft::ChangeError;
use tonic::{Request, Response, Status};

use super::{EtcdApi, convert, error, snapshot};

/// `etcdserverpb.Maintenance` of one node.
pub(super) struct MaintenanceService(pub(super) Arc<EtcdApi>);

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    /// There are no alarms: above a limit, writes are refused.
    async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        if request.get_ref().action() == AlarmAction::Activate {
            return Err(error::unimplemented(
                "alarms cannot be activated; to stop writes, deny them with `kvctl role set`. See docs/reference/etcd.md",
            ));
        }
        Ok(Response::new(AlarmResponse {
            header: self.0.header_now(),
            alarms: Vec::new(),
        }))
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        let context = &self.0.context;
        if Caller::of(&request).permit_now(context).is_empty() {
            return Ok(Response::new(StatusResponse {
                header: self.0.header(0),
                version: API_VERSION.to_owned(),
                leader: context.leadership().leader.map_or(0, |leader| leader.0),
                ..StatusResponse::default()
            }));
        }
        let replica = context.replica.status();
        let usage = context.read(State::usage);
        let size = convert::signed(usage.state_bytes);
        Ok(Response::new(StatusResponse {
            header: self.0.header_now(),
            version: API_VERSION.to_owned(),
            db_size: size,
            db_size_in_use: size,
            db_size_quota: convert::signed(holdfast_proto::limits::STATE_BYTES),
            leader: replica.leader.map_or(0, |leader| leader.0),
            raft_index: replica.committed.unwrap_or(0),
            raft_term: replica.term,
            raft_applied_index: context.replica.store().applied(),
            is_learner: replica.learners.contains(&context.id),
            errors: health::status::local(context).problems,
            storage_version: String::new(),
            downgrade_info: None,
        }))
    }

    /// Does nothing, because deleted data frees its space by itself. Like etcd's, the response has no
    /// header.
    async fn defragment(
        &self,
        _: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        Ok(Response::new(DefragmentResponse { header: None }))
    }

    /// Hashes the whole state. Members that have applied the same commands return the same hash.
    async fn hash(&self, _: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let (hash, revision) = self
            .0
            .context
            .read(|state| (state.hash(), state.revision()));
        Ok(Response::new(HashResponse {
            header: self.0.header(revision),
            hash: crc32fast::hash(hash.as_bytes()),
        }))
    }

    /// Hashes all keys at a revision. All members that can read it return the same hash.
    async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        let asked = u64::try_from(request.into_inner().revision).unwrap_or(0);
        let state = self.0.view();
        let (newest, compacted) = (state.revision(), state.compacted());
        let at = if asked == 0 { newest } else { asked };
        let hash = match Revision::new(at) {
            Some(revision) => {
                on_blocking_thread(move || {
                    hash_at(&state, revision).map_err(|error| error::not_readable(&error))
                })
                .await?
            }
            None => 0,
        };
        Ok(Response::new(HashKvResponse {
            header: self.0.header(newest),
            hash,
            compact_revision: convert::signed(compacted),
            hash_revision: convert::signed(at),
        }))
    }

    type SnapshotStream = Pin<Box<dyn Stream<Item = Result<SnapshotResponse, Status>> + Send>>;

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let deadline = deadline::of(request.metadata());
        // It contains every plaintext value.
        let may = |_: &State, permit: &Permit| permit.read(&KeyRange::all());
        self.0.permit(&Caller::of(&request), deadline, may).await?;
        let blobs = snapshot::stream(&self.0, API_VERSION).await?;
        Ok(Response::new(Box::pin(blobs)))
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let deadline = deadline::of(request.metadata());
        let context = &self.0.context;
        if context.leadership().leader != Some(context.id) {
            return Err(error::not_leader());
        }
        let target = NodeId(request.into_inner().target_id);
        if target != context.id {
            let moved = context
                .replica
                .transfer_leader(Some(target), deadline.into())
                .await;
            moved.map_err(|error| match error {
                ChangeError::NotLeader { .. } => error::not_leader(),
                ChangeError::NotMember { .. } => error::bad_transferee(),
                _ => error::timed_out(),
            })?;
        }
        Ok(Response::new(MoveLeaderResponse {
            header: self.0.header_now(),
        }))
    }

    async fn downgrade(
        &self,
        _: Request<DowngradeRequest>,
    ) -> Result<Response<DowngradeResponse>, Status> {
        Err(error::unimplemented(
            "downgrades are not supported; restore a backup of the older version",
        ))
    }
}

fn hash_at(state: &State, revision: Revision) -> Result<u32, ReadError> {
    let mut hasher = crc32fast::Hasher::new();
    for row in state.range_at(&KeyRange::all(), revision)? {
        hasher.update(row.key.as_bytes());
        for number in [
            row.meta.created.get(),
            row.meta.revision.get(),
            row.meta.version,
            convert::lease_number(row.meta.lease).cast_unsigned(),
        ] {
            hasher.update(&number.to_le_bytes());
        }
        // A reader of all other keys could test guesses against the sum.
        if !state.is_concealed(&row.key, &row.meta) {
            hasher.update(row.meta.digest.as_bytes());
        }
    }
    Ok(hasher.finalize())
}

/// The reported etcd version. Clients use it to detect features.
pub(super) const API_VERSION: &str = "3.6.0";
