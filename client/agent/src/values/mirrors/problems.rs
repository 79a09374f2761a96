//! What keeps services from reading the mirrors, now or after a start without servers.

use std::time::Duration;

use holdfast_client::ReadError;

use super::{MirrorPool, PooledMirror};

impl MirrorPool {
    /// `served` are the prefixes of the socket and of Vault's API, and whether they include secrets. Sets report the
    /// failures of their open mirrors themselves.
    pub(crate) fn problems(&self, served: &[(String, bool)]) -> Vec<String> {
        let mut problems: Vec<String> = self.failures.lock().values().cloned().collect();
        for (key, cell) in &*self.mirrors.lock() {
            let (prefix, Some(pooled)) = (&key.prefix, cell.get()) else {
                continue;
            };
            if served.contains(&(prefix.clone(), key.reveals)) {
                let mirror = pooled.mirror();
                let denial = mirror
                    .refusal()
                    .filter(|it| matches!(it, ReadError::Denied { .. }));
                let failure = mirror.failure().or_else(|| Some(denial?.to_string()));
                problems
                    .extend(failure.map(|why| format!("cannot serve all of {prefix:?}: {why}")));
            }
            let of_cache = match pooled {
                PooledMirror::Persistent(kept) => kept.cache_status().problem,
                PooledMirror::InMemory(_) => self.state.as_ref().map(|state| {
                    format!(
                        "the cache in {} is unusable; repair it and restart the agent",
                        state.display()
                    )
                }),
            };
            problems.extend(
                of_cache.map(|why| {
                    format!("cannot keep {prefix:?} for a start without servers: {why}")
                }),
            );
        }
        problems
    }

    /// Whether the values stay as they are, because another cluster answers in place of the agent's own.
    pub(crate) fn meets_other_cluster(&self) -> bool {
        let cells = self.cells();
        let mut open = cells.iter().filter_map(|cell| cell.get());
        open.any(|pooled| pooled.mirror().meets_other_cluster())
    }

    /// Whether the cluster has confirmed a mirror within `max_age`, and has not refused it since.
    pub(crate) fn is_confirmed_within(&self, max_age: Duration) -> bool {
        let cells = self.cells();
        let open = cells.iter().filter_map(|cell| cell.get());
        open.map(PooledMirror::mirror)
            .any(|mirror| mirror.age() < max_age && !mirror.is_denied())
    }

    pub(super) fn note_attempt(&self, prefix: &str, error: Option<&ReadError>) {
        let mut failures = self.failures.lock();
        match error {
            // A report of unreachable servers would be outdated when it arrives.
            None | Some(ReadError::Unreachable { .. }) => failures.remove(prefix),
            Some(why) => failures.insert(
                prefix.to_owned(),
                format!("has no copy of {prefix:?}: {why}"),
            ),
        };
    }
}
