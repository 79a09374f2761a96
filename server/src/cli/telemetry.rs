//! Sets up structured logs on standard error, and metrics.

use std::{
    io::{self, IsTerminal, Write},
    str::FromStr,
};

use holdfast_model::advice::without_calls;
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use tracing_subscriber::{EnvFilter, filter::ParseError, util::TryInitError};

/// The log format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// Text for people, which is coloured on a terminal.
    #[default]
    Human,
    /// One JSON object per line, for log collectors.
    Json,
}

/// The log level: `error`, `warn`, `info`, `debug`, `trace`, or directives like `info,holdfast_raft=debug`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogLevel(String);

/// Why telemetry did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum TelemetryError {
    /// The process has another logger.
    #[error("logging is already set up")]
    Logs(#[from] TryInitError),
    /// The process has another metrics recorder.
    #[error("metrics are already set up")]
    Metrics(#[from] BuildError),
}

/// Starts logging to standard error.
pub(crate) fn start_logs(level: &LogLevel, format: LogFormat) -> Result<(), TelemetryError> {
    use tracing_subscriber::util::SubscriberInitExt;
    let logs = tracing_subscriber::fmt()
        .with_env_filter(level.filter())
        .with_writer(|| OperatorLog)
        .with_ansi(io::stderr().is_terminal())
        // The node must keep running if standard error is closed.
        .log_internal_errors(false);
    match format {
        LogFormat::Human => logs.with_target(false).finish().try_init()?,
        LogFormat::Json => logs.json().flatten_event(true).finish().try_init()?,
    }
    Ok(())
}

/// Starts collecting metrics; the handle renders them for Prometheus.
pub(crate) fn start_metrics() -> Result<PrometheusHandle, TelemetryError> {
    let handle = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS)?
        .install_recorder()?;
    Ok(handle)
}

/// Standard error, without the advice for programs that embed a node. Each write is a whole record.
struct OperatorLog;

impl Write for OperatorLog {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        let text = without_calls(&String::from_utf8_lossy(record));
        io::stderr().write_all(text.as_bytes())?;
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

impl LogLevel {
    fn filter(&self) -> EnvFilter {
        // To an operator, the three crates of the server are one.
        let levels = self.0.split(',');
        let levels = levels.filter_map(|directive| directive.strip_prefix("holdfast_server="));
        let implied = levels.map(|level| format!("holdfast_kernel={level},holdfast_etcd={level},"));
        EnvFilter::new(implied.collect::<String>() + &self.0)
    }
}

impl FromStr for LogLevel {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        // A bare level applies to Holdfast only: the libraries below log every heartbeat.
        let bare = text.parse::<tracing::Level>().is_ok();
        let directives = if bare {
            format!("{text},{QUIET_LIBRARIES}")
        } else {
            text.to_owned()
        };
        EnvFilter::try_new(&directives)?;
        Ok(Self(directives))
    }
}

/// Libraries with logs for their own developers. openraft would warn of each heartbeat that a dead node misses; the
/// replica logs what an operator needs to know.
const QUIET_LIBRARIES: &str = "openraft=off,sled=warn,h2=warn";

/// Upper bounds of the buckets of durations, from 100 µs (a local read) to 10 s (a deadline).
const SECONDS: [f64; 16] = [
    0.0001, 0.000_25, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0,
];

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};

    use super::*;

    #[test]
    fn levels_and_directives_are_parsed_and_invalid_ones_rejected() {
        let debug: LogLevel = "debug".parse().unwrap();
        assert_eq!(debug, LogLevel(format!("debug,{QUIET_LIBRARIES}")));
        assert!("warn,holdfast_raft=trace".parse::<LogLevel>().is_ok());
        assert!("holdfast_raft=loud".parse::<LogLevel>().is_err());
    }

    #[test]
    fn the_level_of_the_server_covers_kernel_and_etcd() {
        assert_eq!(
            debugged("warn,holdfast_server=debug"),
            ["server", "kernel", "etcd"]
        );
        assert_eq!(debugged("debug,holdfast_server=warn"), ["raft"]);
        assert_eq!(
            debugged("holdfast_etcd=warn,holdfast_server=debug"),
            ["server", "kernel"]
        );
    }

    /// The crates that log at the level `debug`.
    fn debugged(directives: &str) -> Vec<&'static str> {
        let filter = directives.parse::<LogLevel>().unwrap().filter();
        let logs = tracing_subscriber::fmt().with_env_filter(filter).finish();
        let _default = tracing::subscriber::set_default(logs);
        let crates = [
            enabled!(target: "holdfast_server::node", Level::DEBUG).then_some("server"),
            enabled!(target: "holdfast_kernel::gate", Level::DEBUG).then_some("kernel"),
            enabled!(target: "holdfast_etcd::watch", Level::DEBUG).then_some("etcd"),
            enabled!(target: "holdfast_raft::log", Level::DEBUG).then_some("raft"),
        ];
        crates.into_iter().flatten().collect()
    }
}
