//! Hides secrets from etcd clients.
//!
//! Reads, counts and watches skip secrets. Writes and comparisons that involve one are refused with
//! "permission denied". The check happens before the proposal; a secret that is stored at the key in
//! the meantime is still safe, because applying the put refuses to replace it.

use bytes::Bytes;
use holdfast_core::{Entry, State};
use holdfast_kernel::admission::records;
use holdfast_proto::{
    KeyRange, ValueKind,
    etcd::etcdserverpb::{TxnRequest, request_op::Request},
};
use tonic::Status;

use super::{EtcdApi, convert, error};

/// Returns whether etcd clients must not see an entry.
pub(super) fn hides(entry: &Entry) -> bool {
    entry.value.kind() == ValueKind::Sealed
}

/// Returns whether a range contains a secret. O(1) in a store without secrets.
fn is_over(state: &State, range: &KeyRange) -> bool {
    state.has_secrets() && state.range(range).any(|(_, entry)| hides(entry))
}

/// Like [`is_over`], without the records that a deletion leaves out.
fn writes_secret(state: &State, range: &KeyRange) -> bool {
    state.has_secrets()
        && state
            .range(range)
            .any(|(key, entry)| hides(entry) && !records::is_left_out(state, range, key))
}

impl EtcdApi {
    /// Refuses a write to a range that contains a secret.
    pub(super) fn allow_write(&self, range: &KeyRange) -> Result<(), Status> {
        if self.context.read(|state| writes_secret(state, range)) {
            Err(holdfast_kernel::audit::with_target(
                error::is_secret(INVOLVES_SECRET),
                range.start(),
            ))
        } else {
            Ok(())
        }
    }

    /// Refuses a transaction that compares or writes a secret, or that writes anything and reads one.
    pub(super) fn allow_transaction(
        &self,
        request: &TxnRequest,
        only_reads: bool,
    ) -> Result<(), Status> {
        let touches =
            |state: &State| state.has_secrets() && is_touching(state, request, only_reads);
        if self.context.read(touches) {
            Err(error::is_secret(INVOLVES_SECRET))
        } else {
            Ok(())
        }
    }
}

fn is_touching(state: &State, request: &TxnRequest, only_reads: bool) -> bool {
    let over = |key: &Bytes, end: &Bytes| is_over(state, &convert::range(key, end));
    let mut compares = request.compare.iter();
    let mut steps = request.success.iter().chain(&request.failure);
    compares.any(|compare| over(&compare.key, &compare.range_end))
        || steps.any(|step| match &step.request {
            Some(Request::RequestRange(range)) => !only_reads && over(&range.key, &range.range_end),
            Some(Request::RequestPut(put)) => over(&put.key, &Bytes::new()),
            Some(Request::RequestDeleteRange(delete)) => {
                writes_secret(state, &convert::range(&delete.key, &delete.range_end))
            }
            Some(Request::RequestTxn(inner)) => is_touching(state, inner, only_reads),
            None => false,
        })
}

const INVOLVES_SECRET: &str = "the request involves a secret, and nothing was changed; use `kvctl secret put` to change a \
    secret, or `kvctl delete` to remove it";
