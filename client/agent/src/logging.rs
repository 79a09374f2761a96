//! Logs on standard error, or as a service of Windows in the event log. `HOLDFAST_LOG` sets the level, as for `kvd`.

use std::io::IsTerminal as _;

use tracing_subscriber::EnvFilter;

/// Starts logging. Later calls have no effect.
pub(crate) fn start() {
    let rules = std::env::var("HOLDFAST_LOG").unwrap_or_else(|_| "info".to_owned());
    let filter = EnvFilter::try_new(rules).unwrap_or_else(|_| EnvFilter::new("info"));
    #[cfg(windows)]
    if holdfast_os::own_service::is_running() {
        return crate::windows::log_events(filter);
    }
    let logs = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal());
    // A program that uses this library may already have a logger.
    let _ = logs.try_init();
}
