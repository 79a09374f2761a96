//! Deletes a range that has too many keys for one command in several, so that other writes are applied in between.
//!
//! Invariants:
//! 1. A deletion that has begun continues without its client.
//! 2. Attempts with the same request id share the work. Once one has succeeded, the others delete nothing.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_core::{Reply, ReplyBody, State};
use holdfast_model::transaction::{Condition, Operation, Relation, Target, Transaction};
use holdfast_proto::{KeyRange, RequestId, SessionId, log::v1 as log, v1};
use tonic::Status;

use super::{Change, Failure, Write};
use crate::{
    context::NodeContext,
    status::{self, Reason},
};

impl Change {
    /// The range of a deletion that has the same result in several steps.
    pub(super) fn divisible_range(&self) -> Option<KeyRange> {
        let Self::Delete(log::Delete {
            delete: Some(delete),
            expected: None,
        }) = self
        else {
            return None;
        };
        let range = KeyRange::from(delete.range.clone()?);
        (!delete.previous && range.as_single().is_none()).then_some(range)
    }
}

impl NodeContext {
    /// Deletes an admitted range in one revision if that is permitted, and otherwise in several.
    pub(super) async fn delete_range(
        self: &Arc<Self>,
        write: Write,
        range: KeyRange,
        deadline: Instant,
    ) -> Result<Reply, Failure> {
        // Every attempt with the same id gets the same refusal, and so the same number of keys.
        let keys = match self.write_admitted(write.clone(), deadline).await {
            Err(Failure::Refused(refusal)) if let Some(keys) = refusal.excessive_keys() => keys,
            result => return result,
        };
        let context = Arc::clone(self);
        let deleting = tokio::spawn(async move { context.take_steps(write, &range).await });
        let deleted = deleting.await.map_err(|_| status::closing())?;
        let mut reply = deleted.map_err(interrupted)?;
        if let ReplyBody::Delete(last) = &mut reply.body {
            last.deleted = keys;
        }
        Ok(reply)
    }

    async fn take_steps(
        self: &Arc<Self>,
        write: Write,
        range: &KeyRange,
    ) -> Result<Reply, Failure> {
        let deadline = || Instant::now() + STEP_TIMEOUT;
        let last = write.request.as_ref().map(id_of_last_step);
        let next = |state: &State, rest: &KeyRange| {
            let (end, _) = state.range(rest).nth(STEP_KEYS)?;
            let has_ended = last.is_some_and(|id| state.has_ended(&id));
            (!has_ended).then(|| (end.to_bytes(), state.revision()))
        };
        let mut rest = range.clone();
        loop {
            self.barrier(deadline()).await?;
            let Some((end, revision)) = self.read(|state| next(state, &rest)) else {
                let request = last.map(Into::into);
                return self
                    .write_admitted(Write { request, ..write }, deadline())
                    .await;
            };
            // With a later start, a step could name records that the whole range leaves out.
            let part = KeyRange::between(range.start().clone(), Some(end.clone()));
            let step = Write {
                change: deletion_if_unchanged(part, revision),
                request: None,
                ..write.clone()
            };
            let reply = self.write_admitted(step, deadline()).await?;
            if matches!(reply.body, ReplyBody::Transact(done) if done.succeeded) {
                rest = range.continue_from(end);
            }
        }
    }
}

/// The client's own id is used up by the refusal.
fn id_of_last_step(request: &v1::RequestId) -> RequestId {
    let mut session = [0; 16];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&request.session);
    hasher.update(&request.sequence.to_le_bytes());
    hasher.finalize_xof().fill(&mut session);
    RequestId {
        session: SessionId::from_bytes(session),
        sequence: 1,
        first_incomplete: 1,
    }
}

/// A step that is delayed must not delete what the client has written after another attempt has succeeded.
fn deletion_if_unchanged(range: KeyRange, revision: u64) -> Change {
    let unchanged = Condition::new(
        range.clone(),
        Relation::Less,
        Target::Modified(revision + 1),
    );
    let deletion = Operation::delete_range(range);
    Transaction::new().when(unchanged).then(deletion).into()
}

/// The failure of a step would otherwise mean that nothing has changed.
fn interrupted(failure: Failure) -> Failure {
    let why = Status::from(failure);
    Failure::Other(Reason::UnknownOutcome.status(format!(
        "the range is deleted in steps, and one has failed, so some keys may remain: {}",
        why.message()
    )))
}

const STEP_KEYS: usize = 5_000;
/// Longer than an election.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
