//! `kvctl lock`: the command has ended, with all its children, before another client gets the lock.

use std::{fs, process::Command, time::Duration};

use holdfast_tests::harness::{
    Cluster, Process, binaries, failover::send, process::is_running, program::kvctl, wait,
};
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a command whose child leaves its session and ignores SIGTERM. Returns `kvctl`, its guard and that child.
async fn hold(cluster: &Cluster, name: &str) -> (Process, u32, u32) {
    let file = cluster.folder().join(name);
    let script = r#"exec 9>"$0"; flock 9; (trap '' TERM; setsid sh -c "echo $PPID \$\$ >&9; exec sleep 1000" &); sleep 1000"#;
    let mut command = Command::new(binaries::kvctl());
    command.env("HOLDFAST_CONTEXT", cluster.context_file());
    command
        .args(["lock", name, "--ttl", "3s", "--", "sh", "-c", script])
        .arg(&file);
    let process = Process::spawn(&mut command, &file.with_extension("log")).unwrap();
    let pids = || async {
        let text = fs::read_to_string(&file).ok()?;
        let (guard, child) = text.strip_suffix('\n')?.split_once(' ')?;
        Some((guard.parse().ok()?, child.parse().ok()?))
    };
    let (guard, child) = wait::until("the command", TIMEOUT, pids).await.unwrap();
    (process, guard, child)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_two_commands_run_if_kvctl_or_its_guard_is_killed_or_paused() {
    let cluster = Cluster::of(1).await.unwrap();
    let (cluster, context) = (&cluster, &cluster.context_file());
    let case = async |name: &str, hits_guard: bool, signal| {
        let (mut first, guard, _) = hold(cluster, name).await;
        send(if hits_guard { guard } else { first.pid() }, signal);
        let file = cluster.folder().join(name);
        let second = kvctl(
            context,
            &[
                "lock",
                name,
                "--",
                "flock",
                "-n",
                file.to_str().unwrap(),
                "true",
            ],
        )
        .await;
        assert_eq!(second.code, Some(0), "{name}: {second:?}");
        first.signal(Signal::CONT);
        wait::until_true("the end of both", TIMEOUT, || {
            !is_running(guard) && first.exited().is_some()
        })
        .await
        .unwrap();
        assert!(!first.exited().unwrap().success(), "{name}");
    };
    tokio::join!(
        case("killed", false, Signal::KILL),
        case("paused", false, Signal::STOP),
        case("guard-killed", true, Signal::KILL),
        case("guard-paused", true, Signal::STOP),
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_ends_without_servers_and_may_leave_a_daemon_by_itself() {
    let mut cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    let started = kvctl(
        &context,
        &[
            "lock",
            "a",
            "--",
            "sh",
            "-c",
            "sleep 1000 >&- 2>&- & echo $!",
        ],
    )
    .await;
    let daemon = started.success().trim().parse().unwrap();
    assert!(is_running(daemon));
    send(daemon, Signal::KILL);
    let script = "sleep 1000 >&- 2>&- & echo $!; kill -KILL $$";
    let killed = kvctl(&context, &["lock", "a", "--", "sh", "-c", script]).await;
    assert_eq!(killed.code, Some(137));
    assert!(!is_running(killed.stdout.trim().parse().unwrap()));
    let missing = kvctl(&context, &["lock", "a", "--", "no-such-program"]).await;
    missing.fails(2, &["could not start no-such-program", "released"]);

    let (mut holder, _, child) = hold(&cluster, "a").await;
    cluster.freeze(0);
    assert_eq!(holder.wait(TIMEOUT).unwrap().code(), Some(1));
    assert!(!is_running(child));
    assert!(
        fs::read_to_string(holder.log())
            .unwrap()
            .contains("was lost")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_is_stopped_when_the_key_of_its_lock_is_deleted() {
    let cluster = Cluster::of(1).await.unwrap();
    let (mut holder, _, child) = hold(&cluster, "job").await;
    let context = cluster.context_file();
    let keys = kvctl(&context, &["-o", "json", "list", "job/"])
        .await
        .success();
    let key = keys
        .split('"')
        .find(|it| it.len() > 4 && it.starts_with("job/"));
    kvctl(&context, &["delete", key.unwrap()]).await.success();
    assert_eq!(holder.wait(TIMEOUT).unwrap().code(), Some(1));
    assert!(!is_running(child));
}
