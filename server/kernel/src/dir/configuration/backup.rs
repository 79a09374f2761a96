//! Settings of scheduled backups.

use std::{path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};

/// The settings of scheduled backups, which are the table `[backup]` in `node.toml`. Each node makes its own backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BackupSettings {
    /// The number of seconds between backups. Default 86,400 (daily). 0 disables scheduled backups.
    pub every_seconds: u64,
    /// Number of scheduled backups to keep; at least 1, default 7. Manual backups are never deleted.
    pub keep: usize,
    /// The folder of the backups. Default: `backups` in the node's folder. Another disk is safer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub folder: Option<PathBuf>,
}

impl Default for BackupSettings {
    fn default() -> Self {
        Self {
            every_seconds: 86_400,
            keep: 7,
            folder: None,
        }
    }
}

impl BackupSettings {
    /// The interval; `None` if disabled.
    pub fn every(&self) -> Option<Duration> {
        (self.every_seconds > 0).then(|| Duration::from_secs(self.every_seconds))
    }
}
