//! A wall clock for all processes of a test, by libfaketime: the time of a file.

use std::{
    fs::File,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use anyhow::Context as _;

use super::{
    Cluster, binaries,
    program::{ProgramOutput, run},
    wait,
};

/// Stands still until it is advanced. Timers are not affected.
pub struct Clock {
    file: File,
    /// The time that the clock shows.
    pub now: SystemTime,
    /// Makes a process use it.
    pub environment: Vec<(&'static str, String)>,
}

impl Clock {
    /// Starts at the real time, in a new file.
    pub fn new(path: &Path) -> anyhow::Result<Self> {
        let library = library().context("libfaketime is not installed")?;
        let mut clock = Self {
            file: File::create(path)?,
            now: SystemTime::now(),
            environment: vec![
                ("LD_PRELOAD", library.display().to_string()),
                ("FAKETIME", "%".to_owned()),
                ("FAKETIME_FOLLOW_FILE", path.display().to_string()),
                ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
                ("FAKETIME_NO_CACHE", "1".to_owned()),
            ],
        };
        clock.advance(Duration::ZERO)?;
        Ok(clock)
    }

    /// Lets time pass at once.
    pub fn advance(&mut self, by: Duration) -> anyhow::Result<()> {
        self.now += by;
        Ok(self.file.set_modified(self.now)?)
    }

    /// Runs `kvctl -o json`.
    pub async fn kvctl(&self, context: &Path, arguments: &[&str]) -> ProgramOutput {
        let mut command = tokio::process::Command::new(binaries::kvctl());
        command
            .env("HOLDFAST_CONTEXT", context)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .args(["-o", "json"])
            .args(arguments);
        run(&mut command).await
    }

    /// One node after the other, as for an update.
    pub async fn restart_all(&self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for node in 0..cluster.len() {
            cluster.stop(node)?;
            cluster.run(node)?;
            let context = cluster.context_file_through(node)?;
            wait::until("a restarted node", TIMEOUT, || async {
                let put = self.kvctl(&context, &["put", "restarted", "yes"]).await;
                (put.code == Some(0)).then_some(())
            })
            .await?;
        }
        Ok(())
    }
}

/// The environment of a process whose clocks, also the monotonic ones, run at this multiple of their speed.
pub fn slewed(rate: f64) -> anyhow::Result<Vec<(&'static str, String)>> {
    let library = library().context("libfaketime is not installed")?;
    Ok(vec![
        ("LD_PRELOAD", library.display().to_string()),
        ("FAKETIME", format!("+0 x{rate}")),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "0".to_owned()),
    ])
}

/// Removes the shared memory that libfaketime leaves behind when its process is killed.
pub(super) fn clean_up_after(pid: u32) {
    for name in ["faketime_shm", "sem.faketime_sem"] {
        drop(std::fs::remove_file(format!("/dev/shm/{name}_{pid}")));
    }
}

/// Where Debian and its derivatives install it.
pub(super) fn library() -> Option<PathBuf> {
    let folders = std::fs::read_dir("/usr/lib").ok()?.flatten();
    let mut libraries = folders.map(|folder| folder.path().join("faketime/libfaketimeMT.so.1"));
    libraries.find(|library| library.exists())
}

const TIMEOUT: Duration = Duration::from_secs(60);
