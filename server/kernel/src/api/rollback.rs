//! Rollback: restores older values as one new revision.
//!
//! The plan is made from a snapshot of the state and proposed as a transaction that fails if the range
//! has changed since; then it is repeated. Secrets are encrypted again for their new version and never
//! returned. Records stay as they are, unless the range names them.

use std::{sync::Arc, time::Instant};

use holdfast_core::{AtRevision, State, VersionId};
use holdfast_proto::{
    KeyRange, Revision, Value, limits,
    log::v1::reply,
    v1::{self, operation::Operation as Kind},
};
use tonic::Status;

use super::{convert::unexpected, history};
use crate::{
    access::{Caller, Permit},
    admission::{Actor, Change, Write},
    api::convert,
    context::{NodeContext, deadline::pause},
    keyring::envelopes::{self, OPENS_SOON},
    status::{Reason, invalid},
};

/// `Kv.Rollback`.
pub async fn rollback(
    context: &Arc<NodeContext>,
    request: v1::RollbackRequest,
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::RollbackResponse, Status> {
    let range = convert::range(request.range)?;
    let to = Revision::new(request.to)
        .ok_or_else(|| invalid("the rollback has no revision; use one from 1"))?;
    let note = if request.note.is_empty() {
        format!("rollback to revision {to}")
    } else {
        request.note
    };
    let write = RangeWrite {
        range: range.clone(),
        request: request.request,
        note,
        ignores_schemas: request.ignore_schemas,
    };
    let planner = context.clone();
    let plan = move |state: &State| Ok((plan(&planner, state, &range, to)?, ()));
    Ok(write_planned(context, caller, write, deadline, plan)
        .await?
        .0)
}

/// A change of any keys in a range.
pub struct RangeWrite {
    pub range: KeyRange,
    pub request: Option<v1::RequestId>,
    pub note: String,
    pub ignores_schemas: bool,
}

/// Writes what `plan` makes of the newest state, and returns what else the plan has found.
pub async fn write_planned<T: Send + 'static>(
    context: &Arc<NodeContext>,
    caller: &Caller,
    mut write: RangeWrite,
    deadline: Instant,
    plan: impl Fn(&State) -> Result<(Vec<v1::Operation>, T), Status> + Send + Sync + 'static,
) -> Result<(v1::RollbackResponse, T), Status> {
    let plan = Arc::new(plan);
    // Only the first attempt uses the caller's request id, so that a repeated call receives its result.
    // Later attempts need none, because each applies only to its own snapshot.
    let mut id = write.request.take();
    let patience = deadline.min(Instant::now() + OPENS_SOON);
    loop {
        context.barrier(deadline).await?;
        let check = |_: &State, permit: &Permit| permit.write_all(&write.range);
        context.permit(caller, deadline, check).await?;
        let state = context.replica.store().view();
        let (plan, at) = (plan.clone(), state.revision());
        let planned = history::on_blocking_thread(move || plan(&state)).await;
        let (operations, found) = match planned {
            Err(status) if Reason::KeyringClosed.is_of(&status) => {
                pause(patience, status).await?;
                continue;
            }
            planned => planned?,
        };
        if operations.is_empty() && id.is_none() {
            let response = v1::RollbackResponse {
                header: context.header_now(),
                revision: 0,
                changed: 0,
            };
            return Ok((response, found));
        }
        let change = Change::Transact(v1::Transaction {
            compare: vec![nothing_newer(&write.range, at)],
            then: operations,
            otherwise: Vec::new(),
        });
        let attempt = Write {
            request: id.clone(),
            note: write.note.clone(),
            ignores_schemas: write.ignores_schemas,
            ..Write::new(Actor::Client(caller.clone()), change)
        };
        let reply = match context.write(attempt, deadline).await.map_err(Status::from) {
            // A new epoch started, or a secret was written, after it was encrypted. Nothing remains of
            // such an attempt.
            Err(status) if Reason::Reseal.is_of(&status) => {
                pause(deadline, status).await?;
                continue;
            }
            reply => reply?.into_wire(),
        };
        id = None;
        let Some(reply::Body::Transact(result)) = reply.body else {
            return Err(unexpected());
        };
        if result.succeeded {
            let changed = result.results.len() as u64;
            let response = v1::RollbackResponse {
                header: context.header(reply.revision),
                revision: if changed == 0 { 0 } else { reply.revision },
                changed,
            };
            return Ok((response, found));
        }
        if Instant::now() >= deadline {
            return Err(Reason::Conflict.status(
                "the keys kept changing, so nothing was written; retry with a longer timeout or a \
                 narrower range",
            ));
        }
    }
}

/// Returns the operations that restore the range to revision `to`.
fn plan(
    context: &NodeContext,
    state: &State,
    range: &KeyRange,
    to: Revision,
) -> Result<Vec<v1::Operation>, Status> {
    let Some(now) = Revision::new(state.revision()) else {
        return Ok(Vec::new());
    };
    let changed = history::changed(context.replica.store(), state, range, to, now, true)?;
    if changed.len() > limits::TRANSACTION_OPERATIONS {
        return Err(Reason::TooMany.status(format!(
            "{} keys differ from revision {to}, and a rollback changes at most {} at once; \
             nothing was changed; roll back narrower ranges one after the other",
            changed.len(),
            limits::TRANSACTION_OPERATIONS
        )));
    }
    changed
        .into_iter()
        .map(|difference| {
            let kind = match difference.before {
                // The old lease may no longer exist, so the value returns without one.
                Some(then) => Kind::Put(v1::PutOperation {
                    keep_lease: difference.after.is_some(),
                    ..again(context, state, &then)?
                }),
                None => Kind::Delete(v1::DeleteOperation {
                    range: Some(KeyRange::single(&difference.key).into()),
                    previous: false,
                }),
            };
            Ok(v1::Operation {
                operation: Some(kind),
            })
        })
        .collect()
}

/// Returns the put of an older version.
fn again(
    context: &NodeContext,
    state: &State,
    then: &AtRevision,
) -> Result<v1::PutOperation, Status> {
    let payload = match history::value_of(context.replica.store(), then)? {
        Value::Sealed(payload) => payload,
        value => {
            return Ok(v1::PutOperation {
                key: then.key.to_bytes(),
                value: Some(value.into()),
                // The value was plaintext before.
                replace_secret: true,
                ..v1::PutOperation::default()
            });
        }
    };
    let id = VersionId {
        key: then.key.clone(),
        revision: then.meta.revision,
    };
    let plaintext = envelopes::open(&context.keys, state, &id, then.meta.version, &payload)?;
    envelopes::seal(&context.keys, state, &then.key, &plaintext)
}

/// The condition that no key of the range was written after `revision`.
fn nothing_newer(range: &KeyRange, revision: u64) -> v1::Compare {
    v1::Compare {
        range: Some(range.clone().into()),
        relation: v1::compare::Relation::Less.into(),
        target: Some(v1::compare::Target::Modified(revision + 1)),
    }
}
