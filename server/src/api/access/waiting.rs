//! Records a client that needs an administrator's consent, and tells it what to ask for.

use std::time::Instant;

use holdfast_kernel::{
    access::Caller,
    audit::{Entry, Who, action},
    context::NodeContext,
    status::Reason,
};
use holdfast_model::token::WAITING;
use holdfast_proto::{log::v1::identity_change::Change, v1};
use tonic::{Status, metadata::MetadataValue};

use super::body_of;

/// The refusal for a client that has to wait. Only its first attempt is proposed.
pub(super) async fn refuse(
    context: &NodeContext,
    caller: &Caller,
    mut machine: v1::WaitingMachine,
    deadline: Instant,
) -> Status {
    let (identity, key) = (machine.identity.clone(), machine.key);
    let why = match machine.token {
        0 => format!("this certificate of {identity} expired more than 90 days ago"),
        _ if machine.subject.is_empty() => format!("{identity} exists already"),
        _ => format!("{identity} belongs to another account of the provider"),
    };
    let state = context.replica.store().view();
    let known = state.access().waiting_with(&identity, key);
    // A machine may ask in turns with its token and with its old certificate.
    let known = known.filter(|known| {
        known.token == machine.token
            || machine.token == 0 && !state.access().is_token_revoked(known.token)
    });
    let name = identity.trim_start_matches("client/");
    let mut advice = format!(
        "an administrator can allow this request with `kvctl identity admit {name} --key {key:016x}`"
    );
    match (known, state.access().check_room_to_wait(&machine)) {
        (Some(known), _) if known.rejected => {
            return Reason::NameTaken.status(format!(
                "{why}, and an administrator has rejected this request; use another name, or ask for `kvctl identity \
                 admit {name} --key {key:016x}`"
            ));
        }
        (Some(_), _) => {}
        (None, Err(full)) => {
            advice = format!("{full}; an administrator makes room with `kvctl identity reject`")
        }
        (None, Ok(())) => {
            machine.since_ms = context.replica.now_ms();
            machine.address = caller
                .address()
                .map(|it| it.ip().to_string())
                .unwrap_or_default();
            let action = if machine.token == 0 {
                action::IDENTITY_RENEW
            } else {
                action::ENROLL
            };
            let entry = Entry::by_caller(Who::new(identity.clone(), caller.address()), action)
                .target(format!("{identity}: key {key:016x}"))
                .denied(format!("waits for its admission: {why}"));
            let body = body_of(Change::Wait(machine));
            if let Err(status) = context.propose_for(identity.clone(), body, deadline).await {
                return status;
            }
            context.audit.record_done(entry).await;
        }
    }
    let mut status = Reason::NameTaken.status(format!("{why}; {advice}"));
    status
        .metadata_mut()
        .insert(WAITING, MetadataValue::from_static("true"));
    status
}

/// Records a machine as rejected, unless that was done within the hour. Its agent tries again and again, with new keys.
pub(super) async fn note_refusal(
    context: &NodeContext,
    caller: &Caller,
    mut machine: v1::WaitingMachine,
    deadline: Instant,
) {
    let (identity, now_ms) = (machine.identity.clone(), context.replica.now_ms());
    let is_noted = context.read(|state| {
        let mut earlier = state
            .access()
            .identity(&identity)
            .into_iter()
            .flat_map(|known| &known.waiting);
        earlier.any(|one| now_ms.abs_diff(one.since_ms) < NOTED_MS)
    });
    if is_noted {
        return;
    }
    (machine.since_ms, machine.rejected) = (now_ms, true);
    machine.address = caller
        .address()
        .map(|it| it.ip().to_string())
        .unwrap_or_default();
    let proposed = context.propose_for(identity, body_of(Change::Wait(machine)), deadline);
    if let Err(why) = proposed.await {
        tracing::debug!(why = why.message(), "a refused machine is not recorded");
    }
}

const NOTED_MS: u64 = 60 * 60 * 1_000;
