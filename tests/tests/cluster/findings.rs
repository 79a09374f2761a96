//! The SDK, `kvctl status`, `kvctl check` and metrics present the same findings.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_client::{Client, Finding, Report, ReportItem, Severity, Subject};
use holdfast_tests::harness::{
    Cluster,
    http::page,
    program::{kvctl, kvctl_json},
    wait,
};

const TIMEOUT: Duration = Duration::from_secs(60);
/// They depend on the machine that runs the tests.
const OF_THE_MACHINE: &str = "disk-slow,disk-nearly-full";

pub(crate) async fn find(client: &Client, id: &str) -> Option<Finding> {
    let findings = client.cluster().health().await.unwrap().findings;
    findings.into_iter().find(|finding| finding.id == id)
}

pub(crate) async fn until_found(client: &Client, id: &str) -> Finding {
    wait::until(id, TIMEOUT, || find(client, id)).await.unwrap()
}

pub(crate) async fn until_found_as(client: &Client, id: &str, severity: Severity) -> Finding {
    let found = || async { find(client, id).await.filter(|it| it.severity == severity) };
    wait::until(format!("{id} as {severity}"), TIMEOUT, found)
        .await
        .unwrap()
}

pub(crate) async fn until_gone(client: &Client, id: &str) {
    let gone = || async { find(client, id).await.is_none().then_some(()) };
    wait::until(format!("the end of {id}"), TIMEOUT, gone)
        .await
        .unwrap();
}

/// The context of a new identity with one rule, or without a role.
pub(crate) async fn identity(cluster: &Cluster, name: &str, rule: Option<&str>) -> PathBuf {
    let (admin, folder) = (cluster.context_file(), cluster.folder().join(name));
    let mut issue = vec!["identity", "issue", name, "--out", folder.to_str().unwrap()];
    if let Some(rule) = rule {
        kvctl(&admin, &["role", "set", name, "--allow", rule])
            .await
            .success();
        issue.extend(["--role", name]);
    }
    kvctl_json(&admin, &issue).await["context"]
        .as_str()
        .unwrap()
        .into()
}

pub(crate) async fn until_check(context: &Path, code: i32, start: &str) -> String {
    let checked = wait::until(start, TIMEOUT, || async {
        let ran = kvctl(
            context,
            &["check", "--timeout", "3s", "--except", OF_THE_MACHINE],
        )
        .await;
        (ran.code == Some(code) && ran.stdout.starts_with(start)).then_some(ran.stdout)
    });
    checked.await.unwrap()
}

pub(crate) async fn until_metric(cluster: &Cluster, line: &str, is_there: bool) -> String {
    let metrics = wait::until(line, TIMEOUT, || async {
        let metrics = page(cluster.http(0), "/metrics").await.ok()?;
        (metrics.contains(line) == is_there).then_some(metrics)
    });
    metrics.await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn lost_nodes_appear_in_status_check_and_metrics_until_they_return() {
    const DOWN: &str = r#"holdfast_finding{id="node-down",severity="warning",subject="n3"} 1"#;
    let mut cluster = Cluster::start().await.unwrap();
    let context = cluster.context_file();
    let ok = until_check(&context, 0, "HOLDFAST OK - 3 nodes").await;
    assert!(
        ok.contains(" | critical=0 warning=0 notice=0 nodes=3;;;0;3"),
        "{ok}"
    );

    cluster.kill(2);
    until_check(&context, 1, "HOLDFAST WARNING - n3: it does not answer").await;
    until_metric(&cluster, DOWN, true).await;
    let status = kvctl(&context, &["status"]).await.stdout;
    assert!(status.contains("restart the program # on n3"), "{status}");

    cluster.kill(1);
    until_check(&context, 2, "HOLDFAST CRITICAL - 1 of 3 voters").await;
    let client = cluster.client().await.unwrap();
    let first = until_found(&client, "no-quorum").await;
    until_metric(&cluster, r#"id="no-quorum""#, true).await;
    assert_eq!(until_found(&client, "no-quorum").await.since, first.since);

    cluster.repair().unwrap();
    until_check(&context, 0, "HOLDFAST OK").await;
    until_metric(&cluster, DOWN, false).await;
    cluster.kill_all();
    until_check(&context, 2, "HOLDFAST CRITICAL - no server").await;
    until_check(
        &cluster.folder().join("missing.toml"),
        3,
        "HOLDFAST UNKNOWN",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn problems_of_services_are_shown_only_to_those_who_may_list_their_prefix() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    let failing = |prefix, item: &str| {
        let mut report = Report::applied(Subject::set("files", prefix), 0);
        report.items = vec![ReportItem {
            name: item.to_owned(),
            failed: true,
            ..ReportItem::default()
        }];
        report
    };
    let reporter = client.reporter("web1");
    reporter.tell(Report::rejected(Subject::config("billing/"), 0, 1, "a | b"));
    reporter.tell(failing("shop/", "hook"));
    reporter.tell(failing("$(reboot)/", "health"));
    reporter.tell(failing("certificates/shop/", "hook"));
    assert_eq!(
        until_found(&client, "client-rejected").await.subject,
        "billing/"
    );
    assert_eq!(
        until_found(&client, "hook-failed").await.solution,
        "kvctl fleet shop/"
    );
    assert_eq!(
        until_found(&client, "client-unhealthy").await.solution,
        "kvctl fleet"
    );
    until_found(&client, "certificate-not-served").await;
    let all = until_check(&cluster.context_file(), 1, "HOLDFAST WARNING").await;
    assert_eq!(all.matches('|').count(), 1, "{all}");
    // A service's problem does not hold up the upgrade of nodes.
    kvctl(&cluster.context_file(), &["status", "--wait", "healthy"])
        .await
        .success();

    let shop = identity(&cluster, "shop", Some("read:shop/")).await;
    let own = until_check(&shop, 1, "HOLDFAST WARNING - shop/: web1").await;
    assert!(!own.contains("billing"), "{own}");
    until_check(
        &identity(&cluster, "stranger", None).await,
        3,
        "HOLDFAST UNKNOWN",
    )
    .await;
    let metrics = until_metric(&cluster, "client-rejected", true).await;
    assert!(!metrics.contains("billing"), "{metrics}");

    reporter.tell(Report::applied(Subject::config("billing/"), 1));
    until_gone(&client, "client-rejected").await;
}

#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_become_silent_or_stale_and_a_test_restore_is_remembered() {
    let mut cluster = Cluster::of(1).await.unwrap();
    let (client, context) = (cluster.client().await.unwrap(), cluster.context_file());
    client.put("shop/mode", "open").await.unwrap();
    client.get("shop/mode").await.unwrap();
    let traffic = client.cluster().health().await.unwrap().traffic[0];
    assert!(traffic.reads > 0 && traffic.writes > 0, "{traffic:?}");
    kvctl(&context, &["backup", "create"]).await.success();
    let solution = until_found(&client, "backup-untested").await.solution;
    kvctl(&context, &solution.split(' ').skip(1).collect::<Vec<_>>())
        .await
        .success();

    until_found(&client, "alert-no-receiver").await;
    until_found(&client, "backup-not-copied").await;
    let except = format!("{OF_THE_MACHINE},recovery-unverified");
    let checked = kvctl(&context, &["check", "--except", &except])
        .await
        .success();
    assert!(checked.contains("[notice] backup-not-copied"), "{checked}");
    let copy = cluster.folder().join("copy.backup");
    kvctl(
        &context,
        &["backup", "fetch", "--out", copy.to_str().unwrap()],
    )
    .await
    .success();
    until_gone(&client, "backup-not-copied").await;

    let behind = || Report::applied(Subject::config("shop/"), 0);
    let gone = client.reporter("gone");
    gone.tell(behind());
    let reported = || async { client.fleet().list("").await.unwrap().entries.pop() };
    wait::until("the report", TIMEOUT, reported).await.unwrap();
    assert_eq!(find(&client, "client-stale").await, None);
    drop((gone, client));

    cluster.stop(0).unwrap();
    cluster.set_environment(0, "HOLDFAST_CLOCK_AHEAD_S", "240");
    cluster.run(0).unwrap();
    cluster.wait_until_converged().await.unwrap();
    let client = cluster.client().await.unwrap();
    assert!(
        until_found(&client, "client-silent")
            .await
            .description
            .contains("gone")
    );
    let slow = client.reporter("slow");
    slow.tell(behind());
    assert!(
        until_found(&client, "client-stale")
            .await
            .description
            .contains("slow")
    );
    assert_eq!(find(&client, "backup-untested").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_that_still_runs_does_not_speak_for_the_cluster() {
    let cluster = Cluster::start().await.unwrap();
    let (client, context) = (cluster.client().await.unwrap(), cluster.context().unwrap());
    let id = cluster.id(&client, 2).await.unwrap();
    client.cluster().remove(id).await.unwrap();
    until_found(&cluster.client_of(2).unwrap(), "node-failed").await;
    until_gone(&cluster.client_of(0).unwrap(), "membership-changing").await;
    // Each begins with any node of the context.
    for _ in 0..20 {
        let client = Client::lazy(&context, Default::default()).unwrap();
        let health = client.cluster().health().await.unwrap();
        assert_ne!(health.status.node, id, "{:?}", health.findings);
    }
}
