//! Receivers, rules and ledgers in the replicated state.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_client::{AlertError, AlertReceiver, AlertRule, ReceiverName};
use holdfast_core::State;
use holdfast_kernel::{
    admission::{Actor, Write},
    context::NodeContext,
    keyring::{Keys, envelopes},
};
use holdfast_model::transaction::{Condition, Operation, Transaction};
use holdfast_proto::{Key, Revision, Value, log::v1::reply};

use super::ledger::Ledger;

/// The result of writing a ledger.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Written,
    /// Another node was faster, or the receiver was removed.
    Conflict,
    /// The store refused it or did not answer.
    Failed,
}

/// The names of all receivers.
pub(super) fn names(state: &State) -> Vec<ReceiverName> {
    let range = ReceiverName::receivers();
    let names = state.range(&range).filter_map(|(key, _)| {
        let name = key.as_bytes().strip_prefix(&range.start()[..])?;
        str::from_utf8(name).ok()?.parse().ok()
    });
    names.collect()
}

pub(super) fn text<'a>(state: &'a State, key: &Key) -> Option<&'a str> {
    state.get(key.as_bytes())?.value.as_str()
}

/// Reads a receiver, and decrypts it if it is a secret.
pub(super) fn receiver(
    keys: &Keys,
    state: &State,
    name: &ReceiverName,
) -> Result<AlertReceiver, String> {
    let key = name.receiver_key();
    let opened =
        envelopes::open_current(keys, state, &key).map_err(|status| status.message().to_owned())?;
    let json = match &opened {
        Some(opened) => opened.expose(),
        None => text(state, &key).unwrap_or_default().as_bytes(),
    };
    AlertReceiver::from_json(json).map_err(|why| invalid_receiver(&why))
}

pub(super) fn invalid_receiver(why: &AlertError) -> String {
    format!("the receiver is invalid: {why}; replace it with `kvctl alert set`")
}

pub(super) fn rule(state: &State, name: &ReceiverName) -> Result<AlertRule, AlertError> {
    text(state, &name.rule_key()).map_or_else(|| Ok(AlertRule::default()), AlertRule::from_json)
}

/// When the silence of a receiver ends, if it lasts.
pub(super) fn silenced_until_ms(state: &State, name: &ReceiverName, now_ms: u64) -> Option<u64> {
    let entry = state.get(name.silence_key().as_bytes())?;
    let length_ms = u64::try_from(entry.value.as_i64()?).ok()?;
    let max_ms = ReceiverName::MAX_SILENCE.as_millis() as u64;
    // By revision, so that a silence from a wrong time does not begin again when that time comes.
    let later = state
        .time_jumps()
        .iter()
        .filter(|jump| jump.revision >= entry.meta.revision.get());
    let began = later.map(|jump| jump.to).fold(entry.meta.at, Ord::min);
    let until_ms = began.as_millis() + length_ms.min(max_ms);
    (until_ms > now_ms).then_some(until_ms)
}

/// A ledger with the revision of its key. A damaged one counts as empty, which repeats notifications and loses none.
pub(super) fn ledger(state: &State, name: &ReceiverName) -> (Ledger, Option<Revision>) {
    let entry = state.get(name.ledger_key().as_bytes());
    let ledger = entry.and_then(|entry| serde_json::from_str(entry.value.as_str()?).ok());
    (
        ledger.unwrap_or_default(),
        entry.map(|entry| entry.meta.revision),
    )
}

/// Writes a ledger if its key is still at `read_at` and the receiver still exists.
pub(super) async fn replace_ledger(
    context: &Arc<NodeContext>,
    name: &ReceiverName,
    read_at: Option<Revision>,
    ledger: &Ledger,
) -> Outcome {
    if !*context.quorum.borrow() {
        return Outcome::Failed;
    }
    let key = name.ledger_key();
    let json = ledger.pruned().to_json();
    let change = Transaction::new()
        .when(Condition::exists(&name.receiver_key()))
        .when(read_at.map_or_else(
            || Condition::absent(&key),
            |revision| Condition::modified_at(&key, revision),
        ))
        .then(Operation::put(&key, Value::Json(json)));
    let write = Write::new(Actor::Node(context.author()), change);
    let reply = context
        .write(write, Instant::now() + PROPOSAL_TIMEOUT)
        .await;
    match reply
        .map(|reply| reply.into_wire().body)
        .map_err(tonic::Status::from)
    {
        Ok(Some(reply::Body::Transact(result))) if result.succeeded => Outcome::Written,
        Ok(_) => Outcome::Conflict,
        Err(status) => {
            tracing::debug!(receiver = %name, why = status.message(), "could not store a ledger");
            Outcome::Failed
        }
    }
}

pub(super) const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
