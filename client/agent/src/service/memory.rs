//! What an agent remembers of a service after a restart or a reboot.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_model::service::{Maintenance, ServiceName};
use holdfast_os::{guarded_fs, modes, replace_file};
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, task::spawn_blocking, time::sleep};

use super::candidate::{Complaint, RETRY_DELAY};

/// [`Notes`] with their file. It is written in the background, so a slow or full disk delays no takeover.
pub(super) struct Memory {
    file: PathBuf,
    notes: watch::Sender<Notes>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Notes {
    /// The fencing token of the last tenure.
    pub(super) token: u64,
    /// The socket of its guard.
    pub(super) guard: PathBuf,
    /// How long the service last took to become healthy here, or on a later holder if that was longer.
    pub(super) start_time: Option<Duration>,
    /// A maintenance on any node whose end this agent has not seen.
    pub(super) maintenance: Option<Maintenance>,
}

impl Memory {
    /// Without a readable file, nothing is remembered.
    pub(super) fn load(state: &Path, service: &ServiceName) -> Self {
        let file = state.join(format!("guards/{service}.notes"));
        let text = guarded_fs::read(&file).unwrap_or_default();
        let notes = watch::Sender::new(serde_json::from_slice(&text).unwrap_or_default());
        Self { file, notes }
    }

    pub(super) fn notes(&self) -> Notes {
        self.notes.borrow().clone()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Notes)) {
        self.notes.send_if_modified(|notes| {
            let before = notes.clone();
            change(notes);
            *notes != before
        });
    }

    /// Writes the notes now, and after each change.
    pub(super) async fn persist(&self) -> ! {
        let (mut changes, mut complaint) = (self.notes.subscribe(), Complaint::default());
        loop {
            let (file, notes) = (self.file.clone(), changes.borrow_and_update().clone());
            if let Ok(Err(error)) = spawn_blocking(move || write(&file, &notes)).await {
                complaint.log(
                    "could not save the notes about the service",
                    error.to_string(),
                );
                sleep(RETRY_DELAY).await;
            } else {
                // The sender lives as long as `self`.
                let _ = changes.changed().await;
            }
        }
    }
}

fn write(path: &Path, notes: &Notes) -> io::Result<()> {
    modes::create_private_folder(path.parent().unwrap_or(path))?;
    replace_file(guarded_fs::entry(path)?, &serde_json::to_vec(notes)?, 0o600)
}
