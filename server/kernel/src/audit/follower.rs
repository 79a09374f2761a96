//! Gives each record of a log to a task at least once, also across restarts.

use std::{path::PathBuf, time::Duration};

use holdfast_os::Replacement;
use holdfast_proto::v1::AuditRecord;

use super::{Log, read::Tail};

pub struct Follower {
    tail: Tail,
    /// Contains the last record that was handled. If it is lost, records are handled again.
    file: PathBuf,
}

impl Follower {
    /// Continues where the follower of this name has stopped, at first with the oldest record.
    pub async fn start(log: Log, name: &str) -> Self {
        let file = log.folder.join(format!("{name}.position"));
        let text = tokio::fs::read_to_string(&file).await.unwrap_or_default();
        let handled: u64 = text.trim().parse().unwrap_or(0);
        Self {
            tail: Tail::new(log, handled.saturating_add(1)),
            file,
        }
    }

    /// Waits for records.
    pub async fn next(&mut self) -> Vec<AuditRecord> {
        loop {
            match self.tail.next(true).await {
                Ok(records) if !records.is_empty() => return records,
                Ok(_) => {}
                Err(error) => tracing::warn!(%error, "could not read the audit log"),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Saves the position after these records, and lets the next ones gather.
    pub async fn handled(&self, records: &[AuditRecord]) {
        let (file, last) = (
            self.file.clone(),
            records.last().map_or(0, |last| last.sequence),
        );
        let saving = tokio::task::spawn_blocking(move || {
            let new = Replacement::begin(file, 0o666)?;
            new.with(format!("{last}\n").as_bytes())?
                .commit_without_sync()
        });
        drop(saving.await);
        tokio::time::sleep(PAUSE).await;
    }
}

const PAUSE: Duration = Duration::from_millis(50);
const RETRY_DELAY: Duration = Duration::from_secs(10);
