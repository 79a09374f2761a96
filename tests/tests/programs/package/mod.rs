//! The Debian package, the RPM and the tarball, built from the debug programs.

mod adjusting;
mod advice;
mod apps;
mod build;
mod cluster;
mod container;
mod daemons;
mod evidence;
mod failover;
mod found;
mod guides;
mod idle_apps;
mod lifecycle;
mod machine;
mod restart;
mod rpm;
mod stock;
mod tpm;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_tests::harness::{
    binaries,
    program::{self, ProgramOutput},
};
use tokio::process::Command;

/// Runs `.ci/package` and returns the files that it wrote.
async fn pack(out: &Path, options: &[&str]) -> Vec<PathBuf> {
    let mut command = Command::new(repository().join(".ci/package"));
    command.arg("--programs").arg(binaries::for_packages());
    command.arg("--out").arg(out).arg("--fast").args(options);
    let files = run(&mut command).await.success();
    files.lines().map(PathBuf::from).collect()
}

async fn run(command: &mut Command) -> ProgramOutput {
    program::run_for(command, TIMEOUT).await
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

const TIMEOUT: Duration = Duration::from_secs(600);
