//! Follows the keys of a command's variables, and provides the last good ones while the newest do not work.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_client::{
    Place, ReadError,
    internal::{LastGood, Trial},
};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{sleep, sleep_until},
};

use super::{
    environment::{Environment, EnvironmentError},
    rejection::Rejection,
};
use crate::{
    error::chain,
    values::{Feed, MirrorPool, Values},
};

/// Rebuilds the variables when their keys change.
pub(crate) struct EnvironmentWatcher {
    mirrors: Arc<MirrorPool>,
    feed: Feed,
    reveals: bool,
    prefixes: Vec<String>,
    allowed: Vec<String>,
    settle: Duration,
    last_good: LastGood,
    rejection: Option<Rejection>,
}

/// How the command has done with some variables.
pub(crate) enum Verdict {
    Worked(Arc<Environment>),
    /// With its exit code. The answer is whether there are now other variables to start it with.
    Failed(Arc<Environment>, u8, oneshot::Sender<bool>),
}

/// The latest variables and how current they are.
#[derive(Clone)]
pub(crate) struct EnvironmentState {
    /// The latest valid variables.
    pub(crate) environment: Arc<Environment>,
    /// Why newer values cannot be used or received.
    pub(crate) problem: Option<String>,
    /// The revision that `problem` keeps from being used, or 0.
    pub(crate) offered: u64,
    /// When the cluster last confirmed the values; `None` if it never did.
    pub(crate) confirmed: Option<Instant>,
    /// Whether the values come from the cache because no server has responded yet.
    pub(crate) is_offline: bool,
}

impl EnvironmentWatcher {
    /// Opens the prefixes and builds the first variables. Changes are applied after `settle` without further ones.
    pub(crate) async fn open(
        mirrors: Arc<MirrorPool>,
        prefixes: Vec<String>,
        allowed: Vec<String>,
        reveals: bool,
        place: Place,
        settle: Duration,
    ) -> Result<(Self, EnvironmentState), EnvironmentError> {
        let mut last_good = mirrors.last_good(&format!("{prefixes:?} {reveals}")).await;
        let feed = Feed::open(&mirrors, &prefixes, reveals, place).await;
        if matches!(feed, Err(ReadError::Denied { .. })) {
            last_good.discard().await;
        }
        let mut this = Self {
            mirrors,
            feed: feed?,
            reveals,
            prefixes,
            allowed,
            settle,
            last_good,
            rejection: None,
        };
        let (error, offered) = match this.newest().await {
            Ok((environment, problem)) => {
                let state = this.state(environment, problem.or_else(|| this.feed.reverted()));
                return Ok((this, state));
            }
            Err(rejection) => rejection,
        };
        let Some(good) = this.build_last_good().await else {
            return Err(error);
        };
        let why = chain(&error);
        tracing::warn!(
            why,
            revision = good.revision(),
            "starting with the last good variables"
        );
        let state = EnvironmentState {
            offered,
            ..this.state(good, Some(why))
        };
        Ok((this, state))
    }

    /// Sends every change, until the verdicts end.
    pub(crate) async fn run(
        mut self,
        sender: watch::Sender<EnvironmentState>,
        mut verdicts: mpsc::UnboundedReceiver<Verdict>,
    ) {
        while self.wait(&sender, &mut verdicts).await {
            let current = Arc::clone(&sender.borrow().environment);
            let state = match self.newest().await {
                Ok((environment, problem)) => {
                    if self.may_be_corrected(&current, &environment).await {
                        self.rejection = None;
                    }
                    self.retry_if_due().await;
                    match self.rejection.as_ref().filter(|it| it.is_in_force()) {
                        Some(rejection) => EnvironmentState {
                            offered: environment.revision(),
                            ..self.state(current, Some(rejection.why.clone()))
                        },
                        None => self.state(environment, problem.or_else(|| self.feed.problem())),
                    }
                }
                Err((error, offered)) => EnvironmentState {
                    offered,
                    ..self.state(current, Some(chain(&error)))
                },
            };
            sender.send_replace(state);
        }
        // A short command ends before the regular review.
        self.review().await;
    }

    /// Whether to stop a command that has fallen back, for the newest variables. Without a way back, they must differ in
    /// what has made it fail.
    async fn may_be_corrected(&mut self, current: &Environment, newest: &Environment) -> bool {
        let Some(rejection) = &self.rejection else {
            return false;
        };
        let failed = &rejection.environment;
        !failed.has_same_variables(newest)
            && (!newest.includes_changes(current, failed) || self.build_last_good().await.is_some())
    }

    /// A command without a way back is not stopped for variables that have failed.
    async fn retry_if_due(&mut self) {
        let Some(mut rejection) = self.rejection.take_if(|it| it.is_retry_due()) else {
            return;
        };
        if self.build_last_good().await.is_some() {
            tracing::info!("trying the rejected variables again");
            rejection.begin_retry();
        } else {
            rejection.skip_retry();
        }
        self.rejection = Some(rejection);
    }

    /// Follows the verdicts until the variables should be built again. Returns `false` at the end.
    async fn wait(
        &mut self,
        sender: &watch::Sender<EnvironmentState>,
        verdicts: &mut mpsc::UnboundedReceiver<Verdict>,
    ) -> bool {
        let has_problem = sender.borrow().problem.is_some();
        let due = Instant::now()
            + if has_problem {
                RETRY_DELAY
            } else {
                REFRESH_INTERVAL
            };
        loop {
            tokio::select! {
                biased;
                verdict = verdicts.recv() => match verdict {
                    None => return false,
                    Some(Verdict::Worked(environment)) => self.keep(&environment).await,
                    Some(Verdict::Failed(environment, code, answer)) => {
                        // Fails only if kvagent is ending.
                        let _ = answer.send(self.fall_back(sender, environment, code).await);
                    }
                },
                changed = self.feed.changed() => {
                    self.feed.until_quiet(self.settle).await;
                    return changed;
                }
                () = sleep_until(due.into()) => return true,
                () = sleep(Trial::TICK) => self.last_good.maintain(&self.feed.mirrors(&self.prefixes)).await,
            }
        }
    }

    async fn keep(&mut self, environment: &Environment) {
        self.rejection
            .take_if(|it| it.environment.has_same_variables(environment));
        self.last_good.keep(environment.state().clone()).await;
        // A secret may have been destroyed while the command ran.
        self.review().await;
    }

    /// Removes what the cluster has withdrawn from the last good state.
    async fn review(&mut self) {
        self.last_good
            .state(&self.feed.mirrors(&self.prefixes))
            .await;
    }

    /// Returns whether the command gets other variables than those with which it has failed.
    async fn fall_back(
        &mut self,
        sender: &watch::Sender<EnvironmentState>,
        failed: Arc<Environment>,
        code: u8,
    ) -> bool {
        let good = self.build_last_good().await;
        let Some(good) = good.filter(|good| !good.has_same_variables(&failed)) else {
            return false;
        };
        let why = format!(
            "the command ended with exit code {code}, and was started with its last good variables"
        );
        tracing::warn!(revision = failed.revision(), "{why}");
        sender.send_replace(EnvironmentState {
            offered: failed.revision(),
            ..self.state(good, Some(why.clone()))
        });
        self.rejection = Some(Rejection::new(failed, why, self.rejection.take()));
        true
    }

    /// The variables, and which key can never be one. It does not keep the command from starting. An error comes with the
    /// rejected revision, or 0.
    async fn newest(&self) -> Result<(Arc<Environment>, Option<String>), (EnvironmentError, u64)> {
        let values = self
            .feed
            .values()
            .await
            .map_err(|error| (error.into(), 0))?;
        let environment = self
            .build(&values)
            .map_err(|error| (error, values.revision))?;
        let mut prefixes = self.prefixes.iter();
        let invalid = prefixes.find_map(|prefix| values.invalid_under(prefix));
        let problem = invalid.map(|invalid| format!("left out: {invalid}"));
        if let Some(problem) = &problem {
            tracing::warn!(problem, "a key cannot be a variable");
        }
        Ok((environment, problem))
    }

    /// Prefers a newer state that other instances have kept.
    async fn build_last_good(&mut self) -> Option<Arc<Environment>> {
        let known = self.last_good.revision();
        let elsewhere = self
            .mirrors
            .kept_elsewhere(&self.prefixes, self.reveals, known);
        if !self.feed.is_offline()
            && let Some(state) = elsewhere.await
            && self.build(&self.feed.values_of(&state)).is_ok()
        {
            self.last_good.keep(state).await;
        }
        let values = self
            .feed
            .last_good(&mut self.last_good, &self.prefixes)
            .await?;
        self.build(&values)
            .ok()
            .filter(|_| !values.has_trust_or_decryption_keys())
    }

    fn build(&self, values: &Values) -> Result<Arc<Environment>, EnvironmentError> {
        Environment::build(values, &self.prefixes, &self.allowed).map(Arc::new)
    }

    fn state(&self, environment: Arc<Environment>, problem: Option<String>) -> EnvironmentState {
        EnvironmentState {
            environment,
            problem,
            offered: 0,
            confirmed: Instant::now().checked_sub(self.feed.age()),
            is_offline: self.feed.is_offline(),
        }
    }
}

/// How often the age of the values is updated without changes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_secs(2);
