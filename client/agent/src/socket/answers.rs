//! The answers of servers that are newer than the agent's mirrors.
//!
//! A mirror gets a change a moment later than a caller may, or seconds later if its node is cut off. If the servers fail
//! in between, the caller gets the same answer again, instead of the mirror's older state.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use holdfast_client::Mirror;
use holdfast_proto::{KeyRange, v1};
use parking_lot::Mutex;

use super::{PreloadedMirrors, Shared, Snapshot};

/// By prefix, and by whether they contain plaintext secrets.
#[derive(Default)]
pub(super) struct NewerAnswers(Mutex<BTreeMap<(String, bool), Snapshot>>);

impl NewerAnswers {
    /// Keeps the answer of a quorum if the mirrors lack a part of it.
    pub(super) fn record(
        &self,
        mirrors: &PreloadedMirrors,
        prefix: &str,
        reveals: bool,
        answer: &Snapshot,
    ) {
        let key = (prefix.to_owned(), reveals);
        // Large secrets are not part of an answer.
        let is_complete = !reveals
            || answer
                .entries
                .iter()
                .all(|entry| !is_secret(entry) || answer.plaintexts.contains_key(&entry.key));
        let is_needed = is_complete && is_ahead(mirrors, &key, answer);
        let mut answers = self.0.lock();
        if answers
            .get(&key)
            .is_some_and(|known| known.revision > answer.revision)
        {
            return;
        }
        answers.remove(&key);
        if is_needed && answers.len() < MAX_ANSWERS {
            answers.insert(
                key,
                Snapshot {
                    is_stale: true,
                    ..answer.clone()
                },
            );
        }
    }

    pub(super) fn find(
        &self,
        mirrors: &PreloadedMirrors,
        prefix: &str,
        reveals: bool,
    ) -> Option<Snapshot> {
        let key = (prefix.to_owned(), reveals);
        let answer = self.0.lock().get(&key).cloned();
        answer.filter(|answer| is_ahead(mirrors, &key, answer))
    }

    /// Drops the answers that the mirrors have reached, or may no longer serve. Never returns.
    pub(super) async fn prune(self: Arc<Self>, shared: Arc<Shared>) {
        loop {
            tokio::time::sleep(PRUNE_INTERVAL).await;
            self.0
                .lock()
                .retain(|key, answer| is_ahead(&shared.mirrors, key, answer));
        }
    }
}

fn is_ahead(
    mirrors: &PreloadedMirrors,
    (prefix, reveals): &(String, bool),
    answer: &Snapshot,
) -> bool {
    let range = KeyRange::prefix(prefix);
    let mirror = if *reveals {
        mirrors.revealing(&range)
    } else {
        mirrors.covering(&range)
    };
    let changes = answer.entries.iter().chain(&answer.last_deletion);
    let changed = changes.map(|entry| entry.modified).max().unwrap_or(0);
    mirror.is_some_and(|mirror| {
        !mirror.is_reverted()
            && mirror.complete_revision() < changed
            && !has_lost_secret(&mirror, answer)
    })
}

/// Whether a secret of the answer has since been deleted, destroyed or denied.
fn has_lost_secret(mirror: &Mirror, answer: &Snapshot) -> bool {
    let view = mirror.view();
    let mut seen = answer
        .entries
        .iter()
        .filter(|entry| is_secret(entry) && entry.modified <= view.revision());
    seen.any(|entry| {
        view.get(&entry.key).is_none_or(|now| {
            now.created.get() != entry.created || mirror.refusal_of(now).is_some()
        })
    })
}

fn is_secret(entry: &v1::Entry) -> bool {
    let kind = entry.value.as_ref().and_then(|value| value.kind.as_ref());
    matches!(kind, Some(v1::value::Kind::Sealed(_)))
}

const MAX_ANSWERS: usize = 256;
const PRUNE_INTERVAL: Duration = Duration::from_secs(1);
