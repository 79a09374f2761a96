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

impl Health<'_> {
    /// Waits until the service is healthy, for at most its `start_timeout`.
    pub(super) async fn start(&self, is_adopted: bool) -> Result<(), String> {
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
        let limit = settings.start_timeout.get();
        tokio::select! {
            biased;
            why = self.ended() => Err(why),
            checked = timeout(limit, checking) => {
                checked.map_err(|_| format!("it has not become healthy within {limit:?}: {last}"))
            }
        }
    }

    /// Waits until a healthy service fails, and returns why.
    pub(super) async fn failure(&self) -> String {
        let settings = &self.candidate.settings;
        let interval = settings.health.as_ref().and_then(|health| health.interval);
        let interval = interval.map_or(INTERVAL, DurationSetting::get);
        let checking = async {
            let (mut failures, mut files, mut changed_at) = (0, self.files(), None);
            loop {
                sleep(if failures == 0 {
                    interval
                } else {
                    interval.min(RETRY_DELAY)
                })
                .await;
                let result = self.check().await;
                // The hook of a set may restart the service. Further changes do not excuse one that has failed since.
                if std::mem::replace(&mut files, self.files()) != files && failures == 0 {
                    changed_at = Some(Instant::now());
                }
                let may_be_starting =
                    changed_at.is_some_and(|at| at.elapsed() < settings.start_timeout.get());
                failures = if result.is_ok() { 0 } else { failures + 1 };
                if let (Err(why), true) = (result, failures >= MAX_FAILURES && !may_be_starting) {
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
            Some((check, limit)) => service_health::run(&check, self.context, limit.get()).await,
            None => Ok(()),
        }
    }

    /// The digests of the needed sets.
    fn files(&self) -> Vec<String> {
        let sets = self.candidate.statuses.subscribe();
        let needs = self.candidate.settings.needs.iter();
        needs
            .filter_map(|name| Some(sets.borrow().get(name)?.digest.clone()))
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
