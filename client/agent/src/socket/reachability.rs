//! Tracks whether any server responds.

use std::{
    fmt,
    time::{Duration, Instant},
};

use bytes::Bytes;
use holdfast_client::{
    Client,
    internal::forward::{Forwarding, NotForwarded},
};
use http::uri::PathAndQuery;
use parking_lot::Mutex;
use tokio::time::MissedTickBehavior;

/// What is known about the servers as a whole. A reachable server does not imply a quorum.
pub(super) struct Reachability {
    pub(super) started: Instant,
    state: Mutex<State>,
}

#[derive(Clone, Default)]
struct State {
    last_response: Option<Instant>,
    /// Whether a later request failed.
    is_unreachable: bool,
    /// Why the last probe since that response has failed.
    last_error: String,
}

/// Describes the outage in an error message.
pub(super) struct Outage(State, Instant);

impl Reachability {
    pub(super) fn new() -> Self {
        Self {
            started: Instant::now(),
            state: Mutex::default(),
        }
    }

    /// A server has responded.
    pub(super) fn mark_reachable(&self) {
        *self.state.lock() = State {
            last_response: Some(Instant::now()),
            ..State::default()
        };
    }

    /// No server has responded to a request that any single server can answer.
    pub(super) fn mark_unreachable(&self) {
        self.state.lock().is_unreachable = true;
    }

    /// Whether the latest request failed.
    pub(super) fn is_unreachable(&self) -> bool {
        self.state.lock().is_unreachable
    }

    pub(super) fn outage(&self) -> Outage {
        Outage(self.state.lock().clone(), self.started)
    }

    /// For a call that was not sent: tells a rejected certificate from servers that are down. Empty if unknown.
    pub(super) fn last_error(&self) -> String {
        self.state.lock().last_error.clone()
    }

    /// Sends a status request whenever there was no other response for a while. Never returns.
    pub(super) async fn probe(&self, client: &Client) {
        let mut ticks = tokio::time::interval(PROBE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let how = Forwarding {
            to_leader: false,
            is_local: true,
            waits: false,
            is_isolated: false,
            timeout: PROBE_TIMEOUT,
        };
        let path = PathAndQuery::from_static("/holdfast.v1.Cluster/Status");
        loop {
            ticks.tick().await;
            let state = self.state.lock().clone();
            if state
                .last_response
                .is_some_and(|at| at.elapsed() < PROBE_INTERVAL)
                && !state.is_unreachable
            {
                continue;
            }
            // `local = true`
            let local = Bytes::from_static(&[0x08, 0x01]);
            let sent = Instant::now();
            match client.forward(&path, local, how).await {
                Ok(_) => self.mark_reachable(),
                // Any response shows that the server is reachable.
                Err(NotForwarded::Refused(_)) => self.mark_reachable(),
                Err(
                    NotForwarded::Unreachable(why)
                    | NotForwarded::Unknown(why)
                    | NotForwarded::Untrusted(why),
                ) => {
                    let mut state = self.state.lock();
                    // Unless another request succeeded in the meantime.
                    if state.last_response.is_none_or(|at| at < sent) {
                        (state.is_unreachable, state.last_error) = (true, why);
                    }
                }
            }
        }
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(state, started) = self;
        match state.last_response {
            Some(at) if state.is_unreachable => {
                write!(f, "no server has responded for {}", show_age(at.elapsed()))
            }
            Some(_) => f.write_str("servers respond, but there is no quorum"),
            None => {
                let age = show_age(started.elapsed());
                write!(
                    f,
                    "no server has responded since the agent started {age} ago"
                )
            }
        }
    }
}

/// An addition to a message, or nothing.
pub(super) fn show_last_error(error: &str) -> String {
    match error {
        "" => String::new(),
        error => format!(" (last error: {error})"),
    }
}

/// A duration in one unit.
pub(super) fn show_age(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    }
}

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
