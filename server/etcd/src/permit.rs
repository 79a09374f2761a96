//! Access control for etcd requests, with the same policy as Holdfast's own API.

use std::time::Instant;

use bytes::Bytes;
use holdfast_core::State;
use holdfast_kernel::access::{Caller, Denied, Permit};
use holdfast_proto::{
    KeyRange,
    etcd::etcdserverpb::{
        DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, compare::CompareTarget,
        request_op::Request,
    },
    v1,
};
use tonic::Status;

use super::{EtcdApi, convert, error, transaction::put as converted};

impl EtcdApi {
    /// Like [`NodeContext::permit`](holdfast_kernel::context::NodeContext::permit), with etcd's errors.
    pub(super) async fn permit(
        &self,
        caller: &Caller,
        deadline: Instant,
        check: impl Fn(&State, &Permit) -> Result<(), Denied>,
    ) -> Result<(), Status> {
        let looked = || {
            self.context
                .read(|state| check(state, &caller.permit(state)))
        };
        if looked().is_ok() {
            return Ok(());
        }
        self.barrier(deadline).await?;
        looked().map_err(|denied| error::denied(&denied))
    }
}

/// Checks a read. The current policy also applies to reads at an older revision.
pub(super) fn range(permit: &Permit, request: &RangeRequest) -> Result<(), Denied> {
    let range = convert::range(&request.key, &request.range_end);
    let shows_values = !(request.keys_only || request.count_only);
    // Sorting by value reveals the order of values.
    if shows_values || super::range::needs_values(request) && !request.count_only {
        permit.read(&range)
    } else {
        permit.list(&range)
    }
}

fn put(state: &State, permit: &Permit, request: &PutRequest) -> Result<(), Denied> {
    // The value does not matter and may be large.
    let request = PutRequest {
        value: Bytes::new(),
        ..request.clone()
    };
    permit.put(state, &converted(request))
}

fn delete(permit: &Permit, request: &DeleteRangeRequest) -> Result<(), Denied> {
    permit.deletion(&v1::DeleteOperation {
        range: Some(convert::wire_range(
            request.key.clone(),
            request.range_end.clone(),
        )),
        previous: request.prev_kv,
    })
}

/// Checks every part of a transaction, like [`Permit::transaction`].
pub(super) fn transaction(
    state: &State,
    permit: &Permit,
    request: &TxnRequest,
) -> Result<(), Denied> {
    for compare in &request.compare {
        let compared = convert::range(&compare.key, &compare.range_end);
        match compare.target() {
            CompareTarget::Value => permit.read(&compared)?,
            _ => permit.compare_presence(&compared)?,
        }
    }
    for step in request.success.iter().chain(&request.failure) {
        match &step.request {
            Some(Request::RequestRange(read)) => range(permit, read)?,
            Some(Request::RequestPut(write)) => put(state, permit, write)?,
            Some(Request::RequestDeleteRange(deletion)) => delete(permit, deletion)?,
            Some(Request::RequestTxn(inner)) => transaction(state, permit, inner)?,
            None => {}
        }
    }
    Ok(())
}

/// Returns the key range of the contenders for a lock or an election.
pub(super) fn contenders(name: &[u8]) -> KeyRange {
    KeyRange::prefix([name, b"/"].concat())
}
