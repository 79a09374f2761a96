//! Destroys the copies of a secret that proposals and rollouts hold, also in their history.

use std::{sync::Arc, time::Instant};

use holdfast_core::{Reason, State, VersionId};
use holdfast_kernel::{
    admission::{Actor, Change, Failure, Write, records::staged},
    context::NodeContext,
};
use holdfast_model::{proposal, rollout, secret};
use holdfast_proto::{Key, Revision};

/// Precedes the destruction `write`, and needs the same right. Returns the number of copies.
pub(crate) async fn destroy_copies(
    context: &Arc<NodeContext>,
    write: &Write,
    deadline: Instant,
) -> Result<u64, Failure> {
    let Change::Destroy(key, revision, intent) = &write.change else {
        return Ok(0);
    };
    let mut destroyed = 0;
    loop {
        context.barrier(deadline).await?;
        if revert_rollout(context, write, key, *revision, deadline).await? {
            continue;
        }
        let Some(copy) = context.read(|state| next_copy(state, key, Revision::new(*revision)))
        else {
            return Ok(destroyed);
        };
        let write = Write {
            change: Change::Destroy(copy.key, copy.revision.get(), *intent),
            request: None,
            ..write.clone()
        };
        match context.write(write, deadline).await {
            Ok(_) => destroyed += 1,
            // Another request was faster.
            Err(Failure::Refused(refusal)) if refusal.reason == Reason::KeyMissing => {}
            Err(failure) => return Err(failure),
        }
    }
}

/// Instances must not keep the new parameters of a rollout without its secret. Returns whether a revert was attempted.
async fn revert_rollout(
    context: &Arc<NodeContext>,
    destruction: &Write,
    key: &Key,
    revision: u64,
    deadline: Instant,
) -> Result<bool, Failure> {
    let name = String::from_utf8_lossy(rollout::unstaged(key.as_bytes()).unwrap_or(key.as_bytes()));
    let revert = context.read(|state| {
        let copy = rollout::staged_key(&name);
        let staged_at = state.get(copy.as_bytes())?.meta.revision;
        state.wrap(copy.as_bytes(), staged_at).filter(|_| {
            revision == 0 || (revision == staged_at.get() && key.as_bytes() == copy.as_bytes())
        })?;
        let (rollout, record) =
            staged::active(state).find(|(it, _)| it.keys.contains_key(&*name))?;
        rollout
            .revert(
                record.meta.revision,
                &format!("the new secret of {name} was destroyed"),
            )
            .ok()
    });
    let Some(revert) = revert else {
        return Ok(false);
    };
    context.admit(destruction, deadline).await?;
    // Not even a full store prevents a destruction.
    let revert = Write::new(Actor::Node(context.author()), revert);
    Ok(context.write(revert, deadline).await.is_ok())
}

/// One version may come from any earlier proposal or rollout that has ended, also by way of a rollback.
fn next_copy(state: &State, key: &Key, version: Option<Revision>) -> Option<VersionId> {
    if let Some(revision) = version {
        state.sealed_version(key.as_bytes(), revision)?;
    }
    let is_copy = |id: &&VersionId| {
        let current = state.get(id.key.as_bytes());
        let has_ended = current.is_none_or(|entry| entry.meta.revision != id.revision);
        secret::final_key(id.key.as_bytes()) == key.as_bytes()
            && version.is_none_or(|revision| id.revision < revision && has_ended)
    };
    let prefixes = [
        proposal::secrets_prefix(key.as_bytes()),
        rollout::staged_key(key.as_str()?).into_bytes(),
    ];
    prefixes.iter().find_map(|prefix| {
        // The search starts after a version, so at a key just before the prefix.
        let start = VersionId {
            key: Key::new(prefix.split_last()?.1).ok()?,
            revision: Revision::after(None),
        };
        let readable = state.wraps_after(Some(&start)).map(|(id, _)| id);
        let mut near =
            readable.take_while(|id| id.key.as_bytes().starts_with(start.key.as_bytes()));
        near.find(is_copy).cloned()
    })
}
