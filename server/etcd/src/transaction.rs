//! `KV.Txn`: converts transactions and their results.
//!
//! A read-only transaction is answered from one snapshot of the state, without a proposal. In a
//! transaction that writes, reads at an older revision happen here, because their values may be on disk
//! and applying a command never reads the disk. The command contains the revision and is refused as a
//! whole if it cannot be read.

mod answer;
mod plan;

use std::time::Instant;

use holdfast_core::{Compare, ReplyBody, State};
use holdfast_kernel::{
    access::{Caller, Permit},
    admission::{Actor, Change},
    api::history::on_blocking_thread,
};
use holdfast_proto::etcd::etcdserverpb::{
    RangeRequest, RangeResponse, ResponseOp, TxnRequest, TxnResponse, request_op::Request,
    response_op::Response,
};
use tonic::Status;

use self::plan::Branches;
use super::{EtcdApi, check, error, header::of_part, permit};

pub(super) use self::plan::put;

impl EtcdApi {
    /// `KV.Txn`.
    pub(super) async fn transact(
        &self,
        caller: &Caller,
        request: TxnRequest,
        deadline: Instant,
    ) -> Result<TxnResponse, Status> {
        check::transaction(&request)?;
        let only_reads = only_reads(&request);
        let may = |state: &State, permit: &Permit| permit::transaction(state, permit, &request);
        if only_reads.is_none() {
            self.permit(caller, deadline, may).await?;
        }
        self.allow_transaction(&request, only_reads.is_some())?;
        if let Some(serializable) = only_reads {
            if serializable {
                self.wait_for_own_writes(deadline).await
            } else {
                self.barrier(deadline).await?
            }
            // Check again: the state may have a newer policy after the barrier.
            self.permit(caller, deadline, may).await?;
            return self.read_only(self.view(), request).await;
        }
        let early = self.read_early(&request, deadline).await?;
        let (transaction, mut plan) = plan::plan(request, &mut early.into_iter());
        let reply = self
            .write(
                Actor::Client(caller.clone()),
                Change::Transact(transaction),
                deadline,
            )
            .await?;
        let ReplyBody::Transact(result) = reply.body else {
            return Err(error::unexpected());
        };
        self.read_late(&mut plan, &result, reply.revision, deadline)
            .await?;
        let mut answer = answer::of(plan, result, reply.revision);
        answer.header = self.header(reply.revision);
        Ok(answer)
    }

    /// Answers a read-only transaction from one snapshot of the state.
    async fn read_only(&self, state: State, request: TxnRequest) -> Result<TxnResponse, Status> {
        let has_ranges = request.compare.iter().any(|one| !one.range_end.is_empty());
        let (mut compares, view) = (
            request.compare.into_iter().map(plan::compare),
            state.clone(),
        );
        let mut decide = move || {
            Ok(compares.all(|compare| {
                Compare::try_from(compare).is_ok_and(|compare| view.holds(&compare))
            }))
        };
        let succeeded = if has_ranges {
            on_blocking_thread(decide).await?
        } else {
            decide()?
        };
        let steps = if succeeded {
            request.success
        } else {
            request.failure
        };
        let revision = state.revision();
        let mut responses = Vec::with_capacity(steps.len());
        for step in steps {
            let Some(Request::RequestRange(range)) = step.request else {
                continue;
            };
            let mut answer = self.range_of(state.clone(), &range).await?;
            if !range.range_end.is_empty() {
                // Even a short page counts all keys of its range.
                tokio::task::yield_now().await;
            }
            answer.header = of_part(revision);
            responses.push(ResponseOp {
                response: Some(Response::ResponseRange(answer)),
            });
        }
        Ok(TxnResponse {
            header: self.header(revision),
            succeeded,
            responses,
        })
    }

    /// Reads the ranges at an older revision, in order. `None` means not readable here yet, or compacted.
    async fn read_early(
        &self,
        request: &TxnRequest,
        deadline: Instant,
    ) -> Result<Vec<Option<RangeResponse>>, Status> {
        let mut ranges = Vec::new();
        plan::older_ranges(request, &mut ranges);
        if ranges.is_empty() {
            return Ok(Vec::new());
        }
        self.barrier(deadline).await?;
        let state = self.view();
        let mut read = Vec::with_capacity(ranges.len());
        for range in ranges {
            read.push(self.range_of(state.clone(), range).await.ok());
        }
        Ok(read)
    }

    /// Reads the ranges that [`Self::read_early`] could not, now that the transaction is applied.
    async fn read_late(
        &self,
        plan: &mut Branches,
        result: &holdfast_core::TransactionResult,
        revision: u64,
        deadline: Instant,
    ) -> Result<(), Status> {
        let mut unread: Vec<(&RangeRequest, &mut Option<RangeResponse>)> = Vec::new();
        plan.unread(result, &mut unread);
        if unread.is_empty() {
            return Ok(());
        }
        let state = self
            .context
            .wait_for(Some(deadline), |state| {
                (state.revision() >= revision).then(|| state.clone())
            })
            .await
            .map_err(|status| error::from_native(&status))?;
        for (request, answer) in unread {
            *answer = Some(self.range_of(state.clone(), request).await?);
        }
        Ok(())
    }
}

/// Returns `None` for a transaction that writes, otherwise whether all its reads are serializable.
fn only_reads(request: &TxnRequest) -> Option<bool> {
    let mut serializable = !(request.success.is_empty() && request.failure.is_empty());
    for step in request.success.iter().chain(&request.failure) {
        match &step.request {
            Some(Request::RequestRange(range)) => serializable &= range.serializable,
            _ => return None,
        }
    }
    Some(serializable)
}
