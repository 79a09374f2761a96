//! The paths of `kvd`, `kvctl`, `kvagent` and the examples, optimised if the test is.
//!
//! Cargo provides only the binaries of a test's own package. So the first test that needs the others runs
//! `cargo build`, which says where they are and does nothing else after `cargo test --workspace`. Without it, a single suite
//! would test outdated programs. `HOLDFAST_BIN_DIR` names a folder with other binaries instead, for instance of an older version.

use std::{
    env,
    fs::File,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use anyhow::Context as _;
use serde::Deserialize;

use super::cluster::succeed;

/// The server.
pub fn kvd() -> PathBuf {
    PROGRAMS.join("kvd")
}

/// The command line.
pub fn kvctl() -> PathBuf {
    PROGRAMS.join("kvctl")
}

/// The agent.
pub fn kvagent() -> PathBuf {
    PROGRAMS.join("kvagent")
}

/// An example of the SDK or the server.
pub fn example(name: &str) -> PathBuf {
    EXAMPLES.join(name)
}

/// A folder with all programs that `.ci/package` needs.
pub fn for_packages() -> &'static Path {
    if chosen_folder().is_none() {
        build_programs(&["holdfast-manuals"]).expect("holdfast-manuals builds");
    }
    &PROGRAMS
}

/// The folder into which Cargo builds this workspace.
pub fn target_folder() -> anyhow::Result<PathBuf> {
    #[derive(Deserialize)]
    struct Metadata {
        target_directory: PathBuf,
    }

    let metadata = succeed(cargo().args(["metadata", "--no-deps", "--format-version", "1"]))?;
    Ok(serde_json::from_str::<Metadata>(&metadata)?.target_directory)
}

static PROGRAMS: LazyLock<PathBuf> = LazyLock::new(|| {
    chosen_folder().unwrap_or_else(|| {
        build_programs(&["kvd", "kvctl", "kvagent"]).expect("kvd, kvctl and kvagent build")
    })
});

static EXAMPLES: LazyLock<PathBuf> = LazyLock::new(|| match chosen_folder() {
    Some(folder) => folder.join("examples"),
    None => build(cargo_build().arg("--examples"), "example").expect("the examples build"),
});

fn chosen_folder() -> Option<PathBuf> {
    env::var_os("HOLDFAST_BIN_DIR").map(PathBuf::from)
}

/// Optimised programs are measured, so they are built as for users, without the features of the tests.
fn build_programs(names: &[&str]) -> anyhow::Result<PathBuf> {
    if IS_OPTIMISED {
        let mut script = Command::new(workspace().join(".ci/programs"));
        return build(script.arg("release"), "bin");
    }
    let programs = names.iter().flat_map(|name| ["--bin", name]);
    build(cargo_build().args(programs), "bin")
}

/// Runs a build, and returns the folder in which Cargo has put the executables of this kind.
fn build(command: &mut Command, kind: &str) -> anyhow::Result<PathBuf> {
    #[derive(Deserialize)]
    struct Artifact {
        target: Target,
        executable: PathBuf,
    }
    #[derive(Deserialize)]
    struct Target {
        kind: Vec<String>,
    }

    let lock = File::create(target_folder()?.join("holdfast-tests-build.lock"))?;
    lock.lock()?;
    let messages = succeed(command.arg("--message-format=json-render-diagnostics"))?;
    let built = messages
        .lines()
        .filter_map(|line| serde_json::from_str::<Artifact>(line).ok())
        .find(|artifact| artifact.target.kind == [kind])
        .with_context(|| format!("{command:?} has built no {kind}"))?;
    let folder = built.executable.parent();
    Ok(folder.expect("a file lies in a folder").to_owned())
}

fn cargo_build() -> Command {
    let mut command = cargo();
    command.args(["build", "--quiet", "--workspace"]);
    if IS_OPTIMISED {
        command.arg("--release");
    } else {
        // With a test among the targets, cargo selects the same features as `cargo test --workspace`, and
        // does not build the libraries again.
        command.args(["--test", "programs"]);
    }
    command
}

fn cargo() -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // That variable is set to measure the time of tests; cargo would build everything again.
    command
        .current_dir(workspace())
        .env_remove("RUSTC_BOOTSTRAP");
    command
}

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

const IS_OPTIMISED: bool = !cfg!(debug_assertions);
