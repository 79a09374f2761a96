//! When to inspect the disk, run the hook and retry.

use std::time::Duration;

use holdfast_proto::Backoff;
use tokio::time::{Instant, sleep_until};

use crate::{install::Record, settings::SetSettings};

/// The times of the next inspection and the next hook run.
pub(super) struct Schedule {
    inspect_every: Duration,
    next_inspection: Instant,
    next_hook: Option<Instant>,
    /// The installation to which `next_hook` belongs.
    hook_serial: u64,
}

/// A set that the check command rejected, or whose hook or probe failed. The same contents are retried with increasing
/// delays, other contents at once.
#[derive(Clone)]
pub(super) struct RejectedSet {
    digest: String,
    times: u32,
    retry_at: Instant,
}

impl Schedule {
    pub(super) fn new(settings: &SetSettings) -> Self {
        let inspect_every = settings.inspect.get();
        Self {
            inspect_every,
            next_inspection: Instant::now() + inspect_every,
            next_hook: None,
            hook_serial: 0,
        }
    }

    /// When to compare the disk with the installed set.
    pub(super) fn next_inspection(&self) -> Instant {
        self.next_inspection
    }

    /// Schedules the next inspection.
    pub(super) fn inspected(&mut self) {
        self.next_inspection = Instant::now() + self.inspect_every;
    }

    /// Whether the hook of the installed set should run now.
    pub(super) fn is_hook_due(&mut self, record: &Record) -> bool {
        let Some(installed) = record
            .installed
            .as_ref()
            .filter(|_| record.is_hook_pending())
        else {
            self.next_hook = None;
            return false;
        };
        if installed.serial != self.hook_serial {
            // After an installation or a restart of the agent, the hook runs at once.
            self.hook_serial = installed.serial;
            self.next_hook = Some(Instant::now());
        }
        self.next_hook.is_some_and(|due| due <= Instant::now())
    }

    /// Schedules the next attempt, unless the hook succeeded or has no attempts left.
    pub(super) fn hook_ran(&mut self, settings: &SetSettings, record: &Record) {
        // It may have led to another installation.
        self.hook_serial = record
            .installed
            .as_ref()
            .map_or(0, |installed| installed.serial);
        let attempts = record.attempts();
        self.next_hook = settings
            .hook
            .as_ref()
            .filter(|_| record.is_hook_pending())
            .and_then(|hook| {
                if hook.attempts.is_some_and(|max| attempts >= max) {
                    return None;
                }
                let (first, max_delay) = (hook.backoff.get(), hook.longest_backoff.get());
                Some(Instant::now() + backoff(attempts, first, max_delay))
            });
    }

    pub(super) fn next_hook(&self) -> Option<Instant> {
        self.next_hook
    }
}

impl RejectedSet {
    /// Records a rejection; `previous` is the last one, if any.
    pub(super) fn new(previous: Option<Self>, digest: &str, max_delay: Duration) -> Self {
        let previous = previous.filter(|previous| previous.digest == digest);
        let times = previous.map_or(0, |previous| previous.times) + 1;
        Self {
            digest: digest.to_owned(),
            times,
            retry_at: Instant::now() + backoff(times, RETRY_DELAY, max_delay),
        }
    }

    /// How often the same contents were rejected.
    pub(super) fn times(&self) -> u32 {
        self.times
    }

    /// Whether the same contents were rejected recently.
    pub(super) fn is_too_early(&self, digest: &str) -> bool {
        self.digest == digest && Instant::now() < self.retry_at
    }
}

/// Doubles the delay with each attempt.
fn backoff(attempts: u32, first: Duration, max_delay: Duration) -> Duration {
    Backoff::new(first, max_delay).pause(attempts.saturating_sub(1))
}

/// Returns at the given time, or never if there is none.
pub(super) async fn until(due: Option<Instant>) {
    match due {
        Some(due) => sleep_until(due).await,
        None => std::future::pending().await,
    }
}

/// When a problem should be retried.
pub(super) fn retry_at(rejected: Option<&RejectedSet>) -> Instant {
    rejected.map_or_else(
        || Instant::now() + RETRY_DELAY,
        |rejected| rejected.retry_at,
    )
}

const RETRY_DELAY: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::install::{HookRun, Installed};

    const MAX_DELAY: Duration = Duration::from_secs(60);

    fn record(attempts: u32, failure: Option<&str>) -> Record {
        let installed = Installed {
            serial: 3,
            revision: 7,
            digest: String::new(),
            keys: 1,
            at_ms: 0,
            version: None,
            files: Vec::new(),
            certificate: None,
            manifest: None,
            interrupted: Vec::new(),
        };
        let hook_run = HookRun {
            serial: 3,
            attempts,
            failure: failure.map(str::to_owned),
            at_ms: 0,
            served: None,
            was_skipped: false,
        };
        Record {
            installed: Some(installed),
            hook_run: (attempts > 0).then_some(hook_run),
            ..Record::default()
        }
    }

    fn settings(hook: &str) -> SetSettings {
        let text = format!(
            "name = \"s\"\nfolder = \"/f\"\nprefixes = [\"p/\"]\n[hook]\nexec = [\"true\"]\n\
             backoff = \"1s\"\nlongest_backoff = \"10s\"\n{hook}"
        );
        toml::from_str(&text).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn rejected_set_is_retried_with_increasing_delay_and_other_contents_at_once() {
        let mut rejected = None;
        for seconds in [2, 4, 8, 16, 32, 60, 60] {
            let again = RejectedSet::new(rejected, "one", MAX_DELAY);
            assert_eq!((again.retry_at - Instant::now()).as_secs(), seconds);
            assert!(again.is_too_early("one") && !again.is_too_early("another"));
            sleep_until(retry_at(Some(&again))).await;
            assert!(!again.is_too_early("one"));
            rejected = Some(again);
        }
        let another = RejectedSet::new(rejected, "another", MAX_DELAY);
        assert_eq!((another.retry_at - Instant::now()).as_secs(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn failed_hook_is_retried_with_increasing_delay_up_to_its_attempts() {
        let set = settings("attempts = 6");
        let mut schedule = Schedule::new(&set);
        assert!(schedule.is_hook_due(&record(0, None)), "first attempt");
        for (attempts, seconds) in [(1, 1), (2, 2), (4, 8), (5, 10)] {
            let failed = record(attempts, Some("no"));
            schedule.hook_ran(&set, &failed);
            let due = schedule.next_hook().unwrap() - Instant::now();
            assert_eq!(due.as_secs(), seconds, "after {attempts}");
            assert!(!schedule.is_hook_due(&failed));
            tokio::time::advance(due).await;
            assert!(schedule.is_hook_due(&failed));
        }
        schedule.hook_ran(&set, &record(6, Some("no")));
        assert_eq!(schedule.next_hook(), None, "no attempts left");
        // A new schedule, as after a restart, starts with a new attempt.
        assert!(Schedule::new(&set).is_hook_due(&record(6, Some("no"))));
        assert!(
            !Schedule::new(&set).is_hook_due(&record(1, None)),
            "the hook has succeeded"
        );
    }
}
