//! Follows what the policy says about the secrets that a mirror has. Its watch does not, since it needs only the right to read.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use holdfast_proto::{Key, KeyRange, v1};
use tokio::sync::Notify;

use super::{Mirror, Secrets, Shared, refusal::Cause};
use crate::{Capability, Client};

impl Mirror {
    /// Whether the cluster has allowed it to read its keys and to reveal its secrets after `then`.
    pub(crate) fn is_allowed_since(&self, then: Instant) -> bool {
        let elapsed = then.elapsed();
        let has_read = self.age() < elapsed;
        let has_checked_secrets =
            self._secret_fetcher.is_none() || *self.shared.rights_checked_at.lock() > Some(then);
        has_read && has_checked_secrets && self.is_allowed()
    }
}

/// Asks regularly, and notifies `changed` if secrets were taken away or may be available again. Never returns.
pub(super) async fn follow(client: &Client, shared: &Shared, changed: &Notify) {
    let mut pause = FIRST_DELAY;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, INTERVAL)).await;
        let asked_at = Instant::now();
        // The agent holds the rights, and asks for itself.
        if client.uses_agent() {
            if shared.has_quorum.load(Ordering::Acquire) {
                end_refusals(shared, changed, |_| true);
                *shared.rights_checked_at.lock() = Some(asked_at);
            }
            continue;
        }
        // Only a server begins or ends a denial.
        let Some((allowed, with_reason)) = ask(client, shared).await else {
            continue;
        };
        let is_in = |ranges: &[KeyRange], key: &Key| {
            ranges.iter().any(|range| range.contains(key.as_bytes()))
        };
        end_refusals(shared, changed, |key| is_in(&allowed, key));
        let (secrets, mut has_changed) = (shared.secrets.load_full(), false);
        let (mut kept, mut lost) = (Secrets::clone(&secrets), None);
        for (key, secret) in secrets.iter() {
            let needs_reason = is_in(&with_reason, key);
            has_changed |=
                secret.needs_reason.swap(needs_reason, Ordering::Relaxed) != needs_reason;
            if is_in(&allowed, key) {
                continue;
            }
            if client.skips_refused_secrets && !shared.held.load().contains(key) {
                kept.remove(key);
                has_changed = true;
                changed.notify_one();
            } else {
                lost.get_or_insert_with(|| {
                    format!(
                        "this identity may no longer reveal {key}; give its role the right again"
                    )
                });
            }
        }
        if std::mem::replace(&mut *shared.lost_right.lock(), lost.clone()) != lost {
            lost.inspect(|problem| tracing::warn!(problem, "the mirror has lost a right"));
            has_changed = true;
        }
        *shared.rights_checked_at.lock() = Some(asked_at);
        if has_changed {
            shared.secrets.store(Arc::new(kept));
            shared.secrets_checked.send_replace(());
        }
    }
}

/// Has secrets requested again. Each denied request would be a record in the audit log, so it waits for the right.
fn end_refusals(shared: &Shared, changed: &Notify, is_allowed: impl Fn(&Key) -> bool) {
    for (key, refusal) in shared.refused.load_full().iter() {
        let has_ended = match refusal.cause {
            Cause::Destroyed => false,
            Cause::Denied => is_allowed(key),
            Cause::Unconfirmed => true,
        };
        if has_ended {
            shared.refused.rcu(|all| all.without(key));
            changed.notify_one();
        }
    }
}

/// The keys that may be revealed, and those that need a reason.
async fn ask(client: &Client, shared: &Shared) -> Option<(Vec<KeyRange>, Vec<KeyRange>)> {
    let revealed = shared.secrets.load().keys().next().cloned();
    let Some(key) = revealed.or_else(|| shared.refused.load().keys().next().cloned()) else {
        return Some((vec![KeyRange::all()], Vec::new()));
    };
    let asked = Some(KeyRange::single(&key));
    let answer = client
        .access()
        .ask(String::new(), Capability::Reveal, asked)
        .await
        .ok()?;
    let parse = |ranges: Vec<v1::KeyRange>| ranges.into_iter().map(KeyRange::from).collect();
    Some((parse(answer.ranges), parse(answer.reason_ranges)))
}

const FIRST_DELAY: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(4);
