//! Prepares a cluster for the secrets of its program: a recovery key, and the right to reveal.
//!
//! Each step follows from the replicated state, so any instance continues where another one was killed. A replica that has the
//! result needs no quorum.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::future::BoxFuture;
use holdfast_client::{Client, NewRecovery, WriteError};
use holdfast_core::{
    Recovery, State,
    access::{Capability, EMBEDDED, REVEALER, Target},
};
use holdfast_kernel::health::DAY_MS;
use holdfast_proto::{RequestId, SessionId};
use holdfast_seal::RecoveryKey;

use super::{Embedded, EmbeddedError, protection, waiting::Waiting};
use crate::node::{Node, StartError};

/// What remains to be done.
enum Step {
    /// Makes the program's key the recovery key, in place of this one.
    SetKey(Option<Arc<Recovery>>),
    Verify(Arc<Recovery>),
    Grant,
}

impl Embedded {
    /// Makes the secret of [`Embedded::recovery_secret`] open the folders and all later backups, in place of a secret that has
    /// leaked or is lost.
    ///
    /// Give all replicas the new secret, and make this call on one of them. `node` is the running replica. The call waits for a
    /// majority, and does nothing if the cluster has this key already.
    ///
    /// Each replica changes its folder as soon as it has learned of the new key, and needs its cluster secret until then.
    /// Earlier backups still open with the earlier secret, and only with that one.
    ///
    /// # Errors
    ///
    /// * [`EmbeddedError::RecoverySecret`] if the new secret is missing or cannot be used.
    /// * [`EmbeddedError::RecoveryKey`] if a write has failed. The key may have been replaced already, so repeat the call.
    /// * [`EmbeddedError::Start`] if the replica fails or is fenced meanwhile.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_server::Embedded;
    ///
    /// # async fn example(replica: Embedded) -> Result<(), Box<dyn std::error::Error>> {
    /// let replica = replica.recovery_secret(std::env::var("NEW_RECOVERY_SECRET")?);
    /// let node = replica.clone().start().await?;
    /// replica.replace_recovery_key(&node).await?;
    /// node.client().backups().create(None).await?; // a backup that the new secret opens
    /// # Ok(()) }
    /// ```
    pub async fn replace_recovery_key(&self, node: &Node) -> Result<(), EmbeddedError> {
        self.impose_recovery_key(node).await
    }

    fn impose_recovery_key<'a>(
        &'a self,
        node: &'a Node,
    ) -> BoxFuture<'a, Result<(), EmbeddedError>> {
        Box::pin(async move {
            let key = self
                .recovery_key()?
                .ok_or(EmbeddedError::RecoverySecret("is missing"))?;
            let context = node.context();
            loop {
                Waiting::new().until_ready(node).await?;
                if context.barrier(Instant::now() + TIMEOUT).await.is_err() {
                    continue;
                }
                let before = context.read(|state| state.recovery().cloned());
                let step = match before.clone() {
                    Some(own) if is_same(&own, &key) && own.verified_at.is_some() => break,
                    Some(own) if is_same(&own, &key) => Step::Verify(own),
                    other => Step::SetKey(other),
                };
                // Another instance may have been faster.
                if let Err(error) = take(step, &node.client(), &key).await {
                    drop(context.barrier(Instant::now() + TIMEOUT).await);
                    if context.read(|state| state.recovery() == before.as_ref()) {
                        return Err(EmbeddedError::RecoveryKey(Box::new(error)));
                    }
                }
            }
            enable(node, key).await?;
            protection::update_now(node).await;
            Ok(())
        })
    }
}

/// Returns when secrets work, or when an administrator has decided otherwise.
pub(super) async fn enable(node: &Node, key: RecoveryKey) -> Result<(), StartError> {
    let context = node.context();
    let client = node.client();
    let next = || context.read(|state| next_step(state, &key));
    let mut waiting = Waiting::new();
    while next().is_some() {
        waiting.until_ready(node).await?;
        let is_current = context.barrier(Instant::now() + TIMEOUT).await.is_ok();
        let Some(step) = next().filter(|_| is_current) else {
            continue;
        };
        match take(step, &client, &key).await {
            Ok(()) => {}
            Err(error) if !context.read(is_administrator) => {
                tracing::warn!(%error, "this program may not prepare the cluster for secrets");
                break;
            }
            Err(error) => {
                waiting
                    .pause(format!("secrets do not work yet: {error}"))
                    .await
            }
        }
    }
    *context.program.recovery_key.lock() = Some(key.public().as_bytes().to_vec());
    let own = context.read(|state| state.recovery().filter(|it| is_same(it, &key)).cloned());
    // The start shows that the secret is not lost, which spares the operator the yearly verification.
    if own.is_some_and(|own| is_due(&own, context.replica.now_ms())) {
        let health = node.health();
        node.run_in_background(|_| async move {
            while health.ready().is_err() {
                tokio::time::sleep(TIMEOUT).await;
            }
            drop(client.keyring().verify_key(&key, None).await);
        });
    }
    Ok(())
}

fn next_step(state: &State, key: &RecoveryKey) -> Option<Step> {
    let Some(recovery) = state.recovery() else {
        return Some(Step::SetKey(None));
    };
    let was_granted = state.access().role(GRANTED).is_some();
    if recovery.verified_at.is_none() {
        if is_same(recovery, key) {
            return Some(Step::Verify(recovery.clone()));
        }
        // After the grant or with secrets, an earlier key was verified, and an administrator is replacing it.
        if !was_granted && state.wraps_after(None).next().is_none() {
            return Some(Step::SetKey(Some(recovery.clone())));
        }
    }
    (!was_granted).then_some(Step::Grant)
}

async fn take(step: Step, client: &Client, key: &RecoveryKey) -> Result<(), WriteError> {
    match step {
        Step::SetKey(old) => {
            let new = NewRecovery {
                set: Bytes::copy_from_slice(key.set().as_bytes()),
                public_key: Bytes::copy_from_slice(key.public().as_bytes()),
                shares: 1,
                threshold: 1,
                replaces: old.as_ref().map(|it| it.set.clone()),
            };
            let unverified = old.filter(|old| old.verified_at.is_none());
            let id = unverified.as_deref().map(decision_about);
            client.keyring().init_recovery_as(new, id).await.map(drop)
        }
        Step::Verify(own) => {
            client
                .keyring()
                .verify_key(key, Some(decision_about(&own)))
                .await
        }
        Step::Grant => {
            client
                .access()
                .change_grant(EMBEDDED, &[REVEALER], &[])
                .await?;
            let rule = UNUSED_RULE.parse().expect("the constant is a rule");
            client.access().set_role(GRANTED, [rule]).await
        }
    }
}

/// The one request id with which instances verify or replace an unverified key. The cluster applies only the first of these
/// requests, so an instance with another secret cannot replace a key that was verified since it looked.
fn decision_about(unverified: &Recovery) -> RequestId {
    let mut hasher = blake3::Hasher::new_derive_key("holdfast 1 decision about a recovery key");
    hasher.update(&unverified.set);
    hasher.update(&unverified.at.as_millis().to_be_bytes());
    let mut session = [0; 16];
    hasher.finalize_xof().fill(&mut session);
    RequestId {
        session: SessionId::from_bytes(session),
        sequence: 1,
        first_incomplete: 1,
    }
}

fn is_same(recovery: &Recovery, key: &RecoveryKey) -> bool {
    recovery.public_key == key.public().as_bytes()
}

fn is_due(recovery: &Recovery, now_ms: u64) -> bool {
    recovery
        .verified_at
        .is_some_and(|at| at.as_millis() + DAY_MS < now_ms)
}

fn is_administrator(state: &State) -> bool {
    let rights = state.access().rights(EMBEDDED);
    let needed = [Capability::AdminKeyring, Capability::AdminPolicy];
    needed
        .into_iter()
        .all(|capability| rights.allow(capability, Target::Cluster))
}

/// A role that nobody has. It records the grant, so that a later start does not undo an administrator's withdrawal.
const GRANTED: &str = "embedded-granted-once";
/// A role needs a rule.
const UNUSED_RULE: &str = "deny list:holdfast/embedded/";
const TIMEOUT: Duration = Duration::from_secs(5);
