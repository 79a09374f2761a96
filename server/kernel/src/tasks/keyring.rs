//! Keyring maintenance on every node that has keys.

pub(crate) mod epochs;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use holdfast_core::{State, VersionId};
use holdfast_proto::{limits, log::v1 as log};
use holdfast_seal::{
    Context, Epoch, Keyring, Kind, OsRandom, PayloadDigest, PublicKey, Recipient, RewrapPlan,
    envelope,
};

use crate::{
    admission::Body,
    context::NodeContext,
    keyring::{OpenError, lineage},
};

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>) {
    let mut rounds = super::Rounds::new(&context, POLL_INTERVAL);
    let mut next_proof = Instant::now();
    let mut next_rewrap = Instant::now();
    loop {
        tokio::select! {
            () = rounds.next() => {}
            () = context.closing.cancelled() => return,
            _ = context.fence.raised() => return,
        }
        let state = context.replica.store().view();
        let holds = state
            .member(context.id)
            .is_some_and(|own| !own.removed && own.role.holds_keys());
        if !holds {
            continue;
        }
        publish_node_key(&context, &state).await;
        let newest = state.newest_epoch().map_or(0, |epoch| epoch.epoch);
        if newest == 0 {
            continue;
        }
        if context.keys.epoch() != newest || Instant::now() >= next_proof {
            verify_keyring(&context, &state).await;
            next_proof = Instant::now() + VERIFY_INTERVAL;
        }
        let Ok(keyring) = context.keys.opened(&state) else {
            continue;
        };
        if context.leadership().leader != Some(context.id) {
            continue;
        }
        rotate_after_removal(&context, &state).await;
        wrap_for_new_holders(&context, &state, &keyring).await;
        if Instant::now() >= next_rewrap && !rewrap(&context, &state, &keyring).await {
            next_rewrap = Instant::now() + VERIFY_INTERVAL;
        }
    }
}

/// Publishes this node's public key, so that other nodes can wrap epoch keys for it.
async fn publish_node_key(context: &NodeContext, state: &State) {
    let Some(public) = context.keys.public() else {
        return;
    };
    let protector = context.dir.protector().name();
    let known = state.node_key(context.id).is_some_and(|known| {
        known.public_key[..] == *public.as_bytes() && *known.protector == *protector
    });
    if known {
        return;
    }
    let body = Body::NodeKeySet(log::NodeKeySet {
        member: context.id.0,
        public_key: Bytes::copy_from_slice(public.as_bytes()),
        protector: protector.to_owned(),
    });
    propose(context, body, "could not publish this node's key yet").await;
}

/// Verifies that this node could take over: opens the newest epoch, encrypts and decrypts a value.
async fn verify_keyring(context: &Arc<NodeContext>, state: &State) {
    let context = context.clone();
    let state = state.clone();
    // Opening an epoch is CPU-bound and must not delay requests.
    let proof = tokio::task::spawn_blocking(move || {
        let result = open_and_test(&context, &state);
        metrics::gauge!("holdfast_keyring_opens").set(f64::from(u8::from(result.is_ok())));
        if context.keys.note(&result, context.replica.now_ms()) {
            let epoch = context.keys.epoch();
            match result {
                Ok(()) => tracing::info!(epoch, "the keyring is open"),
                Err(why) => tracing::warn!(epoch, %why, "cannot open the keyring"),
            }
        }
    });
    if let Err(error) = proof.await {
        tracing::warn!(%error, "the verification of the keyring was interrupted");
    }
}

fn open_and_test(context: &NodeContext, state: &State) -> Result<(), OpenError> {
    let lineage = lineage(state).ok_or(OpenError::NoCluster)?;
    let epochs: Vec<_> = state.epochs().cloned().collect();
    context.keys.open(context.id, &lineage, &epochs)?;
    let keyring = context.keys.opened(state)?;
    let binding = Context {
        key: b"canary",
        version: 1,
        kind: Kind::Secret,
    };
    let sealed = envelope::seal(&mut OsRandom, keyring.newest(), &binding, CANARY)?;
    let opened = envelope::open(&keyring, &binding, &sealed.payload, &sealed.wrap)?;
    if opened.expose() == CANARY {
        Ok(())
    } else {
        Err(OpenError::Mismatch)
    }
}

/// Starts a new epoch after a member with keys was removed, so that it cannot decrypt newer secrets. The
/// need is derived from the state, so any leader can complete it.
async fn rotate_after_removal(context: &NodeContext, state: &State) {
    let Some(newest) = state.newest_epoch() else {
        return;
    };
    let held = state
        .members()
        .find(|member| member.removed && newest.wraps.contains_key(&member.id));
    let Some(member) = held else {
        return;
    };
    let reason = format!("member {} was removed", member.name);
    let deadline = Instant::now() + ROTATION_TIMEOUT;
    match epochs::rotate(context, None, context.author(), &reason, deadline).await {
        Ok(epoch) => tracing::info!(epoch, %reason, "started a new epoch"),
        Err(status) => tracing::warn!(%status, %reason, "could not start a new epoch yet"),
    }
}

/// Wraps the newest epoch for members that joined after it started.
async fn wrap_for_new_holders(context: &NodeContext, state: &State, keyring: &Keyring) {
    let Some(newest) = state.newest_epoch() else {
        return;
    };
    for (member, node_key) in state.key_holders() {
        let has = newest
            .wrap_of(member)
            .is_some_and(|wrap| wrap.public_key == node_key.public_key);
        if has {
            continue;
        }
        let Ok(public) = PublicKey::from_bytes(&node_key.public_key) else {
            tracing::warn!(%member, "a member's node key is invalid");
            continue;
        };
        let wrap = keyring
            .newest()
            .wrap_for(&mut OsRandom, Recipient::Member(member.0), &public);
        let body = Body::EpochWrap(log::EpochWrap {
            epoch: newest.epoch,
            member: member.0,
            public_key: node_key.public_key.clone(),
            wrap: wrap.into(),
        });
        propose(
            context,
            body,
            "could not wrap the epoch for a new member yet",
        )
        .await;
    }
}

/// Wraps data keys of older epochs with the newest one, a few batches per call. The state shows what is
/// left, so the next leader can continue. Returns `false` if some keys cannot be opened; they are retried
/// later.
async fn rewrap(context: &Arc<NodeContext>, state: &State, keyring: &Arc<Keyring>) -> bool {
    let newest = keyring.newest().epoch();
    let stale = state
        .wraps_by_epoch()
        .any(|(epoch, _)| epoch < newest.number());
    if !stale {
        return true;
    }
    let (state, keyring) = (state.clone(), keyring.clone());
    let plan = tokio::task::spawn_blocking(move || batches(&state, &keyring, newest));
    let Ok((batches, all_open)) = plan.await else {
        return false;
    };
    for wraps in batches {
        let body = Body::Rewrap(log::Rewrap {
            epoch: newest.number(),
            wraps,
        });
        if !propose(context, body, "could not rewrap data keys yet").await {
            break;
        }
    }
    all_open
}

/// Returns data keys wrapped by the newest epoch, in batches, and whether all of them could be opened.
fn batches(state: &State, keyring: &Keyring, newest: Epoch) -> (Vec<Vec<log::VersionWrap>>, bool) {
    let wraps = state
        .wraps_after(None)
        .filter_map(|(id, wrap)| Some((id.clone(), Epoch::new(wrap.epoch)?)));
    let plan = RewrapPlan::new(newest, limits::REWRAP_WRAPS, wraps);
    let mut all_open = true;
    let mut batches = Vec::new();
    for batch in plan.take(BATCHES_PER_TICK) {
        let mut wraps = Vec::with_capacity(batch.len());
        for (id, _) in batch {
            match rewrap_version(state, keyring, &id, newest) {
                Some(wrap) => wraps.push(wrap),
                None => {
                    tracing::error!(version = %id, "cannot open the data key of a secret");
                    all_open = false;
                }
            }
        }
        if !wraps.is_empty() {
            batches.push(wraps);
        }
    }
    (batches, all_open)
}

fn rewrap_version(
    state: &State,
    keyring: &Keyring,
    id: &VersionId,
    newest: Epoch,
) -> Option<log::VersionWrap> {
    let wrap = state.wrap(id.key.as_bytes(), id.revision)?;
    let sealed = state.sealed_version(id.key.as_bytes(), id.revision)?;
    let binding = Context {
        key: id.key.as_bytes(),
        version: sealed.version,
        kind: Kind::Secret,
    };
    let digest = PayloadDigest::from_bytes(*sealed.digest.as_bytes());
    let wrap = envelope::rewrap(
        &mut OsRandom,
        keyring,
        &binding,
        &digest,
        &wrap.wrap,
        newest,
    );
    Some(log::VersionWrap {
        key: id.key.to_bytes(),
        revision: id.revision.get(),
        epoch: newest.number(),
        wrap: wrap.ok()?.into(),
        meta: None,
    })
}

async fn propose(context: &NodeContext, body: Body, on_error: &'static str) -> bool {
    let deadline = Instant::now() + PROPOSAL_TIMEOUT;
    let proposed = context.propose_own(body, deadline).await;
    match proposed {
        Ok(_) => true,
        Err(status) => {
            tracing::debug!(%status, "{on_error}");
            false
        }
    }
}

const CANARY: &[u8] = b"keyring round trip";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const ROTATION_TIMEOUT: Duration = Duration::from_secs(5);
const VERIFY_INTERVAL: Duration = Duration::from_secs(10);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Limits the batches per tick, so that other tasks are not delayed.
const BATCHES_PER_TICK: usize = 8;
