//! Applies new settings while the agent runs.
//!
//! Invariants:
//!
//! 1. **New settings are checked while the old ones run.** If they then fail to start, the old ones start again.
//! 2. **Nothing of the old settings survives**, such as a connection with its rights: each version has a runtime of its own.
//! 3. **Services keep running.** Their guards are adopted, as after a restart of the agent.

#[cfg_attr(windows, path = "windows/reload_requests.rs")]
mod requests;

use std::{pin::pin, sync::Arc, time::Duration};

use tokio::{
    sync::{Notify, watch},
    task::JoinHandle,
};

use self::requests::Requests;
pub(crate) use self::requests::request;
use crate::{
    agent::stop_signal,
    error::{CommandError, Exit},
    preflight,
    settings::Settings,
};

/// Connects the agent that runs with one version of the settings to [`supervise`].
#[derive(Clone, Default)]
pub(crate) struct Control {
    started: Arc<Notify>,
    stop: Arc<Notify>,
    has_refused: watch::Sender<bool>,
}

/// The agent with one version of the settings.
struct Running {
    /// A second copy, for a return to them.
    settings: Settings,
    control: Control,
    thread: JoinHandle<Outcome>,
}

type Outcome = Result<(), CommandError>;

/// Runs `serve` with the newest valid settings, until SIGTERM or SIGINT. Returns the settings with which it has run last.
pub(crate) async fn supervise<F>(
    settings: Settings,
    serve: fn(Settings, Control) -> F,
) -> Result<Settings, CommandError>
where
    F: Future<Output = Outcome> + 'static,
{
    crate::logging::start();
    let (mut stop, mut requests) = (pin!(stop_signal()), Requests::listen().map_err(failed)?);
    let mut running = Running::start(settings, serve).await?;
    let mut pause = Duration::ZERO;
    loop {
        let next_request = async {
            tokio::time::sleep(pause).await;
            requests.next().await
        };
        let request = tokio::select! {
            biased;
            () = &mut stop => return running.stop().await,
            ended = &mut running.thread => return ended.map_err(failed)?.map(|()| running.settings),
            request = next_request => request,
        };
        let refusal;
        (running, refusal) = match next_settings(&running.settings).await {
            Err(error) => (running, Some(error)),
            Ok(new) => {
                let old = running.stop().await?;
                match Running::start(new, serve).await {
                    Ok(started) => (started, None),
                    Err(error) => (Running::start(old, serve).await?, Some(error)),
                }
            }
        };
        match &refusal {
            Some(why) => tracing::warn!(%why, "the agent keeps its earlier settings"),
            None => tracing::info!("the agent has reloaded its settings"),
        }
        running.control.has_refused.send_replace(refusal.is_some());
        request.answer(refusal).await;
        pause = RELOAD_PAUSE;
    }
}

impl Control {
    /// Says that everything has started, and waits until it has to stop.
    pub(crate) async fn running(&self) {
        self.started.notify_one();
        self.stop.notified().await;
    }

    /// For the fleet.
    pub(crate) fn problem(&self) -> Option<String> {
        let why = "has refused a reload and keeps its earlier settings; its log says why";
        self.has_refused.borrow().then(|| why.to_owned())
    }
}

impl Running {
    async fn start<F>(
        settings: Settings,
        serve: fn(Settings, Control) -> F,
    ) -> Result<Self, CommandError>
    where
        F: Future<Output = Outcome> + 'static,
    {
        let control = Control::default();
        let (own_settings, own_control) = (settings.duplicate()?, control.clone());
        let mut thread = tokio::task::spawn_blocking(move || {
            let runtime = crate::runtime().map_err(failed)?;
            let outcome = runtime.block_on(serve(own_settings, own_control));
            runtime.shutdown_timeout(RUNTIME_TIMEOUT);
            outcome
        });
        tokio::select! {
            () = control.started.notified() => {}
            ended = &mut thread => ended.map_err(failed)??,
        }
        Ok(Self {
            settings,
            control,
            thread,
        })
    }

    async fn stop(self) -> Result<Settings, CommandError> {
        self.control.stop.notify_one();
        self.thread.await.map_err(failed)??;
        Ok(self.settings)
    }
}

async fn next_settings(old: &Settings) -> Result<Settings, CommandError> {
    let new = preflight::load(&old.file, None).await?;
    // The guards and leases of services belong to them.
    if (&new.node, &new.state) != (&old.node, &old.state) {
        let why = "a reload cannot change node or state; restart the agent";
        return Err(CommandError::new(Exit::Usage, why));
    }
    crate::enroll::require_done(&new)?;
    Ok(new)
}

fn failed(error: impl std::error::Error) -> CommandError {
    CommandError::new(Exit::Failed, format!("the agent cannot run: {error}"))
}

/// Between two reloads, the agent must have time to connect and to renew the leases of its services.
const RELOAD_PAUSE: Duration = Duration::from_millis(500);
/// For writes to the disk that have begun. No lease is renewed meanwhile.
const RUNTIME_TIMEOUT: Duration = Duration::from_millis(500);
