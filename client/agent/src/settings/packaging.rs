//! The systemd units match the agent's defaults, and systemd accepts them.

use std::{path::PathBuf, process::Command};

use clap::Parser as _;

use super::*;
use crate::arguments::{self, Arguments, default_settings};

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).to_owned()
}

fn unit(name: &str) -> String {
    std::fs::read_to_string(folder().join("packaging").join(name)).unwrap()
}

/// The value of a setting in a unit, as systemd reads it.
fn find_setting<'a>(unit: &'a str, key: &str) -> Option<&'a str> {
    let mut lines = unit.lines().filter(|line| !line.starts_with('#'));
    lines.find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

fn setting(unit: &str, key: &str) -> String {
    find_setting(unit, key)
        .unwrap_or_else(|| panic!("no {key}"))
        .to_owned()
}

fn seconds(unit: &str, key: &str) -> u64 {
    let value: DurationSetting = setting(unit, key).parse().unwrap();
    value.get().as_secs()
}

/// The parsed arguments of ExecStart.
fn exec_start(unit: &str) -> Arguments {
    let start = setting(&unit.replace("\\\n", " "), "ExecStart");
    Arguments::try_parse_from(start.split_whitespace()).unwrap()
}

/// Root would not load it from the checkout of another user.
fn example(name: &str) -> Settings {
    let file = folder().join("examples").join(name);
    let text = std::fs::read_to_string(&file).unwrap();
    let (settings, error) = Settings::from_text(&file, text).unwrap();
    assert!(error.is_none(), "{error:?}");
    settings
}

#[test]
fn unit_creates_the_default_folders() {
    let unit = unit("kvagent.service");
    let arguments::Command::Run(run) = exec_start(&unit).command else {
        panic!("the unit does not run the agent");
    };
    assert_eq!(run.config, default_settings());
    let state = Path::new("/var/lib").join(setting(&unit, "StateDirectory"));
    assert_eq!(state, default_state());
    let writable = setting(&unit, "ReadWritePaths");
    assert_eq!(state, Path::new(&writable));
    let example = example("kvagent.toml");
    assert_eq!(example.state, state);
    for path in example.sets.iter().flat_map(SetSettings::paths) {
        assert!(path.starts_with(&state), "{path:?} is not writable");
    }
}

#[test]
fn units_create_the_folders_of_the_examples() {
    let socket = example("socket.toml");
    let runtime = Path::new("/run").join(setting(&unit("kvagent.service"), "RuntimeDirectory"));
    assert_eq!(socket.socket.unwrap().path.parent(), Some(&*runtime));
    let example = unit("exec-example.service");
    let arguments::Command::Exec(exec) = exec_start(&example).command else {
        panic!("the unit does not run a command");
    };
    let created = Path::new("/var/lib").join(setting(&example, "StateDirectory"));
    assert!(exec.state.unwrap().starts_with(created));
}

#[test]
fn unit_timeouts_exceed_those_of_the_agent() {
    let agent = unit("kvagent.service");
    assert!(seconds(&agent, "TimeoutStartSec") > crate::monitor::STARTUP_TIMEOUT.as_secs());
    let stop_time = crate::agent::SHUTDOWN_TIMEOUT + crate::service::STOP_TIMEOUT;
    assert!(seconds(&agent, "TimeoutStopSec") > stop_time.as_secs());
    let example = unit("exec-example.service");
    let arguments::Command::Exec(exec) = exec_start(&example).command else {
        panic!("the unit does not run a command");
    };
    assert!(seconds(&example, "TimeoutStopSec") > exec.grace.get().as_secs());
    for unit in [agent, example] {
        // Otherwise systemd would stop hooks and commands itself.
        assert_eq!(setting(&unit, "KillMode"), "mixed");
    }
}

#[test]
#[ignore = "ci: needs systemd"]
fn systemd_accepts_the_units_and_rates_them_as_secure() {
    let analyze = |arguments: &[&str], file: &Path| {
        Command::new("systemd-analyze")
            .args(arguments)
            .arg(file)
            .output()
    };
    let folder = tempfile::tempdir().unwrap();
    let program = std::env::current_exe().unwrap();
    for name in [
        "kvagent.service",
        "kvagent-guard@.service",
        "exec-example.service",
    ] {
        // The program must exist.
        let text = unit(name).replace("/usr/bin/kvagent", program.to_str().unwrap());
        let file = folder.path().join(name);
        std::fs::write(&file, text).unwrap();
        let verified = analyze(&["verify"], &file).unwrap();
        let messages = String::from_utf8_lossy(&verified.stderr);
        assert!(
            verified.status.success() && !messages.contains(name),
            "{messages}"
        );
    }
    let file = folder.path().join("kvagent.service");
    let rated = analyze(
        &["security", "--offline=yes", "--threshold=30", "--no-pager"],
        &file,
    );
    let rated = rated.unwrap();
    let report = String::from_utf8_lossy(&rated.stdout);
    assert!(rated.status.success(), "exposure above 3.0 of 10: {report}");
}
