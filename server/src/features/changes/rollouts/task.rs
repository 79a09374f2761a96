//! The leader advances rollouts: it selects the instances of the next step, replaces the previous values in the end, or
//! returns to them if an instance has a problem or someone changes one of the keys.
//!
//! Each step is one transaction that applies only if the rollout has not changed since it was read. A new leader therefore
//! continues where the previous one ended.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_core::{Entry, ReplyBody, State};
use holdfast_kernel::{
    admission::{Actor, Write, review::FORCED},
    context::NodeContext,
    derived::Duties,
    status::{self, Reason, invalid},
};
use holdfast_model::{
    rollout::{self, Rollout},
    transaction::{Condition, Operation, Transaction},
};
use holdfast_proto::{Key, KeyError, limits};
use holdfast_raft::ticks;
use parking_lot::Mutex;
use tonic::{Code, Status};

use super::{
    Active, active_at,
    attendance::Attendance,
    decision::{self, Decision},
    leftovers, obstacle,
};
use crate::features::changes::open_staged;

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>) {
    let attendance = Mutex::default();
    let all = async {
        tokio::join!(
            attend(&context, &attendance),
            advance_all(&context, &attendance),
            clean_up_once(&context)
        )
    };
    context.closing.run_until_cancelled(all).await;
}

async fn attend(context: &NodeContext, attendance: &Mutex<Attendance>) {
    let mut intervals = ticks(Attendance::INTERVAL);
    loop {
        intervals.tick().await;
        if context.leadership().is_self_ready && context.outage.problem().is_none() {
            attendance.lock().confirm(Instant::now());
        }
    }
}

async fn advance_all(context: &Arc<NodeContext>, attendance: &Mutex<Attendance>) {
    let mut duties = Duties::<Active>::new(context, POLL_INTERVAL);
    loop {
        let (state, active) = duties.next().await;
        for Active(key) in active {
            let Some((rollout, record)) = active_at(&state, &key).zip(state.get(key.as_bytes()))
            else {
                continue;
            };
            let attended_ms = attendance.lock().length_ms(Instant::now());
            if let Err(why) = advance(context, &state, &rollout, record, attended_ms).await {
                tracing::warn!(prefix = rollout.prefix, %why, "could not advance a rollout yet");
            }
        }
    }
}

/// Only earlier releases have left values behind, so this ends when a leader has found none.
async fn clean_up_once(context: &Arc<NodeContext>) {
    let mut leadership = context.replica.leadership();
    while leadership.wait_for(|it| it.is_self_ready).await.is_ok() {
        match clean_up(context, &context.replica.store().view()).await {
            Ok(false) => return,
            Ok(true) => {}
            Err(why) => tracing::warn!(%why, "could not delete the values of an ended rollout yet"),
        }
        tokio::time::sleep(CLEAN_UP_INTERVAL).await;
    }
}

async fn advance(
    context: &Arc<NodeContext>,
    state: &State,
    rollout: &Rollout,
    record: &Entry,
    attended_ms: u64,
) -> Result<(), Status> {
    let (prefix, read_at, now_ms) = (
        &rollout.prefix,
        record.meta.revision,
        context.replica.now_ms(),
    );
    let decision = match obstacle(state, rollout) {
        Some(why) => Decision::Revert(why),
        None => decision::decide(state, rollout, now_ms, attended_ms),
    };
    let revert = |why: &str| {
        tracing::warn!(prefix, why, "a rollout is reverted");
        (
            rollout.revert(read_at, why),
            format!("rollout reverted: {why}"),
        )
    };
    let (change, note) = match decision {
        Decision::Wait => return Ok(()),
        Decision::Begin(step, instances) => {
            tracing::info!(prefix, step, ?instances, "a step of a rollout begins");
            let note = format!("step {step} of {} of a rollout", rollout.steps.len());
            (rollout.begin_step(read_at, step, instances, now_ms), note)
        }
        Decision::Working | Decision::Interrupted => {
            let mut next = rollout.clone();
            next.working_since_ms = if decision == Decision::Working {
                now_ms
            } else {
                0
            };
            (next.change(read_at), String::new())
        }
        Decision::AskForReports => (rollout.ask_for_reports(read_at, now_ms), String::new()),
        Decision::Finish => match finish(context, state, rollout, record).await {
            // A schema or another key has changed since the start.
            Err(status)
                if Reason::Schema.is_of(&status)
                    || Reason::IsSecret.is_of(&status)
                    || status.code() == Code::InvalidArgument =>
            {
                revert(status.message())
            }
            finished => return finished,
        },
        Decision::Revert(why) => revert(&why),
    };
    write(context, own(context, change, note)?).await.map(drop)
}

/// Writes the new values in the name of their author.
async fn finish(
    context: &Arc<NodeContext>,
    state: &State,
    rollout: &Rollout,
    record: &Entry,
) -> Result<(), Status> {
    let value = |key: &Key| Some(state.get(key.as_bytes())?.value.clone());
    let finished = rollout
        .finish(record.meta.revision, value)
        .map_err(invalid)?;
    let finished = finished.with_secrets(|key| {
        let staged = Key::new(rollout::staged_key(&String::from_utf8_lossy(key)));
        open_staged(context, state, &staged.map_err(invalid)?)
    })?;
    let mut change = own(context, Ok(finished), rollout.note.clone())?;
    if let Some(staged) = rollout
        .staged_keys()
        .find_map(|key| state.get(key.as_bytes()))
    {
        change.actor = Actor::Node(staged.meta.author.to_string());
        // Earlier releases say that only in the note.
        let is_noted = || staged.meta.note.contains(FORCED);
        change.ignores_schemas = rollout.ignores_schemas.unwrap_or_else(is_noted);
    }
    if write(context, change).await? {
        tracing::info!(prefix = rollout.prefix, "a rollout is complete");
    }
    Ok(())
}

/// Deletes staged values that instances would use without an active rollout. Returns whether there were any.
async fn clean_up(context: &Arc<NodeContext>, state: &State) -> Result<bool, Status> {
    let all = state.clone();
    let scan = tokio::task::spawn_blocking(move || leftovers(&all, ""));
    let lists = scan.await.map_err(|_| status::closing())?;
    let prefixes: Vec<&str> = lists
        .iter()
        .filter_map(|key| key.as_str()?.strip_suffix(&rollout::instances_key("")))
        .collect();
    for &prefix in &prefixes {
        let instances = rollout::instances_key(prefix);
        let mut keys = leftovers(state, prefix);
        // The list goes last, because it shows that there is more to do.
        keys.sort_by_key(|key| key.as_bytes() == instances.as_bytes());
        let mut change = Transaction::new();
        for key in keys.iter().take(limits::TRANSACTION_OPERATIONS) {
            if let Some(entry) = state.get(key.as_bytes()) {
                change = change
                    .when(Condition::modified_at(key, entry.meta.revision))
                    .then(Operation::delete(key));
            }
        }
        tracing::warn!(prefix, "the values of an ended rollout are deleted");
        write(
            context,
            own(context, Ok(change), "left from an ended rollout".to_owned())?,
        )
        .await?;
    }
    Ok(!prefixes.is_empty())
}

fn own(
    context: &NodeContext,
    change: Result<Transaction, KeyError>,
    mut note: String,
) -> Result<Write, Status> {
    // Reasons come from the reports of services.
    note.truncate(note.floor_char_boundary(limits::NOTE_BYTES));
    Ok(Write {
        note,
        ..Write::new(Actor::Node(context.author()), change.map_err(invalid)?)
    })
}

/// Returns whether it was written. If the rollout has changed meanwhile, the next tick decides again.
async fn write(context: &Arc<NodeContext>, write: Write) -> Result<bool, Status> {
    let reply = context
        .write(write, Instant::now() + PROPOSAL_TIMEOUT)
        .await?;
    Ok(matches!(reply.body, ReplyBody::Transact(result) if result.succeeded))
}

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const CLEAN_UP_INTERVAL: Duration = Duration::from_secs(5);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
