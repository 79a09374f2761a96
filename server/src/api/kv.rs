//! `holdfast.v1.Kv`: reads, writes and history.
//!
//! A write is one proposal, checked by [`admission`](holdfast_kernel::admission). A linearizable read is a barrier followed by a
//! local read. Older values are read from disk, on a blocking thread.

use std::{sync::Arc, time::Instant};

use holdfast_kernel::{
    access::Caller,
    admission::{
        Actor, Body, Change, Write, remarks,
        review::{self, Rehearsal},
    },
    api::{convert::unexpected, history, request::unpack, rollback},
    context::NodeContext,
    status::Reason,
};
use holdfast_proto::{
    limits,
    log::v1::{self as log, reply},
    v1::{self, kv_server::Kv},
};
use tonic::{Request, Response, Status};

use super::range;
use crate::features::{certificates::stored, changes::proposals};

/// `holdfast.v1.Kv` of one node.
pub(crate) struct KvService {
    context: Arc<NodeContext>,
}

impl KvService {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Self { context }
    }

    /// Fails as the caller's transactions would, one after the other.
    async fn rehearse(
        &self,
        batches: Vec<v1::TransactRequest>,
        encrypts_overrides: bool,
        rehearsal: Rehearsal,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<(), Status> {
        if batches.len() > limits::TRANSACTION_OPERATIONS {
            return Err(Reason::TooMany.status("the check has too many batches; split it"));
        }
        let mut writes = Vec::new();
        for batch in batches {
            let transaction = batch.transaction.unwrap_or_default();
            refuse_sealed(&transaction)?;
            writes.push(Write {
                ignores_schemas: batch.ignore_schemas,
                encrypts_overrides,
                ..Write::new(Actor::Client(caller.clone()), Change::Transact(transaction))
            });
        }
        self.context.barrier(deadline).await?;
        let (context, state) = (self.context.clone(), self.context.replica.store().view());
        history::on_blocking_thread(move || {
            Ok(review::rehearse_all(&context, state, &writes, rehearsal)?)
        })
        .await
    }
}

#[tonic::async_trait]
impl Kv for KvService {
    async fn range(
        &self,
        request: Request<v1::RangeRequest>,
    ) -> Result<Response<v1::RangeResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let response = range::range(&self.context, request, &caller, deadline).await?;
        Ok(Response::new(response))
    }

    async fn put(
        &self,
        request: Request<v1::PutRequest>,
    ) -> Result<Response<v1::PutResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let put = v1::PutOperation {
            key: request.key,
            value: request.value,
            lease: request.lease,
            previous: request.previous,
            keep_value: request.keep_value,
            keep_lease: request.keep_lease,
            replace_secret: request.replace_secret,
            ..v1::PutOperation::default()
        };
        let put = log::Put {
            put: Some(put),
            expected: request.expected,
        };
        let write = Write {
            request: request.request,
            note: request.note,
            ignores_schemas: request.ignore_schemas,
            ..Write::new(Actor::Client(caller), Change::Put(put))
        };
        let remarks = self.context.remarks(&write);
        let reply = self.context.write(write, deadline).await?.into_wire();
        let Some(reply::Body::Put(result)) = reply.body else {
            return Err(unexpected());
        };
        Ok(Response::new(v1::PutResponse {
            header: self.context.header_with(reply.revision, remarks),
            revision: reply.revision,
            previous: result.previous,
        }))
    }

    async fn delete(
        &self,
        request: Request<v1::DeleteRequest>,
    ) -> Result<Response<v1::DeleteResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let delete = v1::DeleteOperation {
            range: request.range,
            previous: request.previous,
        };
        let delete = log::Delete {
            delete: Some(delete),
            expected: request.expected,
        };
        let write = Write {
            request: request.request,
            note: request.note,
            ignores_schemas: request.ignore_schemas,
            ..Write::new(Actor::Client(caller), Change::Delete(delete))
        };
        let remarks = self.context.remarks(&write);
        let reply = self.context.write(write, deadline).await?.into_wire();
        let Some(reply::Body::Delete(result)) = reply.body else {
            return Err(unexpected());
        };
        Ok(Response::new(v1::DeleteResponse {
            header: self.context.header_with(reply.revision, remarks),
            revision: if result.deleted == 0 {
                0
            } else {
                reply.revision
            },
            deleted: result.deleted,
            previous: result.previous,
        }))
    }

    async fn transact(
        &self,
        request: Request<v1::TransactRequest>,
    ) -> Result<Response<v1::TransactResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let transaction = request.transaction.unwrap_or_default();
        refuse_sealed(&transaction)?;
        let write = Write {
            request: request.request,
            note: request.note,
            ignores_schemas: request.ignore_schemas,
            ..Write::new(Actor::Client(caller), Change::Transact(transaction))
        };
        let response = transact(&self.context, write, deadline).await?;
        Ok(Response::new(response))
    }

    async fn history(
        &self,
        request: Request<v1::HistoryRequest>,
    ) -> Result<Response<v1::HistoryResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let response = history::history(
            &self.context,
            request,
            &caller,
            stored::has_revoked,
            deadline,
        )
        .await?;
        Ok(Response::new(response))
    }

    async fn destroyed(
        &self,
        request: Request<v1::DestroyedRequest>,
    ) -> Result<Response<v1::DestroyedResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let response = history::destroyed(&self.context, request, &caller, deadline).await?;
        Ok(Response::new(response))
    }

    async fn diff(
        &self,
        request: Request<v1::DiffRequest>,
    ) -> Result<Response<v1::DiffResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let response = history::diff(&self.context, request, &caller, deadline).await?;
        Ok(Response::new(response))
    }

    async fn revision_at(
        &self,
        request: Request<v1::RevisionAtRequest>,
    ) -> Result<Response<v1::RevisionAtResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let response = history::revision_at(&self.context, request, &caller, deadline).await?;
        Ok(Response::new(response))
    }

    async fn rollback(
        &self,
        request: Request<v1::RollbackRequest>,
    ) -> Result<Response<v1::RollbackResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let response = rollback::rollback(&self.context, request, &caller, deadline).await?;
        Ok(Response::new(response))
    }

    async fn approve(
        &self,
        request: Request<v1::ApproveRequest>,
    ) -> Result<Response<v1::ApproveResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let response = proposals::approve(&self.context, request, &caller, deadline).await?;
        Ok(Response::new(response))
    }

    async fn preview_approval(
        &self,
        request: Request<v1::PreviewApprovalRequest>,
    ) -> Result<Response<v1::PreviewApprovalResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let response = proposals::preview(&self.context, &request.key, &caller, deadline).await?;
        Ok(Response::new(response))
    }

    async fn check(
        &self,
        request: Request<v1::CheckRequest>,
    ) -> Result<Response<v1::CheckResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        if !request.batches.is_empty() {
            let rehearsal = if request.as_reader {
                Rehearsal::AsReader
            } else {
                Rehearsal::AsWriter
            };
            self.rehearse(
                request.batches,
                request.encrypt_overrides,
                rehearsal,
                &caller,
                deadline,
            )
            .await?;
        }
        let transaction = request.transaction.unwrap_or_default();
        refuse_sealed(&transaction)?;
        let write = Write {
            encrypts_overrides: request.encrypt_overrides,
            ..Write::new(Actor::Client(caller), Change::Transact(transaction))
        };
        let problems = if request.only_remarks {
            self.context.barrier(deadline).await?;
            Vec::new()
        } else {
            self.context.preview(write.clone(), deadline).await?
        };
        let state = self.context.replica.store().view();
        let revision = state.revision();
        let remarks = history::on_blocking_thread(move || Ok(remarks::of_write(&state, &write)));
        Ok(Response::new(v1::CheckResponse {
            header: self.context.header_with(revision, remarks.await?),
            problems,
        }))
    }

    async fn compact(
        &self,
        request: Request<v1::CompactRequest>,
    ) -> Result<Response<v1::CompactResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let author = caller.author().to_string();
        let compact = |revision| {
            Body::Compact(log::Compact {
                revision,
                only_for_etcd: false,
            })
        };
        // In steps, so that other writes are applied in between.
        loop {
            self.context.barrier(deadline).await?;
            let Some(step) = self
                .context
                .read(|state| state.compaction_step(request.revision))
            else {
                break;
            };
            let done = self
                .context
                .propose_for(author.clone(), compact(step), deadline);
            match done.await {
                // A repeat of this request may have been faster.
                Err(status) if !Reason::Compacted.is_of(&status) => return Err(status),
                _ => {}
            }
        }
        let body = compact(request.revision);
        let reply = self
            .context
            .propose(request.request, author, body, deadline)
            .await?;
        Ok(Response::new(v1::CompactResponse {
            header: self.context.header(reply.revision),
        }))
    }

    async fn set_retention(
        &self,
        request: Request<v1::SetRetentionRequest>,
    ) -> Result<Response<v1::SetRetentionResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let author = caller.author().to_string();
        let body = Body::SetRetention(log::SetRetention {
            prefix: request.prefix,
            retention: request.retention,
        });
        let reply = self
            .context
            .propose(request.request, author, body, deadline)
            .await?;
        Ok(Response::new(v1::SetRetentionResponse {
            header: self.context.header(reply.revision),
        }))
    }
}

/// Applies a write that is a transaction.
pub(super) async fn transact(
    context: &Arc<NodeContext>,
    write: Write,
    deadline: Instant,
) -> Result<v1::TransactResponse, Status> {
    let if_held = context.remarks(&write);
    let otherwise = context.remarks_on_other_branch(&write);
    let reply = context.write(write, deadline).await?.into_wire();
    let Some(reply::Body::Transact(result)) = reply.body else {
        return Err(unexpected());
    };
    let remarks = if result.succeeded { if_held } else { otherwise };
    Ok(v1::TransactResponse {
        header: context.header_with(reply.revision, remarks),
        revision: reply.revision,
        result: Some(result),
    })
}

/// Clients may not supply ciphertext: a node encrypts secrets.
pub(super) fn refuse_sealed(transaction: &v1::Transaction) -> Result<(), Status> {
    use v1::operation::Operation as Kind;
    let steps = transaction.then.iter().chain(&transaction.otherwise);
    for step in steps.filter_map(|step| step.operation.as_ref()) {
        match step {
            Kind::Put(put) if put.seal.is_some() => {
                return Err(holdfast_kernel::status::invalid(
                    "a transaction cannot contain encrypted values; store secrets with Secrets.Put",
                ));
            }
            Kind::Transaction(inner) => refuse_sealed(inner)?,
            _ => {}
        }
    }
    Ok(())
}
