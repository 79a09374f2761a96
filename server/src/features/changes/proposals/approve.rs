//! Applies a proposal after a second person has approved it, or starts its rollout.

use std::{sync::Arc, time::Instant};

use holdfast_core::ReplyBody;
use holdfast_kernel::{
    access::Caller,
    admission::{Actor, Failure, Write},
    audit::{Entry, action},
    cluster_version,
    context::NodeContext,
    status::{Reason, invalid, reused_request_id},
};
use holdfast_model::transaction::{Condition, Transaction};
use holdfast_proto::{Key, KeyRange, Revision, v1};
use tonic::{Code, Status};

use super::approval::{Approval, changed_key, conflict};

/// `Kv.Approve`.
pub(crate) async fn approve(
    context: &Arc<NodeContext>,
    request: v1::ApproveRequest,
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::ApproveResponse, Status> {
    let act = Entry::by_caller(caller.who(), action::APPROVE)
        .target(request.key.clone())
        .revision(request.revision)
        .reason(request.emergency.trim())
        .request(request.request.as_ref());
    let approved = check_and_apply(context, request, caller, act.clone(), deadline).await;
    approved.map_err(|refusal| context.audit.note_failure(act, refusal))
}

/// `Kv.PreviewApproval`. A missing right is an answer, so the audit log gets no denial.
pub(crate) async fn preview(
    context: &Arc<NodeContext>,
    key: &[u8],
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::PreviewApprovalResponse, Status> {
    let key = Key::new(key).map_err(invalid)?;
    // Until then, an older node with other rules may get the approval.
    cluster_version::require(context, 6, "the preview of an approval", deadline).await?;
    let state = context.confirmed_state(deadline).await?;
    caller.permit(&state).read(&KeyRange::single(&key))?;
    let entry = state.get(key.as_bytes());
    let entry = entry.ok_or_else(|| invalid(format!("{key} is not a proposal")))?;
    let rehearsal = async {
        let request = v1::ApproveRequest::default();
        let approval = Approval::plan(context, &state, &key, entry, &request, caller)?;
        if approval.is_alone {
            return Ok(());
        }
        context.admit(&approval.write, deadline).await?;
        approval.rehearse(context, &state).await
    };
    let mut response = v1::PreviewApprovalResponse {
        header: context.header(state.revision()),
        ..v1::PreviewApprovalResponse::default()
    };
    match rehearsal.await {
        Ok(()) => {}
        Err(Failure::Denied(_)) => response.is_denied = true,
        Err(Failure::Other(status)) if status.code() == Code::Unavailable => return Err(status),
        Err(refusal) => response.problem = Status::from(refusal).message().to_owned(),
    }
    Ok(response)
}

async fn check_and_apply(
    context: &Arc<NodeContext>,
    request: v1::ApproveRequest,
    caller: &Caller,
    act: Entry,
    deadline: Instant,
) -> Result<v1::ApproveResponse, Status> {
    let response = |revision, remarks| v1::ApproveResponse {
        header: context.header_with(revision, remarks),
        revision,
    };
    let key = Key::new(&request.key).map_err(invalid)?;
    let read_at = Revision::new(request.revision)
        .ok_or_else(|| invalid("the revision of the proposal is missing"))?;
    let state = context.confirmed_state(deadline).await?;
    let Some(entry) = state
        .get(key.as_bytes())
        .filter(|entry| entry.meta.revision == read_at)
    else {
        // Does nothing, because its condition is false. If this request is the cause, its first reply is repeated.
        let nothing = Transaction::new().when(Condition::modified_at(&key, read_at));
        let actor = Actor::Approver {
            caller: caller.clone(),
            proposal: key,
            proposer: caller.author().clone(),
        };
        let applied = apply(
            context,
            Write {
                request: request.request,
                ..Write::new(actor, nothing)
            },
            deadline,
        )
        .await?;
        return applied
            .map(|revision| response(revision, Vec::new()))
            .ok_or_else(|| {
                Reason::Conflict.status("the proposal has changed since you read it; read it again")
            });
    };
    let approval = Approval::plan(context, &state, &key, entry, &request, caller)?;
    let reason = request.emergency.trim();
    context.admit(&approval.write, deadline).await?;
    if approval.is_alone && reason.is_empty() {
        return Err(Reason::NotAllowed.status(
            "this is your own proposal, so another person has to approve it; nothing was changed. In an \
             emergency, give a reason to apply it alone",
        ));
    }
    // Recorded before it is applied, so first look for what would refuse it.
    approval.rehearse(context, &state).await?;
    context
        .audit
        .record(act.allowed("may approve all its keys"))
        .await?;
    let remarks = context.remarks(&approval.write);
    let Some(revision) = apply(context, approval.write, deadline).await? else {
        let changed = context.read(|state| changed_key(state, &approval.change));
        return Err(conflict(&changed.unwrap_or_else(|| key.to_string())));
    };
    if approval.is_alone {
        tracing::warn!(name = %key, author = %caller.author(), reason, "a change was applied without approval");
    }
    Ok(response(revision, remarks))
}

/// Returns the revision, or `None` if a condition did not hold.
async fn apply(
    context: &Arc<NodeContext>,
    write: Write,
    deadline: Instant,
) -> Result<Option<u64>, Status> {
    let reply = context.write(write, deadline).await?;
    match reply.body {
        ReplyBody::Transact(result) => Ok(result.succeeded.then_some(reply.revision)),
        _ => Err(reused_request_id()),
    }
}
