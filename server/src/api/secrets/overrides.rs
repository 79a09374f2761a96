//! What the destruction of a secret does to its overrides, which often have the same password.
//!
//! The result of a comparison is a reveal, so it needs that right for both sides, and is in the audit log.

use std::{collections::BTreeSet, sync::Arc, time::Instant};

use bytes::Bytes;
use futures::future::try_join_all;
use holdfast_core::{State, VersionId};
use holdfast_kernel::{
    access::{Caller, Permit},
    admission::{Body, Change, Failure, Write, review::with_remark},
    api::{history::on_blocking_thread, range_write::as_secret},
    audit::{Entry, action},
    context::NodeContext,
    keyring::envelopes,
    status::Reason,
};
use holdfast_model::{
    proposal::ProposedChange,
    secret::final_key,
    transaction::{Condition, Operation, Transaction},
};
use holdfast_proto::{
    Key, KeyRange, ValueKind,
    log::v1 as log,
    overrides,
    v1::{self, OverrideChoice},
};
use holdfast_seal::SecretBytes;
use tonic::Status;

use super::{forget::FORGETS_FROM_VERSION, staged};

/// The versions of overrides that end with a secret.
#[derive(Default)]
pub(super) struct Plan {
    versions: Vec<VersionId>,
    /// The overrides of those versions, as far as the caller may know them.
    pub(super) destroyed: Vec<Bytes>,
    /// The same for those that still exist afterwards.
    pub(super) kept: Vec<Bytes>,
}

/// Fails if the caller has to choose, or may not delete an override that has to go. Changes nothing.
pub(super) async fn plan(
    context: &Arc<NodeContext>,
    caller: &Caller,
    key: &Key,
    request: &v1::SecretDestroyRequest,
) -> Result<Plan, Status> {
    let state = context.replica.store().view();
    let permit = caller.permit(&state);
    let candidates = candidates(&state, key);
    let mut doomed = readable_versions(&state, key);
    doomed.retain(|id| state.wrap(key.as_bytes(), id.revision).is_some());
    doomed.retain(|id| request.revision == 0 || id.revision.get() == request.revision);

    let compared = || doomed.iter().chain(&candidates);
    let may_reveal = |key: &Key| permit.reveal(key.as_bytes(), &request.note).is_ok();
    let versions = match request.overrides() {
        OverrideChoice::Destroy if request.revision == 0 || !doomed.is_empty() => candidates,
        OverrideChoice::Destroy | OverrideChoice::Keep => Vec::new(),
        _ if doomed.is_empty() || candidates.is_empty() => Vec::new(),
        OverrideChoice::Compare if compared().all(|id| may_reveal(&id.key)) => {
            let acts = reveals(caller, &permit, compared(), &request.note)?;
            try_join_all(acts.into_iter().map(|act| context.audit.record(act))).await?;
            let (context, state) = (context.clone(), state.clone());
            on_blocking_thread(move || with_same_value(&context, &state, &doomed, candidates))
                .await?
        }
        OverrideChoice::Compare | OverrideChoice::Ask => return Err(must_choose(key)),
    };
    for id in &versions {
        permit.destroy(id.key.as_bytes())?;
    }

    let may_know = |key: &&Key| permit.list(&KeyRange::single(key)).is_ok() || may_reveal(key);
    let overrides = versions.iter().map(|id| final_key(id.key.as_bytes()));
    let destroyed = BTreeSet::from_iter(overrides.flat_map(Key::new));
    let kept = state.overrides_of(key.as_bytes()).filter(|(key, entry)| {
        let is_current = |id: &VersionId| id.key == **key && id.revision == entry.meta.revision;
        !versions.iter().any(is_current)
    });
    Ok(Plan {
        destroyed: destroyed
            .iter()
            .filter(may_know)
            .map(Key::to_bytes)
            .collect(),
        kept: kept
            .map(|(key, _)| key)
            .filter(may_know)
            .map(Key::to_bytes)
            .collect(),
        versions,
    })
}

impl Plan {
    /// Precedes the destruction `write`. Returns whether there was anything to do.
    pub(super) async fn carry_out(
        &self,
        context: &Arc<NodeContext>,
        write: &Write,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let by_key = Vec::from_iter(self.versions.chunk_by(|one, other| one.key == other.key));
        for keys in by_key.chunks(CONCURRENT_KEYS) {
            let ending = keys
                .iter()
                .map(|versions| end(context, write, versions, deadline));
            try_join_all(Vec::from_iter(ending)).await?;
        }
        Ok(!self.versions.is_empty())
    }
}

/// Ends versions of one key, in their order.
async fn end(
    context: &Arc<NodeContext>,
    write: &Write,
    versions: &[VersionId],
    deadline: Instant,
) -> Result<(), Failure> {
    for VersionId { key, revision } in versions {
        let is_secret =
            context.read(|state| state.sealed_version(key.as_bytes(), *revision).is_some());
        let change = if is_secret {
            Change::Destroy(key.clone(), revision.get(), v1::Intent::Ordinary)
        } else {
            let unchanged = Transaction::new().when(Condition::modified_at(key, *revision));
            unchanged.then(Operation::delete(key)).into()
        };
        let write = Write {
            change,
            request: None,
            // No schema prevents a destruction.
            ignores_schemas: true,
            ..write.clone()
        };
        staged::destroy_copies(context, &write, deadline).await?;
        match context.write(write, deadline).await {
            // Another request was faster.
            Err(Failure::Refused(refusal))
                if refusal.reason == holdfast_core::Reason::KeyMissing => {}
            written => drop(written?),
        }
        // A plain version has no key to destroy, so it has to leave the history.
        if !is_secret && context.read(State::cluster_version) >= FORGETS_FROM_VERSION {
            let body = Body::ForgetPlain(log::ForgetPlain {
                keys: vec![key.to_bytes()],
            });
            context.propose_own(body, deadline).await?;
        }
    }
    Ok(())
}

/// The versions of the overrides of a key, also those that wait in a proposal or a rollout.
fn candidates(state: &State, key: &Key) -> Vec<VersionId> {
    let proposed = [ProposedChange::PREFIX.as_bytes(), key.as_bytes()].concat();
    let ranges = [key.as_bytes(), &proposed].map(overrides::range_of);
    let near = ranges.iter().flat_map(|range| state.known_keys(range));
    let all =
        near.filter(|it| overrides::setting_of(final_key(it.as_bytes())) == Some(key.as_bytes()));
    let mut versions = Vec::from_iter(all.flat_map(|it| readable_versions(state, it)));
    // No rollout can end with a plain value for an override of a secret.
    versions.retain(|VersionId { key, revision }| {
        overrides::unstaged(key.as_bytes()).is_none()
            || state.wrap(key.as_bytes(), *revision).is_some()
    });
    versions
}

/// The versions of a key that can be decrypted, and the current one if it is plain. Oldest first.
fn readable_versions(state: &State, key: &Key) -> Vec<VersionId> {
    let current = state.get(key.as_bytes()).map(|entry| entry.meta.revision);
    let versions = state.history(key.as_bytes()).into_iter().rev();
    let readable = versions.filter(|meta| match meta.kind {
        Some(ValueKind::Sealed) => state.wrap(key.as_bytes(), meta.revision).is_some(),
        _ => current == Some(meta.revision),
    });
    let id = |revision| VersionId {
        key: key.clone(),
        revision,
    };
    readable.map(|meta| id(meta.revision)).collect()
}

fn reveals<'a>(
    caller: &Caller,
    permit: &Permit,
    versions: impl Iterator<Item = &'a VersionId>,
    note: &str,
) -> Result<Vec<Entry>, Status> {
    let reason = with_remark(note, "comparison for a destruction");
    let act = |id: &VersionId| {
        let rule = permit.reveal(id.key.as_bytes(), note)?;
        let act = Entry::by_caller(caller.who(), action::REVEAL).target(id.key.to_bytes());
        Ok(act
            .revision(id.revision.get())
            .reason(&reason)
            .allowed(rule))
    };
    versions.map(act).collect()
}

/// The candidates that have the value of a doomed version. May read the disk.
fn with_same_value(
    context: &NodeContext,
    state: &State,
    doomed: &[VersionId],
    candidates: Vec<VersionId>,
) -> Result<Vec<VersionId>, Status> {
    let open = |id: &VersionId| -> Result<Option<SecretBytes>, Status> {
        let secret = envelopes::open_stored(&context.keys, context.replica.store(), state, id)?;
        Ok(secret.or_else(|| Some(as_secret(&state.get(id.key.as_bytes())?.value))))
    };
    let values = doomed.iter().map(open).collect::<Result<Vec<_>, _>>()?;
    let mut same = Vec::new();
    for id in candidates {
        let Some(value) = open(&id)? else { continue };
        // `echo` adds a newline, and it is still the same password.
        let is_same = |other: &SecretBytes| {
            value.expose().trim_ascii_end() == other.expose().trim_ascii_end()
        };
        if values.iter().flatten().any(is_same) {
            same.push(id);
        }
    }
    Ok(same)
}

fn must_choose(key: &Key) -> Status {
    Reason::NotPossible.status(format!(
        "{key} has overrides, which may have the same value, and comparing them needs the right to reveal them; nothing was \
         destroyed; say whether they go or stay (in `kvctl`, with `--overrides destroy` or `--overrides keep`)"
    ))
}

/// Their writes share syncs of the log.
const CONCURRENT_KEYS: usize = 64;
