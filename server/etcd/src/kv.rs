//! The etcd KV service.

use std::sync::Arc;

use holdfast_core::ReplyBody;
use holdfast_kernel::{
    access::Caller,
    admission::{Actor, Body, Change},
    api::request::unpack,
    context::deadline,
};
use holdfast_proto::{
    etcd::etcdserverpb::{
        CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
        PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse, kv_server::Kv,
    },
    log::v1 as log,
    v1,
};
use tonic::{Request, Response, Status};

use super::{EtcdApi, check, convert, error, transaction::put};

/// `etcdserverpb.KV` of one node.
pub(super) struct KvService(pub(super) Arc<EtcdApi>);

#[tonic::async_trait]
impl Kv for KvService {
    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let answer = self.0.range(&caller, request, deadline).await?;
        Ok(Response::new(answer))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        check::put(&request)?;
        self.0
            .allow_write(&convert::range(&request.key, &bytes::Bytes::new()))?;
        let change = Change::Put(log::Put {
            put: Some(put(request)),
            expected: None,
        });
        let reply = self
            .0
            .write(Actor::Client(caller), change, deadline)
            .await?;
        let ReplyBody::Put(result) = reply.body else {
            return Err(error::unexpected());
        };
        Ok(Response::new(PutResponse {
            header: self.0.header(reply.revision),
            prev_kv: result.previous.as_ref().map(convert::found),
        }))
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        check::delete(&request)?;
        self.0
            .allow_write(&convert::range(&request.key, &request.range_end))?;
        let change = Change::Delete(log::Delete {
            delete: Some(v1::DeleteOperation {
                range: Some(convert::wire_range(request.key, request.range_end)),
                previous: request.prev_kv,
            }),
            expected: None,
        });
        let reply = self
            .0
            .write(Actor::Client(caller), change, deadline)
            .await?;
        let ReplyBody::Delete(result) = reply.body else {
            return Err(error::unexpected());
        };
        Ok(Response::new(DeleteRangeResponse {
            header: self.0.header(reply.revision),
            deleted: convert::signed(result.deleted),
            prev_kvs: result.previous.iter().map(convert::found).collect(),
        }))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let answer = self.0.transact(&caller, request, deadline).await?;
        Ok(Response::new(answer))
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let deadline = deadline::of(request.metadata());
        let caller = Caller::of(&request);
        let body = Body::Compact(log::Compact {
            only_for_etcd: true,
            revision: u64::try_from(request.into_inner().revision).unwrap_or(0),
        });
        let reply = self.0.propose(caller.author(), body, deadline).await?;
        Ok(Response::new(CompactionResponse {
            header: self.0.header(reply.revision),
        }))
    }
}
