//! Follows the keys of a command's variables.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_client::Place;
use tokio::{sync::watch, time::sleep};

use super::environment::{Environment, EnvironmentError};
use crate::{
    error::chain,
    values::{Feed, MirrorPool},
};

/// Rebuilds the variables when their keys change.
pub(crate) struct EnvironmentWatcher {
    feed: Feed,
    prefixes: Vec<String>,
    allowed: Vec<String>,
    settle: Duration,
}

/// The latest variables and how current they are.
#[derive(Clone)]
pub(crate) struct EnvironmentState {
    /// The latest valid variables.
    pub(crate) environment: Arc<Environment>,
    /// Why newer values cannot be used or received.
    pub(crate) problem: Option<String>,
    /// When the cluster last confirmed the values; `None` if it never did.
    pub(crate) confirmed: Option<Instant>,
    /// Whether the values come from the cache because no server has responded yet.
    pub(crate) is_offline: bool,
}

impl EnvironmentWatcher {
    /// Opens the prefixes and builds the first variables. Changes are applied after `settle` without further ones.
    pub(crate) async fn open(
        mirrors: &MirrorPool,
        prefixes: Vec<String>,
        allowed: Vec<String>,
        reveals: bool,
        place: Place,
        settle: Duration,
    ) -> Result<(Self, EnvironmentState), EnvironmentError> {
        let feed = Feed::open(mirrors, &prefixes, reveals, place).await?;
        let this = Self {
            feed,
            prefixes,
            allowed,
            settle,
        };
        let (environment, problem) = this.environment().await?;
        let state = this.state(environment, problem.or_else(|| this.feed.reverted()));
        Ok((this, state))
    }

    /// Sends every change, until there is no receiver.
    pub(crate) async fn run(mut self, sender: watch::Sender<EnvironmentState>) {
        loop {
            let has_problem = sender.borrow().problem.is_some();
            tokio::select! {
                changed = self.feed.changed() => {
                    if !changed {
                        return;
                    }
                    self.feed.until_quiet(self.settle).await;
                }
                () = sleep(if has_problem { RETRY_DELAY } else { REFRESH_INTERVAL }) => {}
                () = sender.closed() => return,
            }
            let current = Arc::clone(&sender.borrow().environment);
            let state = match self.environment().await {
                Ok((environment, problem)) => {
                    self.state(environment, problem.or_else(|| self.feed.problem()))
                }
                Err(error) => self.state(current, Some(chain(&error))),
            };
            sender.send_replace(state);
        }
    }

    /// The variables, and which key can never be one. It does not keep the command from starting.
    async fn environment(&self) -> Result<(Arc<Environment>, Option<String>), EnvironmentError> {
        let values = self.feed.values().await?;
        let environment = Environment::build(&values, &self.prefixes, &self.allowed)?;
        let mut prefixes = self.prefixes.iter();
        let invalid = prefixes.find_map(|prefix| values.invalid_under(prefix));
        let problem = invalid.map(|invalid| format!("left out: {invalid}"));
        if let Some(problem) = &problem {
            tracing::warn!(problem, "a key cannot be a variable");
        }
        Ok((Arc::new(environment), problem))
    }

    fn state(&self, environment: Arc<Environment>, problem: Option<String>) -> EnvironmentState {
        EnvironmentState {
            environment,
            problem,
            confirmed: Instant::now().checked_sub(self.feed.age()),
            is_offline: self.feed.is_offline(),
        }
    }
}

/// How often the age of the values is updated without changes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_secs(2);
