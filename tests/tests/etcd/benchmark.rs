//! `bench compare`, with its shortest measurement. The figures themselves are not checked.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, time::Duration};

use holdfast_tests::harness::{binaries, program};
use serde_json::{Value, json};
use tokio::process::Command;

/// The JSON output of the fan-out measurement.
async fn fanout(folder: &Path, arguments: &[&str]) -> anyhow::Result<Value> {
    let file = folder.join("figures.json");
    let mut command = compare();
    command
        .args(["fanout", "--rounds", "1", "--json"])
        .arg(&file);
    program::run_for(command.args(arguments), TIMEOUT)
        .await
        .success();
    Ok(serde_json::from_slice(&fs::read(file)?)?)
}

fn compare() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bench"));
    command.arg("compare");
    command
}

/// Its rows. Each must have results of both sides.
fn rows(figures: &Value) -> &[Value] {
    let rows = figures["rows"].as_array().map_or(&[][..], Vec::as_slice);
    assert!(!rows.is_empty(), "{figures}");
    for row in rows {
        for side in ["etcd", "holdfast", "ratio"] {
            let figure = row[side].as_f64();
            assert!(figure.is_some_and(|figure| figure > 0.0), "{row}");
        }
    }
    rows
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: runs the benchmark"]
async fn two_builds_of_kvd_are_compared() {
    let folder = tempfile::tempdir().unwrap();
    let (other, started) = (folder.path().join("other"), folder.path().join("started"));
    let script = format!(
        "#!/bin/sh\necho \"$@\" >> {}\nexec {} \"$@\"\n",
        started.display(),
        binaries::kvd().display()
    );
    fs::write(&other, script).unwrap();
    fs::set_permissions(&other, fs::Permissions::from_mode(0o755)).unwrap();

    let figures = fanout(folder.path(), &["--against", other.to_str().unwrap()])
        .await
        .unwrap();
    assert_eq!(figures["sides"], json!(["that kvd", "this kvd"]));
    assert_eq!(rows(&figures).len(), 3);
    let started = fs::read_to_string(started).unwrap();
    let runs = started.lines().filter(|line| line.starts_with("run "));
    assert_eq!(runs.count(), 3, "its own three nodes: {started}");
}

#[tokio::test]
async fn invalid_arguments_are_refused_at_once() {
    let nowhere = ["--against", "/nowhere/kvd"];
    let ran = program::run(compare().args(nowhere)).await;
    ran.fails(1, &["/nowhere/kvd", "give the file"]);
}

const TIMEOUT: Duration = Duration::from_secs(300);
