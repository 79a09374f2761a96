//! The leader advances rollouts: it selects the instances of the next step, replaces the previous values in the end, or
//! returns to them if an instance has a problem.
//!
//! Each step is one transaction that applies only if the rollout has not changed since it was read. A new leader therefore
//! continues where the previous one ended.

mod decision;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_client::{Rollout, Transaction};
use holdfast_core::{
    Entry, State,
    access::{Capability, Target},
};
use holdfast_proto::{
    Key, KeyError, KeyRange,
    log::v1::{command::Body, reply},
};
use tonic::Status;

use self::decision::{Decision, Instances};
use crate::context::NodeContext;

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>) {
    let mut ticks = super::ticks(POLL_INTERVAL);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = context.closing.cancelled() => return,
        }
        if !context.leadership().is_self_ready {
            continue;
        }
        let state = context.replica.store().view();
        for (rollout, record) in active(&state) {
            let outcome = tokio::select! {
                outcome = advance(&context, &state, &rollout, &record) => outcome,
                () = context.closing.cancelled() => return,
            };
            if let Err(why) = outcome {
                tracing::warn!(prefix = rollout.prefix, %why, "could not advance a rollout yet");
            }
        }
    }
}

fn active(state: &State) -> Vec<(Rollout, Arc<Entry>)> {
    let records = state.range(&KeyRange::prefix(Rollout::PREFIX));
    let rollouts = records.filter_map(|(_, entry)| {
        let rollout = Rollout::from_json(entry.value.as_str()?).ok()?;
        rollout.state.is_active().then(|| (rollout, entry.clone()))
    });
    rollouts.collect()
}

async fn advance(
    context: &NodeContext,
    state: &State,
    rollout: &Rollout,
    record: &Entry,
) -> Result<(), Status> {
    let now_ms = context.replica.now_ms();
    let instances = Instances::of(state, rollout, now_ms);
    let read_at = record.meta.revision;
    let own = context.author();
    let (author, note, change) = match decision::next(rollout, &instances, now_ms) {
        Decision::Wait => return Ok(()),
        Decision::Begin(step, instances) => {
            let steps = rollout.steps.len();
            tracing::info!(
                prefix = rollout.prefix,
                step,
                ?instances,
                "a step of a rollout begins"
            );
            let change = rollout.begin_step(read_at, step, instances, now_ms);
            (own, format!("step {step} of {steps} of a rollout"), change)
        }
        Decision::Finish => match obstacle(state, rollout) {
            Some(why) => revert(rollout, record, own, why),
            None => {
                tracing::info!(prefix = rollout.prefix, "a rollout is complete");
                let value = |key: &Key| Some(state.get(key.as_bytes())?.value.clone());
                let change = rollout.finish(read_at, value);
                (
                    author(state, rollout).unwrap_or(own),
                    rollout.note.clone(),
                    change,
                )
            }
        },
        Decision::Revert(why) => revert(rollout, record, own, why),
    };
    let change = change.map_err(crate::status::invalid)?;
    let body = Body::Transact(change.into_wire());
    let deadline = Instant::now() + PROPOSAL_TIMEOUT;
    let reply = context.propose_own(author, note, body, deadline).await?;
    if let Some(reply::Body::Transact(result)) = reply.into_wire().body
        && !result.succeeded
    {
        tracing::debug!(prefix = rollout.prefix, "the rollout has changed meanwhile");
    }
    Ok(())
}

fn revert(
    rollout: &Rollout,
    record: &Entry,
    author: String,
    why: String,
) -> (String, String, Result<Transaction, KeyError>) {
    tracing::warn!(prefix = rollout.prefix, why, "a rollout is reverted");
    let change = rollout.revert(record.meta.revision, &why);
    (author, format!("rollout reverted: {why}"), change)
}

/// Why the new values must not replace the previous ones: a key has changed, or may not be written by the author of its
/// new value.
fn obstacle(state: &State, rollout: &Rollout) -> Option<String> {
    let keys = rollout.keys.iter().zip(rollout.staged_keys());
    let mut obstacles = keys.filter_map(|((key, before), staged)| {
        let present = state.get(key.as_bytes());
        if present.map_or(0, |entry| entry.meta.revision.get()) != *before {
            return Some(format!("{key} was changed by someone else meanwhile"));
        }
        let author = &state.get(staged.as_bytes())?.meta.author;
        let rights = state.access().rights(author);
        let may_write = rights.allow(Capability::Write, Target::Key(key.as_bytes()));
        (!may_write).then(|| format!("{author} may not write {key}"))
    });
    obstacles.next()
}

/// Who wrote the new values.
fn author(state: &State, rollout: &Rollout) -> Option<String> {
    let staged = rollout.staged_keys().next()?;
    Some(state.get(staged.as_bytes())?.meta.author.to_string())
}

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
