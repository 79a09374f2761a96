//! The expiry and the origin of the secrets of a write.

use std::{collections::BTreeMap, mem, sync::Arc, time::Instant};

use holdfast_core::{SecretMeta, State};
use holdfast_model::secret::final_key;
use holdfast_proto::{Timestamp, v1};
use tonic::Status;

use crate::{
    admission::{Actor, Step, Write, values},
    cluster_version,
    context::NodeContext,
    status::invalid,
};

/// The secrets that an approval or the end of a rollout moves, by their final key.
pub(super) struct Moved(BTreeMap<Vec<u8>, SecretMeta>);

impl Moved {
    /// A write moves a waiting secret if it deletes it. What a client writes in its place may be another value.
    pub(super) fn by(state: &State, write: &Write) -> Self {
        let mut moved = BTreeMap::new();
        if matches!(write.actor, Actor::Approver { .. } | Actor::Node(_)) {
            for step in write.change.steps() {
                if let Step::Delete(range) = step
                    && let Some(key) = range.as_single()
                    && final_key(key) != key
                    && let Some(entry) = state.get(key)
                {
                    let meta = state.meta_of_copy(key, entry.meta.revision);
                    moved.insert(final_key(key).to_vec(), meta);
                }
            }
        }
        Self(moved)
    }

    /// What is known about the secret of a put. Takes the expiry out of the put, because it belongs into the seal.
    pub(super) fn take_meta(&self, put: &mut v1::PutOperation) -> SecretMeta {
        let expires_ms = mem::take(&mut put.secret_expires_at_ms);
        let given = SecretMeta {
            expires: (expires_ms != 0).then(|| Timestamp::from_millis(expires_ms)),
            origin: None,
        };
        self.0.get(final_key(&put.key)).copied().unwrap_or(given)
    }
}

/// Refuses an expiry that is no date, or that a member could not store.
pub(super) async fn check_expiries(
    context: &Arc<NodeContext>,
    write: &Write,
    deadline: Instant,
) -> Result<(), Status> {
    let latest = values::puts(&write.change)
        .map(|put| put.secret_expires_at_ms)
        .max();
    match latest {
        None | Some(0) => Ok(()),
        Some(YEAR_9999_MS..) => Err(invalid(
            "the expiry of the secret is after the year 9998; nothing was written, give an earlier one or none",
        )),
        Some(_) => cluster_version::require(context, 6, "the expiry of a secret", deadline).await,
    }
}

const YEAR_9999_MS: u64 = 253_370_764_800_000;
