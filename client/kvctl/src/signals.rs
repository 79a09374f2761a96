//! The signals that ask this process to stop.

pub(crate) use holdfast_os::StopSignals;

use crate::error::CommandError;

/// Handles SIGINT, SIGTERM and SIGHUP from now on.
pub(crate) fn listen() -> Result<StopSignals, CommandError> {
    StopSignals::listen_in_terminal().map_err(|error| {
        CommandError::failed(format!("could not install signal handlers: {error}"))
    })
}
