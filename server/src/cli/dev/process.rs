//! One node of a local cluster, as a child process.

use std::{
    fs::File,
    io,
    path::PathBuf,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use holdfast_os::Start as _;
use tokio::process::{Child, ChildStdin, Command};

use super::{http, ports::Addresses};

/// A node of a local cluster: its folder, its addresses, and its process while it runs.
pub(crate) struct LocalNode {
    pub(crate) name: String,
    pub(super) dir: PathBuf,
    /// The address for clients and peers.
    pub(super) listen: String,
    pub(super) http: String,
    pub(super) etcd: String,
    process: Option<Child>,
    /// The child exits when this is closed (see [`crate::cli::orphan`]). Not kept in `process`, because
    /// [`Child::wait`] closes it.
    input: Option<ChildStdin>,
}

/// A process that exited unexpectedly.
pub(crate) struct Ended {
    /// The node's name.
    pub name: String,
    /// The folder of the node.
    pub dir: PathBuf,
    /// The exit status of the process.
    pub how: String,
}

impl LocalNode {
    pub(super) fn new(name: &str, dir: PathBuf, addresses: &Addresses) -> Self {
        Self {
            name: name.to_owned(),
            dir,
            listen: addresses.listen.clone(),
            http: addresses.http.clone(),
            etcd: addresses.etcd.clone(),
            process: None,
            input: None,
        }
    }

    /// Returns the id of the node's process, while the node runs.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.process.as_ref().and_then(Child::id)
    }

    /// Returns the path of the node's log file.
    pub(crate) fn log(&self) -> PathBuf {
        self.dir.with_extension("log")
    }

    /// Starts its process.
    pub(super) fn spawn(&mut self, etcd_plaintext: bool) -> io::Result<()> {
        let log = File::options().create(true).append(true).open(self.log())?;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg("run")
            .arg("--follow-parent")
            .arg("--dir")
            .arg(&self.dir)
            .args(["--http", &self.http, "--etcd-listen", &self.etcd])
            .args(etcd_plaintext.then_some("--etcd-plaintext"))
            // Those belong to another cluster.
            .env_remove("HOLDFAST_MEMBERS")
            .env_remove("HOLDFAST_CLUSTER_SECRET_FILE")
            .env_remove("HOLDFAST_RECOVERY_SECRET_FILE")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true);
        // Keeps ctrl-c from the children: they are stopped in order.
        #[cfg(unix)]
        command.process_group(0);
        let mut child = command.start()?;
        self.input = child.stdin.take();
        self.process = Some(child);
        Ok(())
    }

    /// Waits until it is ready. `Some`: its process exited instead.
    pub(super) async fn ready(&mut self) -> Option<ExitStatus> {
        loop {
            if let Some(status) = self.exited() {
                return Some(status);
            }
            if http::is_ready(&self.http).await {
                return None;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The exit status; `None` while it runs or if it was not started.
    pub(super) fn exited(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.try_wait().ok().flatten()?;
        self.process = None;
        Some(status)
    }

    /// Kills it with SIGKILL.
    pub(super) async fn kill(&mut self) -> io::Result<()> {
        match self.process.take() {
            Some(mut child) => child.kill().await,
            None => Ok(()),
        }
    }

    /// Stops it, and kills it after `timeout`.
    pub(super) async fn stop(&mut self, timeout: Duration) {
        let Some(mut child) = self.process.take() else {
            return;
        };
        terminate(&child);
        if tokio::time::timeout(timeout, child.wait()).await.is_err() {
            // An error means that it has exited.
            drop(child.kill().await);
        }
    }

    /// The last lines of its log.
    pub(super) fn log_tail(&self) -> String {
        let log = std::fs::read(self.log()).unwrap_or_default();
        let text = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = text.lines().rev().take(2).collect();
        lines
            .into_iter()
            .rev()
            .map(str::trim)
            .collect::<Vec<_>>()
            .join(" ")
    }
}

#[cfg(unix)]
fn terminate(child: &Child) {
    let pid = child
        .id()
        .and_then(|id| i32::try_from(id).ok())
        .and_then(rustix::process::Pid::from_raw);
    if let Some(pid) = pid {
        // An error means that it has exited.
        let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
    }
}

/// Without signals, closing its input ends it.
#[cfg(not(unix))]
fn terminate(_: &Child) {}

const POLL_INTERVAL: Duration = Duration::from_millis(20);
