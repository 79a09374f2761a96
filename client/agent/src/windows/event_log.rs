//! The log of an agent that runs as a service.

use std::io;

use holdfast_os::event_log::{Level, Source};
use tracing::Metadata;
use tracing_subscriber::{EnvFilter, fmt::MakeWriter};

/// Each write becomes an event with this level.
struct Events(Level);

pub(crate) fn log_events(filter: EnvFilter) {
    let logs = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(Events(Level::Information));
    // Later calls have no effect.
    let _ = logs
        .with_ansi(false)
        .without_time()
        .with_level(false)
        .with_target(false)
        .try_init();
}

impl MakeWriter<'_> for Events {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self(self.0)
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        Self(match *event.level() {
            tracing::Level::ERROR => Level::Error,
            tracing::Level::WARN => Level::Warning,
            _ => Level::Information,
        })
    }
}

impl io::Write for Events {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        SOURCE
            .report(self.0, String::from_utf8_lossy(line).trim())
            .map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) const SOURCE: Source = Source("kvagent");
