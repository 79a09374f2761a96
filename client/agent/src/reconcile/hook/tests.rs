//! Hooks that succeed, fail or hang, and signals to the right and the wrong process.

use std::time::{Duration, Instant};

use super::*;

fn hook(toml: &str) -> HookSettings {
    toml::from_str(toml).unwrap()
}

fn context() -> HookContext {
    let name = toml::Value::from("s").try_into().unwrap();
    HookContext::of_set(&name, Some("/f".into()), 7)
}

async fn run_hook(toml: &str) -> Result<(), String> {
    let result = run(&hook(toml), &context()).await;
    result.map_err(|error| crate::error::chain(&error))
}

/// Waits until the condition is true.
fn wait_for(what: &str, mut is_true: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(10);
    while !is_true() {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[tokio::test]
async fn hook_program_receives_arguments_unchanged_and_the_set_in_its_environment() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("out");
    let script = "printf '%s|%s|%s|%s' \"$1\" \"$HOLDFAST_SET\" \"$HOLDFAST_FOLDER\" \"$HOLDFAST_REVISION\" > \"$2\"";
    let words = [
        "sh",
        "-c",
        script,
        "sh",
        "$(no shell) ; *",
        out.to_str().unwrap(),
    ];
    run_hook(&format!("exec = {words:?}")).await.unwrap();
    assert_eq!(
        std::fs::read_to_string(out).unwrap(),
        "$(no shell) ; *|s|/f|7"
    );
}

#[tokio::test]
async fn error_includes_exit_status_or_signal() {
    let failed = run_hook("exec = [\"sh\", \"-c\", \"exit 3\"]")
        .await
        .unwrap_err();
    assert!(failed.contains("exit status 3"), "{failed}");
    let killed = run_hook("exec = [\"sh\", \"-c\", \"kill -9 $$\"]")
        .await
        .unwrap_err();
    assert!(killed.contains("signal 9"), "{killed}");
    let none = run_hook("exec = [\"/nowhere/program\"]").await.unwrap_err();
    assert!(none.contains("could not start"), "{none}");
}

#[tokio::test]
async fn program_over_its_time_limit_is_killed_with_its_children() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("pid");
    let script = "trap '' TERM; (trap '' TERM; sleep 600) & echo $! > \"$1\"; wait; sleep 600";
    let words = ["sh", "-c", script, "sh", out.to_str().unwrap()];
    let failed = run_hook(&format!("exec = {words:?}\ntimeout = \"300ms\""))
        .await
        .unwrap_err();
    assert!(failed.contains("did not exit within 300ms"), "{failed}");
    let pid = std::fs::read_to_string(out).unwrap();
    let stat = format!("/proc/{}/stat", pid.trim());
    wait_for("the grandchild's end", || {
        !std::fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z"))
    });
}

#[tokio::test]
async fn signal_is_sent_only_to_the_expected_process() {
    let folder = tempfile::tempdir().unwrap();
    let pid_file = folder.path().join("pid");
    let ready = folder.path().join("ready");
    let script = "trap 'exit 42' HUP; touch \"$1\"; while :; do sleep 0.01; done";
    // A shell cannot trap signals that were ignored when it started, as under nohup.
    let mut child = std::process::Command::new("env")
        .args(["--default-signal=HUP", "sh", "-c", script, "sh"])
        .arg(&ready)
        .spawn()
        .unwrap();
    wait_for("the process", || ready.exists());
    let to = |program: &str| {
        format!("signal = {{ pid_file = {pid_file:?}, signal = \"HUP\", program = {program:?} }}")
    };
    for (text, expected) in [
        ("", "does not contain"),
        ("-1", "cannot be a service"),
        ("1", "cannot be a service"),
        ("999999999", "no such process"),
        (&child.id().to_string(), "and not \"nginx\""),
    ] {
        std::fs::write(&pid_file, text).unwrap();
        let failed = run_hook(&to("nginx")).await.unwrap_err();
        assert!(failed.contains(expected), "{text:?}: {failed}");
    }
    assert!(child.try_wait().unwrap().is_none());
    run_hook(&to("sh")).await.unwrap();
    wait_for("its end", || child.try_wait().unwrap().is_some());
    assert_eq!(child.wait().unwrap().code(), Some(42));
    let ended = run_hook(&to("sh")).await.unwrap_err();
    assert!(ended.contains("no such process"), "{ended}");
}
