//! Deletes a range that has too many keys for one command in several, so that other writes are applied in between.

use std::{sync::Arc, time::Instant};

use holdfast_core::{DeleteResult, Reason as CoreReason, Reply, ReplyBody};
use holdfast_proto::{KeyRange, limits, log::v1 as log, v1};
use tonic::Status;

use super::{Change, Failure, Write};
use crate::{context::NodeContext, status::Reason};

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
    ///
    /// A repeated request gets the refusal of the first attempt again, and so continues with the remaining keys.
    pub(super) async fn delete_range(
        self: &Arc<Self>,
        write: Write,
        range: KeyRange,
        deadline: Instant,
    ) -> Result<Reply, Failure> {
        match self.write_admitted(write.clone(), deadline).await {
            Err(Failure::Refused(refusal)) if refusal.reason == CoreReason::TooLarge => {}
            result => return result,
        }
        self.barrier(deadline).await?;
        let (mut deleted, mut rest) = (0, range.clone());
        loop {
            let end = self.read(|state| Some(state.range(&rest).nth(STEP_KEYS)?.0.to_bytes()));
            // With a later start, a step could name records that the whole range leaves out.
            let step = match &end {
                Some(end) => KeyRange::between(range.start().clone(), Some(end.clone())),
                None => range.clone(),
            };
            let step = Write {
                change: deletion(step),
                request: None,
                ..write.clone()
            };
            let done = self.write_admitted(step, deadline).await;
            let mut reply = done.map_err(|failure| interrupted(failure, deleted))?;
            if let ReplyBody::Delete(DeleteResult { deleted: last, .. }) = &mut reply.body {
                deleted += *last;
                *last = deleted;
            }
            match end {
                Some(end) => rest = range.continue_from(end),
                None => return Ok(reply),
            }
        }
    }
}

fn deletion(range: KeyRange) -> Change {
    Change::Delete(log::Delete {
        delete: Some(v1::DeleteOperation {
            range: Some(range.into()),
            previous: false,
        }),
        expected: None,
    })
}

/// A refusal would otherwise mean that nothing has changed.
fn interrupted(failure: Failure, deleted: u64) -> Failure {
    if deleted == 0 || matches!(failure, Failure::NotProposed(_)) {
        return failure;
    }
    let why = Status::from(failure);
    Failure::Other(Reason::NotPossible.status(format!(
        "the first {deleted} keys were deleted, but the next step failed: {}",
        why.message()
    )))
}

const STEP_KEYS: usize = limits::DELETED_KEYS / 4;
