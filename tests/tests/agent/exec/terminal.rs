//! `kvagent exec` in the foreground of a terminal, as under `docker run -t`.

use std::{fs, io::Write as _, os::unix::net::UnixStream, process::Command};

use holdfast_tests::harness::{Process, binaries, process::is_running};
use rustix::process::{Pid, Signal, kill_process};

use super::{greet, one_node, until};

/// Its worker is an orphan.
const SCRIPT: &str = r#"
    (sleep 100 & echo $! >"worker-$greeting")
    trap 'echo INT >>heard' INT
    trap 'echo QUIT >>heard' QUIT
    echo $PPID >"agent-$greeting"
    while kill -0 $PPID; do read line && echo "$line" >>heard; done
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_ends_all_workers_and_keys_and_signals_arrive_once() {
    let (cluster, client) = one_node().await;
    let folder = cluster.folder().path();
    fs::write(folder.join("start"), SCRIPT).unwrap();
    let read = |name: &str| fs::read_to_string(folder.join(name)).unwrap_or_default();
    let pid = |name: &str| read(name).trim().parse::<u32>();
    greet(&client, "one").await;

    let exec = format!(
        "exec env --default-signal {} exec --context {} --prefix app/ --on-change restart -- sh start",
        binaries::kvagent().display(),
        cluster.context_file().display()
    );
    let (mut keyboard, input) = UnixStream::pair().unwrap();
    let mut script = Command::new("script");
    script.args(["-qc", &exec, "/dev/null"]).current_dir(folder);
    let _terminal = Process::spawn_on(&mut script, input.into(), &folder.join("screen")).unwrap();
    until("the first run", || pid("agent-one").is_ok()).await;
    greet(&client, "two").await;
    until("the second run", || pid("agent-two").is_ok()).await;
    assert!(!is_running(pid("worker-one").unwrap()));

    // A shell may handle a signal only after the next line.
    let agent = Pid::from_raw(pid("agent-two").unwrap().cast_signed()).unwrap();
    keyboard.write_all(b"\x03").unwrap();
    let mut has_heard = |word| {
        keyboard.write_all(b"typed\n").unwrap();
        read("heard").contains(word)
    };
    until("Ctrl-C", || has_heard("INT")).await;
    kill_process(agent, Signal::QUIT).unwrap();
    until("the signal", || has_heard("QUIT")).await;
    until("the line", || has_heard("typed")).await;
    assert_eq!(read("heard").matches("INT").count(), 1);

    kill_process(agent, Signal::TERM).unwrap();
    until("the end", || !is_running(pid("worker-two").unwrap())).await;
}
