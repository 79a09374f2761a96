//! Whether a service works under its guard.

use std::time::Duration;

use holdfast_guard::Guarded;
use tokio::time::{Instant, sleep, timeout};

use super::{candidate::Candidate, readiness};
use crate::{
    reconcile::{hook::HookContext, service_health},
    settings::DurationSetting,
};

/// The checks of one service.
pub(super) struct Health<'a> {
    pub(super) candidate: &'a Candidate,
    pub(super) guard: &'a Guarded,
    pub(super) context: &'a HookContext,
}

/// Why a service is not healthy.
pub(super) struct Failure {
    pub(super) why: String,
    /// Whether it has used up its time to start.
    pub(super) is_timeout: bool,
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self {
            why,
            is_timeout: false,
        }
    }
}

impl Candidate {
    /// The time for a service that has run here to become healthy again.
    pub(super) fn restart_timeout(&self) -> Duration {
        self.settings.start_timeout(self.memory.notes().start_time)
    }
}

impl Health<'_> {
    /// Waits until the service is healthy, for at most its `start_timeout`, or until it is `overdue`.
    pub(super) async fn start(
        &self,
        is_adopted: bool,
        overdue: impl Future<Output = ()>,
    ) -> Result<(), Failure> {
        let settings = &self.candidate.settings;
        let mut last = "it has not started".to_owned();
        let checking = async {
            self.guard.until(|report| report.is_running).await;
            if settings.health.is_none() && !is_adopted {
                sleep(MIN_RUNNING_TIME).await;
            }
            let began = Instant::now();
            while let Err(why) = self.check().await {
                last = why;
                sleep((began.elapsed() / 4).clamp(MIN_START_INTERVAL, RETRY_DELAY)).await;
            }
        };
        let began = Instant::now();
        tokio::select! {
            biased;
            why = self.ended() => return Err(why.into()),
            () = checking => return Ok(()),
            _ = timeout(settings.start_timeout(None), overdue) => {}
        }
        Err(Failure {
            why: format!(
                "it has not become healthy within {:.0?}: {last}",
                began.elapsed()
            ),
            is_timeout: true,
        })
    }

    /// Waits until a healthy service fails, and returns why.
    pub(super) async fn failure(&self) -> String {
        let settings = &self.candidate.settings;
        let interval = settings.health.as_ref().and_then(|health| health.interval);
        let interval = interval.map_or(INTERVAL, DurationSetting::get);
        let checking = async {
            let (mut failures, mut files, mut excused_since) = (0, self.files(), None);
            let mut hook_seen_at = Instant::now();
            loop {
                sleep(if failures == 0 {
                    interval
                } else {
                    interval.min(RETRY_DELAY)
                })
                .await;
                let before = self.files();
                let result = self.check().await;
                let has_changed = std::mem::replace(&mut files, self.files()) != files;
                let is_hook_pending = files.iter().any(|(_, is_pending)| *is_pending);
                // The hook of a set may restart the service. That excuses failures until a check passes after the hook.
                // Further changes do not excuse a service that has failed since.
                if result.is_ok() && before == files && !is_hook_pending {
                    excused_since = None;
                } else if result.is_ok() || (has_changed && failures == 0) {
                    excused_since = Some(Instant::now());
                }
                if has_changed || is_hook_pending {
                    hook_seen_at = Instant::now();
                }
                let is_excused = excused_since
                    .is_some_and(|since| since.elapsed() < settings.start_timeout(None))
                    && hook_seen_at.elapsed() < self.candidate.restart_timeout()
                    && readiness::address_problem(settings, true).is_none();
                failures = if result.is_ok() { 0 } else { failures + 1 };
                if let (Err(why), true) = (result, failures >= MAX_FAILURES && !is_excused) {
                    return why;
                }
            }
        };
        tokio::select! {
            why = self.ended() => why,
            why = checking => why,
        }
    }

    async fn ended(&self) -> String {
        let report = self.guard.until(|report| report.ending.is_some()).await;
        report
            .ending
            .map(|ending| ending.to_string())
            .unwrap_or_default()
    }

    async fn check(&self) -> Result<(), String> {
        let began = Instant::now();
        let result = self.ask().await;
        self.candidate.note_check(result.is_ok().then_some(began));
        result
    }

    async fn ask(&self) -> Result<(), String> {
        let settings = &self.candidate.settings;
        if let Some(why) = readiness::address_problem(settings, true) {
            return Err(why);
        }
        // The settings were validated when they were loaded.
        match settings
            .health
            .as_ref()
            .and_then(|health| Some((health.check().ok()?, health.timeout)))
        {
            Some((check, limit)) => service_health::run(&check, self.context, limit.get())
                .await
                .map_err(|error| error.to_string()),
            None => Ok(()),
        }
    }

    /// For each needed set: its digest, and whether its hook has yet to end.
    fn files(&self) -> Vec<(String, bool)> {
        let sets = self.candidate.statuses.subscribe();
        let needs = self.candidate.settings.needs.iter();
        needs
            .filter_map(|name| Some(sets.borrow().get(name)?.generation()))
            .collect()
    }
}

/// Without a check, a service that has not ended after this time counts as healthy.
const MIN_RUNNING_TIME: Duration = Duration::from_secs(1);
const MIN_START_INTERVAL: Duration = Duration::from_millis(50);
const INTERVAL: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// In a row.
const MAX_FAILURES: u32 = 3;
