//! Variables with which the command has failed. They get two more tries, because the cause may pass.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use super::environment::Environment;

/// The last failure of the command, while it may happen again.
pub(super) struct Rejection {
    pub(super) environment: Arc<Environment>,
    pub(super) why: String,
    /// How many further tries have been due.
    retries: usize,
    /// When the present pause has begun. `None` while the command has the variables again.
    paused_at: Option<Instant>,
}

impl Rejection {
    /// The tries of an `earlier` rejection count if it was one of the same variables.
    pub(super) fn new(environment: Arc<Environment>, why: String, earlier: Option<Self>) -> Self {
        let same = earlier.filter(|it| it.environment.has_same_variables(&environment));
        Self {
            environment,
            why,
            retries: same.map_or(0, |it| it.retries),
            paused_at: Some(Instant::now()),
        }
    }

    /// Whether the command is meant to run with other variables.
    pub(super) fn is_in_force(&self) -> bool {
        self.paused_at.is_some()
    }

    pub(super) fn is_retry_due(&self) -> bool {
        let pause = self.paused_at.zip(PAUSES.get(self.retries));
        pause.is_some_and(|(since, pause)| since.elapsed() >= *pause)
    }

    pub(super) fn begin_retry(&mut self) {
        self.retries += 1;
        self.paused_at = None;
    }

    pub(super) fn skip_retry(&mut self) {
        self.retries += 1;
        self.paused_at = Some(Instant::now());
    }
}

/// Before the second and the third try.
const PAUSES: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(10 * 60)];

#[cfg(test)]
mod tests {
    use holdfast_client::Value;
    use tokio::time::advance;

    use super::*;
    use crate::values::tests::values;

    fn fail(port: i64, earlier: Option<Rejection>) -> Rejection {
        let values = values("app/", &[("app/port", Value::Integer(port))]);
        let environment = Environment::build(&values, &["app/".to_owned()], &[]).unwrap();
        Rejection::new(Arc::new(environment), String::new(), earlier)
    }

    /// Within an hour.
    async fn seconds_until_retry(rejection: &Rejection) -> Option<u32> {
        for seconds in 0..3600 {
            if rejection.is_retry_due() {
                return Some(seconds);
            }
            advance(Duration::from_secs(1)).await;
        }
        None
    }

    #[tokio::test(start_paused = true)]
    async fn each_change_is_tried_again_after_30_seconds_and_after_ten_minutes() {
        let mut earlier = None;
        for port in [80, 81] {
            let mut rejection = fail(port, earlier);
            for pause in [30, 600] {
                assert_eq!(seconds_until_retry(&rejection).await, Some(pause));
                rejection.begin_retry();
                assert!(!rejection.is_in_force());
                assert_eq!(seconds_until_retry(&rejection).await, None);
                rejection = fail(port, Some(rejection));
            }
            assert_eq!(seconds_until_retry(&rejection).await, None);
            assert!(rejection.is_in_force());
            earlier = Some(rejection);
        }
    }
}
