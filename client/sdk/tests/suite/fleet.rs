//! Reports to the fleet: the latest state arrives eventually, and contains no values.

use std::time::Duration;

use holdfast_client::{Client, Config, ConfigBuilder, Report, Secret, Subject, default_instance};
use holdfast_proto::v1::{FleetReport, FleetState};
use serde::Deserialize;

use crate::{
    fake::{Behavior, Cluster},
    wait_until,
};

const TIMEOUT: Duration = Duration::from_secs(10);
const PASSWORD: &str = "hunter2-hunter2";

#[derive(Deserialize)]
struct Shop {
    number: u64,
    password: Option<Secret<String>>,
}

fn shop(client: &Client) -> ConfigBuilder<Shop> {
    client
        .config("shop/")
        .check_every(Duration::from_millis(100))
        .reveal("the service starts")
        .instance("web-1")
        .node("db7")
        .role("web")
}

/// Waits for a report with a property, and returns it.
async fn reported(cluster: &Cluster, what: &str, is: impl Fn(&FleetReport) -> bool) -> FleetReport {
    wait_until(what, async || {
        cluster.shared.state().reports.last().is_some_and(&is)
    })
    .await;
    cluster.shared.state().reports.last().unwrap().clone()
}

fn applied(prefix: &str, revision: u64) -> Report {
    Report::applied(Subject::config(prefix), revision)
}

#[tokio::test]
async fn a_configuration_reports_accepted_and_rejected_revisions() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let first = client.put("shop/number", "1").await.unwrap().revision.get();
    let config = shop(&client).open().await.unwrap();
    let report = reported(&cluster, "a report has arrived", |_| true).await;
    assert_eq!(report.state(), FleetState::Applied);
    assert_eq!((&report.prefix[..], &*report.set), (&b"shop/"[..], ""));
    assert_eq!((&*report.instance, &*report.node), ("web-1", "db7"));
    assert_eq!((report.revision, report.offered), (first, 0));
    assert_eq!(report.roles, ["web"]);
    assert!(report.is_current && report.age_ms < 5_000, "{report:?}");

    let bad = client.put("shop/number", "none-of-your-business").await;
    let bad = bad.unwrap().revision.get();
    assert!(config.wait_for(bad, TIMEOUT).await);
    let report = reported(&cluster, "the change is rejected", |report| {
        report.state() == FleetState::Rejected
    })
    .await;
    assert_eq!((report.revision, report.offered), (first, bad));
    assert_eq!(
        report.detail,
        "number: expected a whole number from 0 to 18446744073709551615, found text"
    );

    let good = client.put("shop/number", "2").await.unwrap().revision.get();
    let report = reported(&cluster, "the change is accepted", |report| {
        report.state() == FleetState::Applied
    })
    .await;
    assert_eq!((report.revision, &*report.detail), (good, ""));
    assert_eq!(config.load().number, 2);
}

#[tokio::test]
async fn a_failed_start_is_reported() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let revision = client.put("shop/number", "x").await.unwrap().revision.get();
    assert!(shop(&client).open().await.is_err());
    // `open` has waited for the delivery, since the process may exit.
    let report = cluster.shared.state().reports.last().unwrap().clone();
    assert_eq!(report.state(), FleetState::Rejected);
    assert_eq!((report.revision, report.offered), (0, revision));
    assert_eq!(
        report.detail,
        "number: expected a whole number from 0 to 18446744073709551615, found text"
    );
}

#[tokio::test]
async fn a_slow_reveal_is_reported_as_pending_without_the_secret() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    client.put("shop/number", "1").await.unwrap();
    let config: Config<Shop> = shop(&client).open().await.unwrap();
    let secrets = client.secrets();
    secrets
        .put("shop/password", PASSWORD.to_owned())
        .await
        .unwrap();
    wait_until("the secret is revealed", async || {
        let shop = config.load();
        shop.password
            .as_ref()
            .is_some_and(|it| it.expose() == PASSWORD)
    })
    .await;
    // Let the next reveal block.
    cluster.shared.state().reveals_hang = true;
    let written = secrets
        .put("shop/password", format!("{PASSWORD}!"))
        .await
        .unwrap();
    let report = reported(&cluster, "the change is pending", |report| {
        report.state() == FleetState::Pending
    })
    .await;
    assert_eq!(report.offered, written.revision.get());
    assert_eq!(config.status().pending, Some(report.offered));
    cluster.shared.state().reveals_hang = false;
    reported(&cluster, "the secret is revealed", |report| {
        report.state() == FleetState::Applied && report.revision >= written.revision.get()
    })
    .await;
    assert_eq!(config.status().pending, None);
    // A secret in a field that is not one.
    secrets
        .put("shop/number", PASSWORD.to_owned())
        .await
        .unwrap();
    reported(&cluster, "the change is rejected", |report| {
        report.state() == FleetState::Rejected
    })
    .await;
    let all = format!("{:?}", cluster.shared.state().reports);
    assert!(!all.contains("hunter2"), "{all}");
}

#[tokio::test]
async fn frequent_reports_are_merged_for_each_subject() {
    let cluster = Cluster::start(1);
    cluster.set_all(Behavior::Frozen);
    let client = cluster.client(|options| options.attempt_timeout = Duration::from_millis(300));
    let reporter = client.reporter("web-1");
    for revision in 1..=1_000 {
        reporter.tell(applied("shop/", revision));
        reporter.tell(applied("billing/", revision));
    }
    assert_eq!(reporter.status().unsent, 2);
    assert!(cluster.shared.state().reports.is_empty());
    cluster.set_all(Behavior::Normal);
    assert!(reporter.sent(TIMEOUT).await);
    let reports = cluster.shared.state().reports.clone();
    let newest = reports.iter().filter(|report| report.revision == 1_000);
    assert_eq!(newest.count(), 2);
    assert!(reports.len() <= 4, "{reports:?}");
}

#[tokio::test]
async fn reports_are_sent_after_an_outage() {
    let mut cluster = Cluster::start(1);
    // Short, so that several rounds of attempts fail.
    let client = cluster.client(|options| options.request_timeout = Duration::from_millis(200));
    let reporter = client.reporter("web-1");
    reporter.tell(applied("shop/", 1));
    assert!(reporter.sent(TIMEOUT).await);
    cluster.nodes[0].kill();
    reporter.tell(applied("shop/", 2));
    let told = std::time::Instant::now();
    reporter.tell(applied("shop/", 3));
    assert!(!reporter.sent(Duration::from_millis(600)).await);
    assert_eq!(reporter.status().unsent, 1);
    cluster.nodes[0].restart();
    assert!(reporter.sent(TIMEOUT).await);
    let report = cluster.shared.state().reports.last().unwrap().clone();
    assert_eq!(report.revision, 3);
    let held = Duration::from_millis(report.held_ms);
    // The request that succeeds may have started up to its timeout before the restart.
    assert!(
        held >= Duration::from_millis(400) && held <= told.elapsed(),
        "{held:?}"
    );
}

#[tokio::test]
async fn rejected_reports_do_not_affect_the_service() {
    let cluster = Cluster::start(1);
    cluster.shared.state().no_reports = "there is no room".to_owned();
    let client = cluster.client(|_| {});
    client.put("shop/number", "1").await.unwrap();
    let config = shop(&client).open().await.unwrap();
    wait_until("the rejection is reported", async || {
        config.status().report_problem.as_deref() == Some("there is no room")
    })
    .await;
    let written = client.put("shop/number", "2").await.unwrap();
    assert!(config.wait_for(written.revision.get(), TIMEOUT).await);
    assert_eq!(config.load().number, 2);
}

#[tokio::test]
async fn reports_end_with_the_configuration_and_can_be_disabled() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    client.put("shop/number", "1").await.unwrap();
    let quiet = shop(&client).without_reports().open().await.unwrap();
    let loud = client.config::<Shop>("shop/").open().await.unwrap();
    let report = reported(&cluster, "the other configuration reports", |_| true).await;
    assert_eq!(report.instance, default_instance(None));
    let reporter = client.reporter("web-2");
    drop(loud);
    let before = cluster.shared.state().reports.len();
    let written = client.put("shop/number", "2").await.unwrap();
    assert!(quiet.wait_for(written.revision.get(), TIMEOUT).await);
    // Later reports arrive in order, so the other reporters have sent nothing.
    reporter.tell(applied("end/", 1));
    assert!(reporter.sent(TIMEOUT).await);
    assert_eq!(cluster.shared.state().reports.len(), before + 1);
}
