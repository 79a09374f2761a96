//! The initial state of a configuration that uses the caches of its embedded replica.

use serde::de::DeserializeOwned;

use super::{
    ConfigError, Rejected,
    start::{ConfigSource, InitialConfig},
};
use crate::{
    Mirror, StartPolicy,
    cache::{EarlierStates, SavedState, ServerRequirements, StartError as _, StateSource as _},
};

/// Starts with the replica's state if that works, and otherwise with the last good one.
pub(super) async fn start<T: DeserializeOwned + Send + Sync + 'static>(
    source: &mut ConfigSource<'_, T>,
    earlier: &mut EarlierStates,
    policy: StartPolicy,
) -> Result<InitialConfig<T>, ConfigError> {
    source.check_override().await;
    let client = source.client;
    let requirements = ServerRequirements::for_client(client);
    if policy == StartPolicy::ServerOnly {
        return source.load_from_server(requirements).await;
    }
    let mirror = requirements.mirror(client, &source.loader.prefix, source.options.clone());
    let mirror = mirror.await.map_err(|error| source.read_error(error));
    if let Ok(mirror) = &mirror {
        earlier.forget_ended_history(mirror).await;
        let mut ahead = earlier.ahead_of(mirror);
        if let Some(initial) = ahead.find_map(|state| from_state(source, state)) {
            return Ok(initial);
        }
    }
    let error = match mirror
        .clone()
        .and_then(|mirror| source.load_from_mirror(mirror))
    {
        Err(error) if !error.is_denied() => error,
        started => return started,
    };
    let reason = source.options.reveal.clone().map(|reveal| reveal.reason);
    let mut initial = None;
    let mut works = |state: &SavedState| {
        initial = match &mirror {
            Ok(mirror) => beside(source, state, mirror, &error),
            Err(_) => from_state(source, state),
        };
        initial.is_some()
    };
    earlier
        .last_good(client, mirror.as_ref().ok(), reason.as_deref(), &mut works)
        .await;
    if initial.is_some() {
        tracing::warn!(%error, "starting with the last good state");
    }
    initial.ok_or(error)
}

/// Starts with an earlier state, while the mirror has a rejected one.
fn beside<T: DeserializeOwned + Send + Sync + 'static>(
    source: &mut ConfigSource<'_, T>,
    state: &SavedState,
    mirror: &Mirror,
    error: &ConfigError,
) -> Option<InitialConfig<T>> {
    let snapshot = state.snapshot();
    Some(InitialConfig {
        first: source.build(&snapshot.view, &snapshot.secrets).ok()?,
        rejected: Some(Rejected {
            revision: source.seen_revision(),
            error: error.clone(),
        }),
        save_request: Some(state.clone()),
        mirror: mirror.clone(),
        snapshot,
    })
}

/// Starts with a mirror that has this state until the replica delivers a newer one.
fn from_state<T: DeserializeOwned + Send + Sync + 'static>(
    source: &mut ConfigSource<'_, T>,
    state: &SavedState,
) -> Option<InitialConfig<T>> {
    let state = match source.options.reveal {
        Some(_) => state.clone(),
        None => state.without_secrets(),
    };
    let initial = source.load_from_cache(&state.to_cached(0), None).ok()?;
    Some(InitialConfig {
        save_request: Some(state),
        ..initial
    })
}
