//! The signals that ask this process to stop.

use tokio::signal::unix::{self, SignalKind};

use crate::error::CommandError;

/// SIGINT, SIGTERM and SIGHUP.
pub(crate) struct StopSignals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    hangup: unix::Signal,
}

impl StopSignals {
    pub(crate) fn listen() -> Result<Self, CommandError> {
        let listen = |kind| {
            unix::signal(kind).map_err(|error| {
                CommandError::failed(format!("could not install signal handlers: {error}"))
            })
        };
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: listen(SignalKind::hangup())?,
        })
    }

    /// Waits for the next one.
    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
        }
    }
}
