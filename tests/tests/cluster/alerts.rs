//! Each change of a finding is sent once, whichever node leads, and also when no node does.

mod owed;
mod receivers;

use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant, UNIX_EPOCH},
};

use holdfast_client::{Client, Report, Reporter, Severity, Subject};
use holdfast_tests::harness::{
    Cluster, ClusterOptions,
    program::{ProgramOutput, kvctl},
    small_disk::SmallDisk,
    wait,
};
use serde_json::{Value as Json, json};

use crate::findings::{identity, until_found, until_gone};

const TIMEOUT: Duration = Duration::from_secs(90);

/// Runs `kvctl alert`. `~` stands for the folder of the test.
async fn alert(cluster: &Cluster, line: &str) -> ProgramOutput {
    let line = format!("alert {line}").replace("~/", cluster.folder().join("").to_str().unwrap());
    kvctl(
        &cluster.context_file(),
        &line.split(' ').collect::<Vec<_>>(),
    )
    .await
}

/// Causes the finding `client-rejected`.
fn reject(client: &Client, prefix: &str) -> Reporter {
    let reporter = client.reporter("web1");
    reporter.tell(Report::rejected(Subject::config(prefix), 0, 1, "no host"));
    reporter
}

/// The receiver `log`: a command that appends notifications to a file.
struct Log(PathBuf);

impl Log {
    /// `then` runs after a notification was appended.
    async fn set_up(cluster: &Cluster, rule: &str, then: &str) -> Self {
        let log = Self(cluster.folder().join("notifications"));
        log.install(cluster, then);
        alert(cluster, "set log command append").await.success();
        alert(cluster, &format!("rule log {rule}")).await.success();
        log
    }

    fn install(&self, cluster: &Cluster, then: &str) {
        let exec = json!(["sh", "-c", format!("cat >> \"$0\"; {then}"), self.0]);
        for node in 0..cluster.len() {
            fs::write(
                cluster.dir(node).join("alert-commands.toml"),
                format!("[append]\nexec = {exec}\n"),
            )
            .unwrap();
        }
    }

    /// Status, id and subject of everything that was sent.
    fn all(&self) -> Vec<String> {
        let text = fs::read_to_string(&self.0).unwrap_or_default();
        let notifications = text.lines().flat_map(serde_json::from_str::<Json>);
        let findings = notifications.flat_map(|one| one["findings"].as_array().unwrap().clone());
        findings
            .map(|one| {
                ["status", "id", "subject"]
                    .map(|field| one[field].as_str().unwrap())
                    .join(" ")
            })
            .collect()
    }

    fn count(&self, wanted: &str) -> usize {
        self.all().iter().filter(|one| *one == wanted).count()
    }

    async fn until(&self, wanted: &str) {
        let sent = wait::until(wanted, TIMEOUT, || async {
            self.all().into_iter().find(|one| one == wanted)
        });
        sent.await
            .unwrap_or_else(|error| panic!("{error}: {:?}", self.all()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn failovers_cause_no_duplicates() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    // So slow that the next leader checks its findings during the delivery.
    let log = Log::set_up(&cluster, "--only client-rejected --after 0s", "sleep 5").await;
    let reporter = reject(&client, "a/");
    log.until("new client-rejected a/").await;
    client.cluster().transfer_leader(None).await.unwrap();
    let recorded = || async { client.alerts().list().await.ok()?[0].delivered_at };
    wait::until("the end of the delivery", TIMEOUT, recorded)
        .await
        .unwrap();

    log.install(&cluster, "");
    let leader = cluster.leader(&client).await.unwrap();
    cluster.kill(leader);
    let _other = reject(&client, "b/");
    log.until("new client-rejected b/").await;
    reporter.tell(Report::applied(Subject::config("a/"), 1));
    log.until("resolved client-rejected a/").await;
    assert_eq!(log.all().len(), 3, "{:?}", log.all());

    alert(&cluster, "rule log --only client-rejected --repeat 10s")
        .await
        .success();
    log.until("reminder client-rejected b/").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn one_survivor_reports_the_loss_of_the_quorum_and_its_return() {
    let mut cluster = Cluster::of(4).await.unwrap();
    let log = Log::set_up(
        &cluster,
        "--only no-quorum,node-down --after 4s --repeat 10s",
        "",
    )
    .await;
    cluster.wait_until_converged().await.unwrap();
    cluster.kill(0);
    log.until("new node-down n1").await;
    // A sender that is killed during a delivery causes a duplicate.
    cluster.stop(1).unwrap();
    log.until("new no-quorum cluster").await;
    // Alertmanager resolves what is not repeated.
    let reminders = log.count("reminder node-down n1");
    wait::until_true("a reminder", TIMEOUT, || {
        log.count("reminder node-down n1") > reminders
    })
    .await
    .unwrap();
    cluster.repair().unwrap();
    log.until("resolved no-quorum cluster").await;
    for once in [
        "new node-down n1",
        "new no-quorum cluster",
        "resolved no-quorum cluster",
    ] {
        assert_eq!(log.count(once), 1, "{:?}", log.all());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root"]
async fn a_full_disk_is_reported_although_nothing_can_be_recorded() {
    let disk = SmallDisk::mount(192);
    let options = ClusterOptions {
        parent: Some(disk.path().to_owned()),
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    let log = Log::set_up(
        &cluster,
        "--only disk-full,disk-nearly-full,node-down --after 0s",
        "",
    )
    .await;
    cluster.wait_until_converged().await.unwrap();
    let filler = disk.fill(2 << 20).unwrap();
    for name in ["n1", "n2", "n3"] {
        log.until(&format!("new disk-full {name}")).await;
        log.until(&format!("new disk-nearly-full {name}")).await;
    }
    // The next sender knows what was sent.
    let leader = cluster.leader(&client).await.unwrap();
    cluster.stop(leader).unwrap();
    log.until(&format!("new node-down {}", cluster.name(leader)))
        .await;
    fs::remove_file(filler).unwrap();
    log.until(&format!(
        "resolved disk-full {}",
        cluster.name((leader + 1) % 3)
    ))
    .await;
    assert_eq!(log.count("new disk-full n1"), 1, "{:?}", log.all());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: fills the store"]
async fn a_full_store_is_reported_once() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client_waiting(TIMEOUT).await.unwrap();
    let log = Log::set_up(
        &cluster,
        "--only store-nearly-full --after 0s --repeat 10s",
        "",
    )
    .await;
    alert(&cluster, "silence --for 2h").await.success();
    let mut keys = (0..).map(|number| format!("filler/{number}"));
    for bytes in [1 << 20, 1 << 14, 1] {
        while client
            .put(keys.next().unwrap(), "x".repeat(bytes))
            .await
            .is_ok()
        {}
    }
    assert_eq!(
        until_found(&client, "store-nearly-full").await.severity,
        Severity::Critical
    );
    alert(&cluster, "silence --end").await.success();
    log.until("reminder store-nearly-full state").await;
    assert_eq!(log.count("new store-nearly-full state"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_silence_holds_without_a_quorum_and_what_remains_is_sent_at_its_end() {
    let mut cluster = Cluster::of(2).await.unwrap();
    let client = cluster.client().await.unwrap();
    let log = Log::set_up(&cluster, "--only no-quorum --after 4s", "").await;
    for (line, is_silenced) in [
        ("--for 2h", true),
        ("--end", false),
        ("log --for 15s", true),
    ] {
        alert(&cluster, &format!("silence {line}")).await.success();
        assert_eq!(
            alert(&cluster, "list")
                .await
                .success()
                .contains("silenced until"),
            is_silenced
        );
    }
    let end = client.alerts().list().await.unwrap()[0]
        .silenced_until
        .unwrap();
    cluster.wait_until_converged().await.unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    cluster.kill(leader);
    log.until("new no-quorum cluster").await;
    assert!(UNIX_EPOCH.elapsed().unwrap() >= Duration::from_millis(end.as_millis()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silence_that_is_written_as_a_key_also_ends_after_30_days() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    alert(&cluster, "set log command log").await.success();
    let key = "holdfast/alerts/silences/log";
    client.put(key, i64::MAX).await.unwrap();
    let written = client.get(key).await.unwrap().unwrap().entry.at;
    let end = client.alerts().list().await.unwrap()[0].silenced_until;
    assert_eq!(end.unwrap().millis_since(written), 30 * 24 * 3_600_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_node_that_keeps_failing_is_reported_and_does_not_hold_up_scripts() {
    let mut cluster = Cluster::start().await.unwrap();
    let log = Log::set_up(&cluster, "--only node-flapping --after 0s", "").await;
    let begun = Instant::now();
    while log.all().is_empty() {
        assert!(begun.elapsed() < TIMEOUT, "no alert");
        cluster.stop(2).unwrap();
        cluster.run(2).unwrap();
        cluster.wait_until_converged().await.unwrap();
        // Its time to live.
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    assert_eq!(log.all(), ["new node-flapping n3"]);
    let itself = cluster.context_file_through(2).unwrap();
    let status = kvctl(&itself, &["status", "--wait", "healthy"]).await;
    assert!(status.success().contains("node-flapping"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_failed_delivery_is_a_finding_and_is_repeated() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    let log = Log::set_up(&cluster, "--only alert-failed --after 0s", "").await;
    alert(&cluster, "set pager command missing").await.success();
    alert(&cluster, "rule pager --only client-rejected --after 0s")
        .await
        .success();
    let _reporter = reject(&client, "a/");
    log.until("new alert-failed pager").await;
    let finding = until_found(&client, "alert-failed").await;
    assert!(
        finding
            .description
            .contains("no command missing in alert-commands.toml"),
        "{finding:?}"
    );
    assert_eq!(alert(&cluster, "test").await.code, Some(1));

    alert(&cluster, "set pager command append").await.success();
    log.until("new client-rejected a/").await;
    until_gone(&client, "alert-failed").await;

    alert(&cluster, "silence --for 2h").await.success();
    for name in ["pager", "log"] {
        alert(&cluster, &format!("remove {name}")).await.success();
    }
    assert_eq!(client.cluster().status().await.unwrap().keys, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_settings_are_refused_with_advice() {
    let cluster = Cluster::of(1).await.unwrap();
    fs::write(cluster.folder().join("password"), "hunter2\n").unwrap();
    for (line, code, advice) in [
        ("set A/b command x", 2, "1 to 63"),
        ("set a command /bin/sh", 2, "alert-commands.toml"),
        ("set a webhook localhost", 2, "https://HOST/PATH"),
        ("set a webhook http://localhost:99999", 2, "65535"),
        ("set a webhook http://localhost:0", 2, "65535"),
        (
            "set a email smtp://localhost --from a@b --to a@::1",
            1,
            "not an e-mail address",
        ),
        ("set a webhook http://me:hunter2@localhost", 2, "separately"),
        (
            "set a webhook --url-file ~/password",
            2,
            "https://HOST/PATH",
        ),
        (
            "set a webhook https://localhost --ca-file ~/password",
            2,
            "PEM",
        ),
        (
            "set a webhook https://localhost --password-file ~/password",
            1,
            "recovery",
        ),
        ("set a email smtp://localhost", 2, "--from"),
        (
            "set a email smtp://localhost --from a@b --to ops",
            2,
            "ops@example.com",
        ),
        (
            "set a email smtp://localhost --from a@b --to ops@a..b",
            1,
            "not an e-mail address",
        ),
        (
            "set a email smtp://localhost --from <a@b --to a@b",
            1,
            "not an e-mail address",
        ),
        (
            "set a email smtp+plain://localhost --from a@b --to a@b --user a --password-file ~/password",
            2,
            "encrypted",
        ),
        ("rule a --only node-dwn", 2, "node-down"),
        ("rule a --repeat 1s", 2, "10s"),
        ("silence a", 2, "--for"),
        ("silence a --for 31d", 2, "30d"),
        ("silence a --for 2h", 1, "no receiver a"),
        ("silence --end", 1, "kvctl alert set"),
        ("rule a", 1, "kvctl alert list"),
        ("rule a --reset", 1, "no receiver a"),
        ("test a", 1, "no receiver a"),
        ("remove a", 1, "no receiver a"),
        ("test", 1, "kvctl alert set"),
    ] {
        let ran = alert(&cluster, line).await;
        assert!(!ran.stderr.contains("hunter2"), "{line}");
        ran.fails(code, &[advice]);
    }
    let shop = identity(&cluster, "shop", Some("read,write:shop/")).await;
    for line in [
        &["alert", "list"][..],
        &["alert", "test", "a"],
        &["alert", "silence", "a", "--for", "2h"],
        &["alert", "set", "a", "command", "x"],
    ] {
        kvctl(&shop, line).await.fails(1, &["may not"]);
    }
}
