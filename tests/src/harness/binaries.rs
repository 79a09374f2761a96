//! The paths of `kvd`, `kvctl`, `kvagent` and the examples, of the same profile as the test.
//!
//! Cargo provides only the binaries of a test's own package. So the first test that needs the others runs
//! `cargo build`, which does nothing after `cargo test --workspace`. Without it, a single suite would test outdated
//! programs. `HOLDFAST_BIN_DIR` names a folder with other binaries instead, for instance of an older version.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

use anyhow::{Context as _, bail};

use super::cluster::succeed;

/// The server.
pub fn kvd() -> PathBuf {
    folder().join("kvd")
}

/// The command line.
pub fn kvctl() -> PathBuf {
    folder().join("kvctl")
}

/// The agent.
pub fn kvagent() -> PathBuf {
    folder().join("kvagent")
}

/// The folder of the running test's profile, like `target/debug`.
pub fn profile_folder() -> PathBuf {
    let own = std::env::current_exe().expect("a running program knows its file");
    let folder = own.parent().expect("a file lies in a folder");
    match folder.file_name() {
        Some(name) if name == "deps" || name == "examples" => folder
            .parent()
            .expect("cargo's deps lie in the profile's folder")
            .to_path_buf(),
        _ => folder.to_path_buf(),
    }
}

/// An example of the SDK or the server.
pub fn example(name: &str) -> PathBuf {
    static FOLDER: OnceLock<PathBuf> = OnceLock::new();
    let folder = FOLDER.get_or_init(|| match std::env::var_os("HOLDFAST_BIN_DIR") {
        Some(folder) => folder.into(),
        None => build(&["--examples"]).expect("the examples build"),
    });
    folder.join("examples").join(name)
}

/// A folder with all programs that `.ci/package` needs.
pub fn for_packages() -> &'static Path {
    if std::env::var_os("HOLDFAST_BIN_DIR").is_none() {
        build_programs(&["--bin", "holdfast-manuals"]).expect("holdfast-manuals builds");
    }
    folder()
}

fn folder() -> &'static Path {
    static FOLDER: OnceLock<PathBuf> = OnceLock::new();
    FOLDER.get_or_init(|| match std::env::var_os("HOLDFAST_BIN_DIR") {
        Some(folder) => folder.into(),
        None => {
            let programs = ["--bin", "kvd", "--bin", "kvctl", "--bin", "kvagent"];
            build_programs(&programs).expect("kvd, kvctl and kvagent build")
        }
    })
}

/// Optimised programs are measured, so they are built as for users, without the features of the tests.
fn build_programs(which: &[&str]) -> anyhow::Result<PathBuf> {
    let folder = profile_folder();
    match folder.parent() {
        Some(target) if folder.ends_with("release") => {
            let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.ci/programs");
            succeed(Command::new(script).env("CARGO_TARGET_DIR", target))?;
            Ok(folder)
        }
        _ => build(which),
    }
}

/// Builds what `which` names, of any package. Returns the profile's folder.
fn build(which: &[&str]) -> anyhow::Result<PathBuf> {
    let folder = profile_folder();
    let target = folder
        .parent()
        .context("a profile's folder lies in the target folder")?;
    let lock = File::create(target.join("holdfast-tests-build.lock"))?;
    lock.lock()?;
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command
        .args(["build", "--quiet", "--workspace"])
        .args(which)
        .arg("--manifest-path")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../Cargo.toml"))
        .arg("--target-dir")
        .arg(target)
        // Set to measure the time of tests; cargo would build everything again.
        .env_remove("RUSTC_BOOTSTRAP");
    if folder.file_name().is_some_and(|name| name == "release") {
        command.arg("--release");
    } else {
        // With a test among the targets, cargo selects the same features as `cargo test --workspace`, and
        // does not build the libraries again.
        command.args(["--test", "programs"]);
    }
    let output = command.output().context("running cargo")?;
    if !output.status.success() {
        bail!(
            "{command:?} failed:\n{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(folder)
}
