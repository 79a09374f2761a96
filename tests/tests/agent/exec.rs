//! `kvagent exec`: runs a command with the values under some prefixes in its environment.

mod last_good;
mod reports;
mod terminal;

use std::{
    fs,
    os::unix::{fs::PermissionsExt as _, process::ExitStatusExt as _},
    path::PathBuf,
    time::Duration,
};

use holdfast_client::{Client, FleetEntry, Key, Operation, Standing, Transaction, Value};
use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions, Process, binaries,
        process::is_running,
        program::{ProgramOutput, run},
        wait,
    },
    recovery,
};
use rustix::{process::Signal, thread::disable_transparent_huge_pages};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Records signals and ends with its parent.
const SERVICE: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
mkdir running || echo "two at once" >> wrong
trap 'sleep 0.1; rmdir running; exit 42' TERM
for signal in INT HUP USR1 USR2 QUIT WINCH; do trap "echo $signal >> heard" $signal; done
(trap 'echo >> asked; exit' TERM; while kill -0 $PPID 2>/dev/null; do sleep 0.2; done) &
echo $! >> others
echo "$$ $greeting" >> started
while kill -0 $PPID 2>/dev/null; do sleep 0.02; done
"#;

/// Prints whether it may have huge pages, and waits until its parent may have none.
const HUGE_PAGES: &str = r#"grep THP_enabled /proc/self/status
until grep -q "THP_enabled:.0" /proc/$PPID/status; do sleep 0.01; done"#;

/// Ignores SIGTERM.
const STUBBORN: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
trap '' TERM
echo "$$ $greeting" >> started
while kill -0 $PPID 2>/dev/null; do sleep 0.02; done
"#;

/// Ends at once but leaves a worker that needs a second to finish.
const DRAINING: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
(trap 'echo >> asked; sleep 1; echo >> drained; exit' TERM
 while kill -0 $PPID 2>/dev/null; do sleep 0.02; done) &
trap 'exit 42' TERM
echo "$$ $greeting" >> started
while kill -0 $PPID 2>/dev/null; do sleep 0.02; done
"#;

async fn one_node() -> (Cluster, Client) {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    (cluster, client)
}

/// Writes all values in one revision.
async fn put(client: &Client, values: &[(&str, Value)]) -> u64 {
    let mut transaction = Transaction::new();
    for (key, value) in values {
        let key = Key::try_from(*key).unwrap();
        transaction = transaction.then(Operation::put(&key, value.clone()));
    }
    client.transact(transaction, "").await.unwrap().revision
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

async fn greet(client: &Client, greeting: &str) -> u64 {
    put(client, &[("app/greeting", text(greeting))]).await
}

/// Runs `kvagent exec` to its end.
async fn exec(cluster: &Cluster, options: &[&str], command: &[&str]) -> ProgramOutput {
    let mut agent = tokio::process::Command::new(binaries::kvagent());
    agent
        .env("name", "inherited")
        .env("other", "inherited")
        .arg("exec")
        .arg("--context")
        .arg(cluster.context_file())
        .args(options)
        .arg("--")
        .args(command);
    run(&mut agent).await
}

/// A service under `kvagent exec --prefix app/`, in its own folder.
struct Service {
    folder: PathBuf,
    agent: Process,
}

impl Service {
    fn start(cluster: &Cluster, name: &str, script: &str, options: &[&str]) -> Self {
        let folder = cluster.folder().join(name);
        fs::create_dir(&folder).unwrap();
        let program = folder.join(name);
        fs::write(&program, script).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
        // Shells cannot trap signals that were ignored at their start, for instance by nohup.
        let mut command = std::process::Command::new("env");
        command
            .arg("--default-signal")
            .arg(binaries::kvagent())
            .args(["exec", "--prefix", "app/", "--node", "n1", "--role", "web"])
            .arg("--context")
            .arg(cluster.context_file())
            .args(options)
            .arg("--")
            .arg(&program)
            .env_remove("HOLDFAST_LOG");
        let agent = Process::spawn(&mut command, &folder.join("log")).unwrap();
        Self { folder, agent }
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.join(name)).unwrap_or_default()
    }

    /// The greeting of each start.
    fn greetings(&self) -> Vec<String> {
        let started = self.read("started");
        let greeting = |line: &str| line.split_once(' ').unwrap().1.to_owned();
        started.lines().map(greeting).collect()
    }

    /// The id of its newest process.
    fn pid(&self) -> u32 {
        let started = self.read("started");
        let (pid, _) = started.lines().last().unwrap().split_once(' ').unwrap();
        pid.parse().unwrap()
    }

    async fn until_greeted(&self, greetings: &[&str]) {
        let what = format!("greetings {greetings:?}; {}", self.folder.display());
        until(&what, || self.greetings() == greetings).await;
    }

    fn signal(&mut self, signal: Signal) {
        self.agent.signal(signal);
    }

    /// The exit code, as in a shell.
    fn code(&mut self) -> i32 {
        let status = self.agent.wait(TIMEOUT).unwrap();
        status
            .code()
            .unwrap_or_else(|| panic!("{status:?}, signal {:?}", status.signal()))
    }
}

async fn until(what: &str, is_so: impl FnMut() -> bool) {
    wait::until_true(what, TIMEOUT, is_so).await.unwrap();
}

/// The fleet's entry of an instance, once `is` is true for it.
async fn listed(client: &Client, instance: &str, is: impl Fn(&FleetEntry) -> bool) -> FleetEntry {
    wait::until(format!("what {instance} reports"), TIMEOUT, || async {
        let fleet = client.fleet().list("app/").await.ok()?;
        let entry = fleet
            .entries
            .into_iter()
            .find(|entry| entry.instance == instance)?;
        is(&entry).then_some(entry)
    })
    .await
    .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_gets_the_values_of_its_node_and_its_exit_code_is_returned() {
    let (cluster, client) = one_node().await;
    let values = [
        ("app/name", text("the app")),
        ("app/db/port", Value::Integer(5432)),
        ("app/limit", Value::Integer(1)),
        ("app/limit@role:web", Value::Integer(2)),
        ("app/limit@node:n1", Value::Integer(3)),
        ("app/only@node:n2", text("elsewhere")),
        ("app/shell", text("$(false) `x` \"y\"")),
        (
            "shared/tags",
            Value::List(vec!["a".to_owned(), "b".to_owned()]),
        ),
    ];
    put(&client, &values).await;
    let script = r#"printf '%s|' "$1" "$name" "$other" "$db__port" "$limit" "${only-none}" "$shell" "$tags"; exit 7"#;
    let command = ["sh", "-c", script, "sh", "$(no shell) ; *"];
    let prefixes = ["--prefix", "app/", "--prefix", "shared/"];
    let ran = exec(
        &cluster,
        &[&prefixes[..], &["--node", "n1", "--role", "web"]].concat(),
        &command,
    )
    .await;
    assert_eq!(ran.code, Some(7), "{ran:?}");
    let expected = "$(no shell) ; *|the app|inherited|5432|3|none|$(false) `x` \"y\"|a\nb|";
    assert_eq!(ran.stdout, expected);
    let elsewhere = exec(
        &cluster,
        &[&prefixes[..], &["--node", "n2", "--role", "web"]].concat(),
        &command,
    )
    .await;
    let expected = "$(no shell) ; *|the app|inherited|5432|2|elsewhere|$(false) `x` \"y\"|a\nb|";
    assert_eq!(elsewhere.stdout, expected);

    let killed = exec(&cluster, &prefixes, &["sh", "-c", "kill -9 $$"]).await;
    assert_eq!(killed.code, Some(128 + 9));
    let unknown = exec(&cluster, &prefixes, &["no-such-program"]).await;
    unknown.fails(127, &["no-such-program", "could not start"]);
    let no_program = cluster.context_file();
    let no_program = exec(&cluster, &prefixes, &[no_program.to_str().unwrap()]).await;
    no_program.fails(126, &["could not start"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn an_invalid_environment_starts_no_command() {
    let (mut cluster, client) = one_node().await;
    let shares = cluster.folder().join("shares");
    recovery::set_up(&cluster.context_file(), &shares)
        .await
        .unwrap();
    let mark = cluster.folder().join("started");
    let touch = ["touch", mark.to_str().unwrap()];
    let empty = exec(&cluster, &["--prefix", "app/"], &touch).await;
    empty.fails(
        1,
        &["not started", "there are no keys with the prefix app/"],
    );

    put(
        &client,
        &[
            ("app/name", text("the app")),
            ("clash/a/b", text("1")),
            ("clash/a__b", text("2")),
        ],
    )
    .await;
    let half = exec(&cluster, &["--prefix", "app/", "--prefix", "none/"], &touch).await;
    half.fails(1, &["there are no keys with the prefix none/"]);
    // A key for another node does not count.
    put(&client, &[("far/name@node:n9", text("far"))]).await;
    let far = exec(&cluster, &["--prefix", "far/"], &touch).await;
    far.fails(1, &["there are no keys with the prefix far/"]);
    let clash = exec(&cluster, &["--prefix", "clash/"], &touch).await;
    clash.fails(1, &["clash/a/b", "clash/a__b", "rename"]);
    let within = exec(
        &cluster,
        &["--prefix", "app/", "--prefix", "app/db/"],
        &touch,
    )
    .await;
    within.fails(2, &["app/db/", "is part of"]);
    let node = exec(&cluster, &["--prefix", "app/", "--node", "a@b"], &touch).await;
    node.fails(2, &["--node"]);

    wait::until("a secret to be taken", TIMEOUT, || async {
        let secrets = client.secrets();
        secrets
            .put("app/password", "hunter2-of-the-app".to_owned())
            .await
            .ok()
    })
    .await
    .unwrap();
    let closed = exec(&cluster, &["--prefix", "app/"], &touch).await;
    assert!(!closed.stderr.contains("hunter2"));
    closed.fails(1, &["app/password is a secret", "--reveal", "not started"]);
    assert!(!mark.exists(), "a command was started all the same");
    let print = ["sh", "-c", "printf %s \"$password\""];
    let open = exec(&cluster, &["--prefix", "app/", "--reveal"], &print).await;
    assert!(
        open.stderr.is_empty() || !open.stderr.contains("hunter2"),
        "{open:?}"
    );
    assert_eq!(open.success(), "hunter2-of-the-app");

    cluster.kill_all();
    let alone = exec(&cluster, &["--prefix", "app/"], &touch).await;
    alone.fails(4, &["not started", "no server"]);
    assert!(!mark.exists(), "a command was started all the same");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signals_are_forwarded_and_the_exit_code_is_returned() {
    let (cluster, client) = one_node().await;
    greet(&client, "hello").await;
    let mut service = Service::start(&cluster, "service", SERVICE, &[]);
    service.until_greeted(&["hello"]).await;
    let passed = [
        (Signal::HUP, "HUP"),
        (Signal::USR1, "USR1"),
        (Signal::USR2, "USR2"),
        (Signal::WINCH, "WINCH"),
        (Signal::INT, "INT"),
        (Signal::QUIT, "QUIT"),
    ];
    let mut told = String::new();
    for (signal, name) in passed {
        service.signal(signal);
        told += &format!("{name}\n");
        until(name, || service.read("heard") == told).await;
    }
    service.signal(Signal::TERM);
    assert_eq!(service.code(), 42);
    let other = service.read("others").trim().parse().unwrap();
    assert!(
        !is_running(service.pid()) && !is_running(other),
        "something runs on"
    );

    // A command that ignores SIGTERM is killed with its children.
    let mut service = Service::start(&cluster, "stubborn", STUBBORN, &["--grace", "200ms"]);
    service.until_greeted(&["hello"]).await;
    service.signal(Signal::TERM);
    assert_eq!(service.code(), 128 + 9);
    assert!(!is_running(service.pid()));

    // Signals that the agent's parent ignores are ignored by the command, too.
    let script = format!(
        "trap '' HUP; exec {} exec --prefix app/ --context {} -- grep SigIgn /proc/self/status",
        binaries::kvagent().display(),
        cluster.context_file().display()
    );
    let ran = run(tokio::process::Command::new("sh").args(["-c", &script])).await;
    let mask = ran.success();
    let mask = mask.trim().rsplit('\t').next().unwrap();
    assert_eq!(u64::from_str_radix(mask, 16).unwrap() & 1, 1, "{mask}");

    // The agent bans huge pages for itself. The command has the setting of the agent's parent.
    let script = format!(
        "exec {} exec --prefix app/ --context {} -- sh -c '{HUGE_PAGES}'",
        binaries::kvagent().display(),
        cluster.context_file().display()
    );
    for is_banned in [true, false] {
        disable_transparent_huge_pages(is_banned).unwrap();
        let ran = run(tokio::process::Command::new("sh").args(["-c", &script])).await;
        let expected = format!("THP_enabled:\t{}", u8::from(!is_banned));
        assert_eq!(ran.success().trim(), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_changed_environment_restarts_the_command_and_an_equal_one_does_not() {
    let (mut cluster, client) = one_node().await;
    let first = greet(&client, "hello").await;
    let options = ["--on-change", "restart", "--settle", "50ms"];
    let mut service = Service::start(&cluster, "service", SERVICE, &options);
    service.until_greeted(&["hello"]).await;
    let before = service.pid();
    let other: u32 = service.read("others").trim().parse().unwrap();
    let applied = |revision| {
        move |entry: &FleetEntry| {
            entry.standing() == Standing::Applied && entry.report.revision >= revision
        }
    };
    let entry = listed(&client, "n1/service", applied(first)).await;
    assert_eq!(entry.report.roles, ["web"]);

    // An equal value, and one for another node.
    greet(&client, "hello").await;
    let equal = put(&client, &[("app/greeting@node:n2", text("far"))]).await;
    listed(&client, "n1/service", applied(equal)).await;
    assert_eq!(service.pid(), before);
    let second = greet(&client, "hi").await;
    service.until_greeted(&["hello", "hi"]).await;
    assert!(
        !is_running(before) && !is_running(other),
        "what it started runs on"
    );
    assert_eq!(
        service.read("asked"),
        "\n",
        "it was killed before it was asked"
    );
    assert_eq!(service.read("wrong"), "");
    listed(&client, "n1/service", applied(second)).await;

    // Without any key, the command continues with its environment, and the fleet shows why.
    let running = service.pid();
    client.delete("app/greeting").await.unwrap();
    let refused = |entry: &FleetEntry| {
        entry.standing() == Standing::Rejected
            && entry.report.detail.contains("no keys with the prefix app/")
    };
    listed(&client, "n1/service", refused).await;
    assert!(is_running(running));
    // It continues without a server, too.
    cluster.kill_all();
    cluster.run(0).unwrap();
    greet(&client, "back").await;
    service.until_greeted(&["hello", "hi", "back"]).await;
    service.signal(Signal::TERM);
    assert_eq!(service.code(), 42);
    assert_eq!(service.read("wrong"), "");

    let options = [&options[..], &["--grace", "200ms"]].concat();
    let mut service = Service::start(&cluster, "stubborn", STUBBORN, &options);
    service.until_greeted(&["back"]).await;
    let before = service.pid();
    greet(&client, "last").await;
    service.until_greeted(&["back", "last"]).await;
    assert!(!is_running(before), "it was to be killed");
    let left = service.pid();
    service.agent.kill();
    until("it ends with its parent", || !is_running(left)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_ignores_sigquit_is_restarted_for_a_change() {
    let (cluster, client) = one_node().await;
    greet(&client, "hello").await;
    let options = ["--on-change", "restart", "--settle", "50ms", "--grace"];
    let options = [&options[..], &["1s"]].concat();
    let mut service = Service::start(&cluster, "service", SERVICE, &options);
    service.until_greeted(&["hello"]).await;
    service.signal(Signal::QUIT);
    until("QUIT", || service.read("heard") == "QUIT\n").await;
    // It may still end because of SIGQUIT.
    greet(&client, "hi").await;
    service.until_greeted(&["hello", "hi"]).await;
    service.signal(Signal::INT);
    service.signal(Signal::TERM);
    assert_eq!(service.code(), 42);
    assert_eq!(service.read("wrong"), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_draining_command_gets_its_grace_period_at_shutdown() {
    let (cluster, client) = one_node().await;
    greet(&client, "hello").await;
    let options = ["--on-change", "restart", "--settle", "50ms"];
    let mut service = Service::start(&cluster, "draining", DRAINING, &options);
    service.until_greeted(&["hello"]).await;
    greet(&client, "hi").await;
    until("it is drained", || service.read("asked") == "\n").await;
    service.signal(Signal::TERM);
    assert_eq!(service.code(), 42);
    assert_eq!(service.read("drained"), "\n");
    assert_eq!(service.greetings(), ["hello"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn without_restart_the_command_is_signalled_or_left_alone_and_the_fleet_shows_it() {
    let (cluster, client) = one_node().await;
    let first = greet(&client, "hello").await;
    let told = ["--on-change", "signal=USR1", "--settle", "50ms"];
    let mut told = Service::start(&cluster, "told", SERVICE, &told);
    let left = ["--settle", "50ms", "--instance", "mine"];
    let mut left = Service::start(&cluster, "left", SERVICE, &left);
    for service in [&told, &left] {
        service.until_greeted(&["hello"]).await;
    }
    let equal = greet(&client, "hello").await;
    listed(&client, "n1/told", |entry| entry.report.revision >= equal).await;
    assert_eq!(told.read("heard"), "", "nothing changed");
    let second = greet(&client, "hi").await;
    until("a signal", || told.read("heard") == "USR1\n").await;
    for (instance, word) in [
        ("n1/told", "received a signal"),
        ("mine", "keeps the variables"),
    ] {
        let pending = |entry: &FleetEntry| entry.standing() == Standing::Pending;
        let report = listed(&client, instance, pending).await.report;
        assert!(
            report.revision >= first && report.revision < second,
            "{report:?}"
        );
        assert!(report.offered >= second, "{report:?}");
        assert!(report.detail.contains(word), "{report:?}");
    }
    // With the original value nothing is pending, and the command is notified.
    greet(&client, "hello").await;
    until("another signal", || told.read("heard") == "USR1\nUSR1\n").await;
    for instance in ["n1/told", "mine"] {
        listed(&client, instance, |entry| {
            entry.standing() == Standing::Applied
        })
        .await;
    }
    assert_eq!(left.read("heard"), "");
    for service in [&mut told, &mut left] {
        assert_eq!(service.greetings(), ["hello"]);
        service.signal(Signal::TERM);
        assert_eq!(service.code(), 42);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn with_all_servers_down_a_command_starts_only_from_cached_values() {
    let (mut cluster, client) = one_node().await;
    let shares = cluster.folder().join("shares");
    recovery::set_up(&cluster.context_file(), &shares)
        .await
        .unwrap();
    greet(&client, "hello").await;
    wait::until("a secret to be taken", TIMEOUT, || async {
        let secrets = client.secrets();
        let put = secrets.put("app/password", "hunter2-of-the-app".to_owned());
        put.await.ok()
    })
    .await
    .unwrap();
    let state = cluster.folder().join("state");
    let state = state.to_str().unwrap();
    let options = ["--prefix", "app/", "--reveal", "--state", state];
    let print = ["sh", "-c", "printf '%s|%s' \"$greeting\" \"$password\""];
    let all = "hello|hunter2-of-the-app";
    // The cache is written before the command starts.
    assert_eq!(exec(&cluster, &options, &print).await.success(), all);
    cluster.kill_all();
    assert_eq!(exec(&cluster, &options, &print).await.success(), all);

    let more = [&options[..], &["--prefix", "other/"]].concat();
    let other = exec(&cluster, &more, &print).await;
    other.fails(4, &["not started", "no server"]);
    let closed = exec(&cluster, &["--prefix", "app/", "--state", state], &print).await;
    assert!(
        closed.code == Some(4) && closed.stdout.is_empty(),
        "{closed:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root"]
async fn as_pid_1_the_agent_reaps_orphans() {
    let first = ["--pid", "--fork", "--mount-proc"];
    let (cluster, client) = one_node().await;
    greet(&client, "hello").await;
    // The parent of this process ends first.
    let script = "(sh -c 'echo $$ > \"$1\"; exec sleep 0.2' sh \"$1\" &); \
                  for try in $(seq 200); do sleep 0.05; test -s \"$1\" || continue; \
                  test -e /proc/$(cat \"$1\") || exit 7; done; exit 9";
    let mut agent = tokio::process::Command::new("unshare");
    agent
        .args(first)
        .arg(binaries::kvagent())
        .args(["exec", "--prefix", "app/", "--context"])
        .arg(cluster.context_file())
        .args(["--", "sh", "-c", script, "sh"])
        .arg(cluster.folder().join("orphan"));
    assert_eq!(run(&mut agent).await.code, Some(7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sockets_and_watchdog_of_the_unit_belong_to_the_command() {
    let (cluster, client) = one_node().await;
    greet(&client, "hello").await;
    // As systemd starts it: the variables have the id of kvagent.
    let script = format!(
        "LISTEN_PID=$$ LISTEN_FDS=1 WATCHDOG_PID=$$ WATCHDOG_USEC=1000000 exec {} exec --context {} --prefix app/ -- \
         sh -c 'echo \"$((LISTEN_PID - $$)) $LISTEN_FDS ${{WATCHDOG_PID-none}} $WATCHDOG_USEC $greeting $1\"' sh 'a  b'",
        binaries::kvagent().display(),
        cluster.context_file().display()
    );
    let ran = run(tokio::process::Command::new("sh").args(["-c", &script])).await;
    assert_eq!(ran.success(), "0 1 none 1000000 hello a  b\n");
}
