//! Connects a service with the sets that it needs: they learn which files work, and provide others when it fails.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures::future::join_all;
use holdfast_model::service::{Event, Step};
use tokio::time::{Instant, sleep, timeout};

use super::candidate::{Candidate, Complaint, RETRY_DELAY, Session};
use crate::{
    error::chain,
    monitor::{HookStatus, Remedy, Usage},
};

impl Candidate {
    /// The service is about to read the installed files.
    pub(super) fn note_start(&self) {
        let sets = self.statuses.subscribe().borrow().clone();
        for (name, usage) in self.usages() {
            let digest = sets.get(name).map(|set| set.digest.clone());
            usage.record(|facts| (facts.started_with, facts.has_degraded) = (digest, false));
        }
    }

    /// `passed_at` is when the check began; `None`: it has failed.
    pub(super) fn note_check(&self, passed_at: Option<Instant>) {
        for (_, usage) in self.usages() {
            usage.record(|facts| {
                let was_healthy = facts.has_degraded || facts.passed_at.is_some();
                facts.has_degraded = was_healthy && passed_at.is_none();
                facts.passed_at = passed_at.map(Instant::into_std);
            });
        }
    }

    pub(super) fn note_end(&self) {
        for (_, usage) in self.usages() {
            usage.record(|facts| facts.passed_at = None);
        }
    }

    /// Returns whether the next start gets other files.
    pub(super) async fn request(&self, remedy: Remedy) -> bool {
        let requests = self.usages().map(|(_, usage)| {
            let remedy = remedy.clone();
            async move { timeout(REMEDY_TIMEOUT, usage.request(remedy)).await }
        });
        join_all(Vec::from_iter(requests)).await.contains(&Ok(true))
    }

    /// `token` is that of this node as the holder.
    pub(super) fn note_fence(&self, token: Option<u64>) {
        let fence = token.map(|token| (self.settings.name.holder_key(), token));
        for (_, usage) in self.usages() {
            usage.record(|facts| facts.fence.clone_from(&fence));
        }
    }

    /// Lets the successor start with the last changes of the stopped service. What is not published becomes a conflict.
    pub(super) async fn publish_last_changes(&self) {
        for (name, usage) in self.usages() {
            if self.statuses.progress(name).captures {
                let _ = timeout(PUBLISH_TIMEOUT, usage.request(Remedy::Publish)).await;
            }
        }
    }

    /// Whether the service would get other files than those that have worked, and could return to these.
    pub(super) fn has_untried_files(&self) -> bool {
        let mut needs = self.settings.needs.iter();
        needs.any(|name| self.statuses.progress(name).is_untried)
    }

    /// A needed set whose hook keeps failing. After one failure, the last good files return if there are any.
    pub(super) fn refused_set(&self) -> Option<String> {
        let sets = self.statuses.subscribe();
        let is_refused = |name: &&String| {
            let hook = sets.borrow().get(*name).map(|set| set.hook.clone());
            matches!(hook, Some(HookStatus::Failed { attempts, gave_up, .. }) if attempts > 1 || gave_up)
        };
        self.settings.needs.iter().find(is_refused).cloned()
    }

    fn usages(&self) -> impl Iterator<Item = (&String, Arc<Usage>)> {
        let needs = self.settings.needs.iter();
        needs.map(|name| (name, self.statuses.progress(name).usage))
    }
}

impl Session<'_> {
    /// Learns what has worked and failed on the holder, and as the holder tells the cluster.
    pub(super) async fn share_revisions(&self) -> Infallible {
        let Candidate {
            client,
            settings,
            statuses,
            memory,
            ..
        } = self.candidate;
        let mut complaint = Complaint::default();
        loop {
            let event = self.until(Instant::now(), |view| {
                let state = &view.service.state;
                let known = |name| {
                    [&state.worked, &state.rejected].map(|all| all.get(name).copied().unwrap_or(0))
                };
                for (name, usage) in self.candidate.usages() {
                    let others = settings.needs.iter().filter(|other| *other != name);
                    let corrections = others.map(|it| statuses.progress(it).corrections).sum();
                    usage.record(|facts| {
                        facts.corrections = corrections;
                        [facts.worked, facts.rejected] = known(name);
                        facts.templates = state.templates.get(name).cloned();
                    });
                }
                let holder = view.service.holder.as_ref();
                let Some(holder) = holder.filter(|holder| holder.lease == self.lease) else {
                    let shared = state.start_ms.map(Duration::from_millis);
                    memory.update(|notes| notes.start_time = notes.start_time.max(shared));
                    return None;
                };
                settings.needs.iter().find_map(|name| {
                    let (own, [worked, rejected]) = (statuses.progress(name), known(name));
                    let is_new = own.worked > worked
                        || (own.worked == worked
                            && worked > 0
                            && own.templates.as_ref() != state.templates.get(name));
                    let success = is_new.then(|| Step::Worked {
                        set: name.clone(),
                        revision: own.worked,
                        templates: own.templates,
                    });
                    let failure = (own.rejected > rejected)
                        .then(|| Step::Rejected(name.clone(), own.rejected));
                    Some(Event::Holder(holder.token, success.or(failure)?))
                })
            });
            if let Err(error) = client.services().change(&settings.name, &event.await).await {
                complaint.log("could not record which revision works", chain(&error));
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// A set may be busy with a hook. The next failure asks it again.
const REMEDY_TIMEOUT: Duration = Duration::from_secs(5);
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(15);
