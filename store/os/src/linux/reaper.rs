//! Reaps orphaned processes.
//!
//! Orphans in a container become children of its first process. If that is this one, it must wait for them, or
//! they remain as zombies.

use rustix::process::{Pid, WaitOptions, getpid, waitpid};
use tokio::signal::unix::{self, SignalKind};

use super::family::children;

/// Reaps orphans if this is the first process; otherwise does nothing.
pub struct OrphanReaper(Option<unix::Signal>);

impl OrphanReaper {
    /// Starts to notice children that end.
    pub fn listen() -> Self {
        let is_first = getpid().is_init();
        let ended = is_first.then(|| unix::signal(SignalKind::child()).ok());
        Self(ended.flatten())
    }

    /// Reaps orphans as they exit. `own` is excluded, because the caller waits for it.
    pub async fn reap(&mut self, own: Option<Pid>) {
        let Some(ended) = &mut self.0 else {
            return std::future::pending().await;
        };
        while ended.recv().await.is_some() {
            let all = children(getpid().as_raw_pid()).into_iter();
            for child in all
                .filter_map(Pid::from_raw)
                .filter(|child| Some(*child) != own)
            {
                // Returns at once if the process is still running.
                let _ = waitpid(Some(child), WaitOptions::NOHANG);
            }
        }
    }
}
