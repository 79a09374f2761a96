//! How the cluster [numbers versions](FolderVersions), also while all servers are down.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_os::{guarded_fs, modes, replace_file};
use holdfast_proto::{folder_versions::FolderVersions, v1};
use prost::Message as _;
use tokio::sync::watch;

use super::Api;
use crate::socket::Snapshot;

/// What a quorum has said last.
pub(super) struct KnownVersions {
    current: watch::Sender<FolderVersions>,
    /// Has the skips in a `ConfirmFoldersResponse`.
    file: PathBuf,
}

impl KnownVersions {
    /// A missing or damaged file is replaced as soon as a server answers.
    pub(super) fn load(file: PathBuf) -> Self {
        let bytes = fs::read(&file).unwrap_or_default();
        let stored = v1::ConfirmFoldersResponse::decode(&bytes[..]).unwrap_or_default();
        Self {
            current: watch::Sender::new(stored.version_skips.into()),
            file,
        }
    }

    /// Learns from the answer of a quorum, and completes any other.
    pub(super) fn follow(&self, snapshot: &mut Snapshot) {
        if snapshot.is_stale {
            snapshot.versions = self.current.borrow().clone()
        } else {
            self.set(&snapshot.versions)
        }
    }

    fn set(&self, versions: &FolderVersions) {
        if *self.current.borrow() != *versions {
            self.current.send_replace(versions.clone());
        }
    }
}

/// Keeps the file current, also while no client reads. Never returns.
pub(super) fn maintain(api: Arc<Api>) -> impl Future<Output = ()> {
    let mut changes = api.versions.current.subscribe();
    async move {
        loop {
            let refresh = async {
                let (revisions, began) = (api.gateway.mirrored_revisions(), Instant::now());
                let answer = api.gateway.versions().await;
                if let Ok(versions) = &answer {
                    api.versions.set(versions);
                }
                // Mirrors that have changed may have followed the cluster into an older state.
                let is_due = || {
                    answer.is_err()
                        || api.gateway.mirrored_revisions() != revisions
                        || began.elapsed() > REFRESH_INTERVAL
                };
                tokio::time::sleep(POLL_INTERVAL).await;
                while !is_due() {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            };
            tokio::select! {
                () = refresh => continue,
                _ = changes.changed() => {}
            }
            let (file, versions) = (api.versions.file.clone(), changes.borrow().clone());
            let saved = tokio::task::spawn_blocking(move || save(&file, &versions)).await;
            if let Ok(Err(error)) = saved {
                let file = api.versions.file.display();
                tracing::warn!(%error, %file, "cannot write a file, so versions may differ after a start without servers");
            }
        }
    }
}

/// The command line of Vault sends numbers as text.
pub(super) fn parse(json: &serde_json::Value) -> Option<u64> {
    json.as_u64().or_else(|| json.as_str()?.parse().ok())
}

fn save(file: &Path, versions: &FolderVersions) -> io::Result<()> {
    let stored = v1::ConfirmFoldersResponse {
        version_skips: versions.skips().to_vec(),
        ..v1::ConfirmFoldersResponse::default()
    };
    modes::create_private_folder(file.parent().unwrap_or(file))?;
    replace_file(guarded_fs::entry(file)?, &stored.encode_to_vec(), 0o600)
}

const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
