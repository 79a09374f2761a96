//! Decides by the health of a service whether the state that it uses works.

use std::time::Duration;

use tokio::time::Instant;

/// The health of a service since it got its present state.
#[derive(Debug, Default)]
pub struct Trial {
    /// Whether it is healthy, and since when.
    health: Option<(bool, Instant)>,
    /// How often it has gone between the newest and the last good state without becoming healthy.
    switches: u32,
}

impl Trial {
    /// How often to look at a trial.
    pub const TICK: Duration = Duration::from_secs(1);
    /// A program may come across a bad value some seconds after its start.
    pub const PASS_TIME: Duration = Duration::from_secs(10);
    /// The default time for a service to become healthy.
    pub const START_TIMEOUT: Duration = Duration::from_secs(60);

    /// Records the latest check; `None`: there was none with the present state.
    pub fn observe(&mut self, is_healthy: Option<bool>) {
        if self.health.map(|(known, _)| known) != is_healthy {
            self.health = is_healthy.map(|is_healthy| (is_healthy, Instant::now()));
        }
        if self.has_passed() {
            self.switches = 0;
        }
    }

    /// Whether the service is healthy, however briefly.
    pub fn is_passing(&self) -> bool {
        self.has_lasted(true, Duration::ZERO)
    }

    /// Whether the state has worked.
    pub fn has_passed(&self) -> bool {
        self.has_lasted(true, Self::PASS_TIME)
    }

    /// Whether to try the other state. The time doubles when both have failed, so that a slow service starts in the end.
    pub fn has_failed(&self, start_timeout: Duration) -> bool {
        let factor = 2_u32.saturating_pow(self.switches / 2);
        self.has_lasted(false, start_timeout.saturating_mul(factor))
    }

    /// Records that the service gets the other state after a failure.
    pub fn switch(&mut self) {
        self.switches += 1;
        self.health = None;
    }

    fn has_lasted(&self, is_healthy: bool, time: Duration) -> bool {
        self.health
            .is_some_and(|(known, since)| known == is_healthy && since.elapsed() >= time)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_unbroken_health_passes() {
        let mut trial = Trial::default();
        for is_healthy in [true, false, true] {
            trial.observe(Some(is_healthy));
            advance(Trial::PASS_TIME / 2).await;
            assert!(!trial.has_passed());
        }
        advance(Trial::PASS_TIME / 2).await;
        assert!(trial.has_passed());
    }

    #[tokio::test(start_paused = true)]
    async fn both_states_get_the_same_growing_time() {
        let mut trial = Trial::default();
        for minutes in [1, 1, 2, 2, 4] {
            trial.observe(Some(false));
            advance(Trial::START_TIMEOUT * minutes - Trial::TICK).await;
            assert!(!trial.has_failed(Trial::START_TIMEOUT));
            advance(Trial::TICK).await;
            assert!(trial.has_failed(Trial::START_TIMEOUT));
            trial.switch();
        }
    }
}
