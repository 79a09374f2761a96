//! Watches the file of an emergency override.
//!
//! Invariants:
//! 1. A rejected file changes nothing: the previous override stays in use until it expires or its
//!    file is deleted.
//! 2. An override ends when it expires or its signer is no longer an administrator, whatever the
//!    file contains by then.

use std::{
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::future::BoxFuture;
use tokio::{sync::watch, time::Instant};

use crate::{
    Override, OverrideError,
    config::overrides::{Administrators, ClusterCa},
};

/// Watches one file.
pub(super) struct OverrideWatcher {
    path: PathBuf,
    prefix: String,
    ca: ClusterCa,
    administrators: Arc<Administrators>,
    administrators_receiver: watch::Receiver<Option<Arc<[String]>>>,
    /// Modification time and length of the file at the last check.
    last_stamp: Option<(SystemTime, u64)>,
    next_check: Instant,
    active: Option<ActiveOverride>,
    problem: Option<String>,
    /// The last reported override and problem. A caller of `changed` may be cancelled before it
    /// sees them.
    reported: (Option<Arc<Override>>, Option<String>),
}

/// The override to use.
struct ActiveOverride {
    /// The complete file; empty if it was replaced or deleted.
    text: String,
    checked: Arc<Override>,
    /// The expiry on the monotonic clock.
    expires_at: Instant,
}

impl OverrideWatcher {
    pub(super) fn new(
        path: PathBuf,
        prefix: &str,
        ca: ClusterCa,
        administrators: Arc<Administrators>,
    ) -> Self {
        Self {
            path,
            prefix: prefix.to_owned(),
            ca,
            administrators_receiver: administrators.subscribe(),
            administrators,
            last_stamp: None,
            next_check: Instant::now(),
            active: None,
            problem: None,
            reported: (None, None),
        }
    }

    /// The override to use now.
    pub(super) fn active(&self) -> Option<&Arc<Override>> {
        self.active.as_ref().map(|active| &active.checked)
    }

    /// Why the file is not used.
    pub(super) fn problem(&self) -> Option<&String> {
        self.problem.as_ref()
    }

    /// Rejects the current override, since no valid configuration results from it. The one in use
    /// stays until it expires.
    pub(super) fn reject(&mut self, why: impl std::fmt::Display, in_use: Option<Arc<Override>>) {
        self.problem = Some(self.describe_problem(why));
        let active = self.active.take();
        let in_use =
            in_use.filter(|in_use| active.as_ref().is_some_and(|it| it.checked != *in_use));
        self.active = in_use.map(|in_use| ActiveOverride::new(String::new(), in_use));
        self.reported = self.current();
    }

    /// Checks the file again, since the reason of a rejection may be gone.
    pub(super) fn recheck(&mut self) {
        self.last_stamp = None;
    }

    /// Reports that an expired override stays in use, since the configuration is invalid without
    /// it.
    pub(super) fn keep_expired(&mut self, why: impl std::fmt::Display) {
        self.problem = Some(format!(
            "the override {} expired or was deleted, but is still in use because the configuration is \
             invalid without it: {why}",
            self.path.display()
        ));
        self.reported = self.current();
    }

    fn current(&self) -> (Option<Arc<Override>>, Option<String>) {
        (self.active().cloned(), self.problem.clone())
    }

    /// Whether the file exists.
    pub(super) async fn file_exists(&self) -> bool {
        tokio::fs::try_exists(&self.path).await.unwrap_or(true)
    }

    /// Waits for a change of the override or of its problem.
    pub(super) async fn changed(&mut self) {
        loop {
            let expires_at = self.active.as_ref().map(|active| active.expires_at);
            let next = expires_at.map_or(self.next_check, |expires_at| {
                expires_at.min(self.next_check)
            });
            tokio::select! {
                _ = self.administrators_receiver.changed() => self.recheck(),
                () = tokio::time::sleep_until(next) => {}
            }
            let has_changed = self.check_file().await;
            self.next_check = Instant::now() + CHECK_INTERVAL;
            if has_changed {
                return;
            }
        }
    }

    /// Checks the file if it has changed. Returns whether the result differs from the last one.
    pub(super) fn check_file(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            self.drop_expired();
            match stamp(&self.path).await {
                Ok(stamp) if self.last_stamp == Some(stamp) => {}
                Ok(stamp) => {
                    self.read().await;
                    // Set only after reading, since the caller may be cancelled.
                    self.last_stamp = Some(stamp);
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    (self.last_stamp, self.active, self.problem) = (None, None, None);
                }
                Err(error) => self.problem = Some(self.describe_problem(error)),
            }
            let now = self.current();
            let is_new = now != self.reported;
            self.reported = now;
            is_new
        })
    }

    fn drop_expired(&mut self) {
        let is_expired = |active: &ActiveOverride| {
            active.expires_at <= Instant::now() || active.checked.expires() <= SystemTime::now()
        };
        if self.active.as_ref().is_some_and(is_expired) {
            self.active = None;
            self.problem = Some(self.describe_problem(OverrideError::Expired(Duration::ZERO)));
        }
        // Regardless of the file's current content.
        let known = self.administrators.known();
        let is_revoked = |active: &ActiveOverride| {
            let names = |known: &[String]| known.iter().any(|it| it == active.checked.signer());
            known.as_deref().is_some_and(|known| !names(known))
        };
        if let Some(active) = self.active.take_if(|active| is_revoked(active)) {
            let signer = active.checked.signer().to_owned();
            self.problem = Some(self.describe_problem(OverrideError::NotAdministrator { signer }));
        }
    }

    async fn read(&mut self) {
        let text = match read(&self.path).await {
            Ok(text) => text,
            Err(error) => {
                self.problem = Some(self.describe_problem(error));
                return;
            }
        };
        let (now, known) = (SystemTime::now(), self.administrators.known());
        let known = known.as_deref();
        match Override::read(&self.ca, &self.prefix, known, &text, now) {
            Ok(checked) => {
                self.problem = None;
                self.active = Some(ActiveOverride::new(text, Arc::new(checked)));
            }
            Err(error) => {
                self.problem = Some(self.describe_problem(error));
                // The file is the override in use, which is no longer valid.
                if self.active.as_ref().is_some_and(|one| one.text == text) {
                    self.active = None;
                }
            }
        }
    }

    fn describe_problem(&self, why: impl std::fmt::Display) -> String {
        format!("the override {} is not used: {why}", self.path.display())
    }
}

impl ActiveOverride {
    fn new(text: String, checked: Arc<Override>) -> Self {
        let lifetime = checked.expires().duration_since(SystemTime::now());
        Self {
            expires_at: Instant::now() + lifetime.unwrap_or_default(),
            text,
            checked,
        }
    }
}

async fn stamp(path: &PathBuf) -> io::Result<(SystemTime, u64)> {
    let file = tokio::fs::metadata(path).await?;
    Ok((file.modified()?, file.len()))
}

async fn read(path: &std::path::Path) -> io::Result<String> {
    use tokio::io::AsyncReadExt as _;
    let mut text = String::new();
    let path = path.to_owned();
    let file = tokio::task::spawn_blocking(|| holdfast_os::guarded_fs::open(path)).await??;
    let file = tokio::fs::File::from_std(file);
    file.take(MAX_BYTES).read_to_string(&mut text).await?;
    Ok(text)
}

/// Interval of the checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Longer files are truncated and therefore rejected.
const MAX_BYTES: u64 = 1024 * 1024;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests may panic")]

    use super::*;
    use crate::{Context, OverrideFormat, OverrideTerms};

    macro_rules! pem {
        ($name:literal) => {
            include_bytes!(concat!("../../../tests/suite/trust/", $name)).to_vec()
        };
    }

    #[tokio::test]
    async fn an_override_ends_when_its_signer_is_no_longer_an_administrator() {
        let context = Context {
            cluster: "home".to_owned(),
            ca: pem!("ca.crt"),
            cert: pem!("client.crt"),
            key: pem!("client.key"),
            ..Context::default()
        };
        let terms = OverrideTerms {
            prefix: "shop/".to_owned(),
            lifetime: Duration::from_secs(3_600),
            reason: "the database moved".to_owned(),
        };
        let (format, now) = (OverrideFormat::Toml, SystemTime::now());
        let text = Override::sign(&context, &terms, format, "number = 42\n", now).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("override");
        std::fs::write(&path, text).unwrap();
        let administrators = Arc::new(Administrators::unknown());
        administrators.set(&["client/admin"]);
        let ca = ClusterCa::of(&context);
        let known = Arc::clone(&administrators);
        let mut override_watcher = OverrideWatcher::new(path.clone(), "shop/", ca, known);
        assert!(override_watcher.check_file().await);
        assert!(override_watcher.active().is_some());

        // A rejected file alone changes nothing.
        std::fs::write(&path, "not an override").unwrap();
        override_watcher.check_file().await;
        assert!(override_watcher.active().is_some());
        administrators.set(&["client/other"]);
        assert!(override_watcher.check_file().await);
        assert!(override_watcher.active().is_none());
    }
}
