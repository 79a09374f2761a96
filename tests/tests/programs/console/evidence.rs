//! No page is green or sure without evidence.

use std::{fs, os::unix::fs::FileExt as _, process::Command, time::Duration};

use holdfast_client::{Client, Config, Key, NewRollout, Report, ReportItem, Subject as Reported};
use holdfast_tests::{harness::cluster::succeed, operator::Operator};
use serde_json::Value as Json;

use super::{Subject, TIMEOUT, until, wait};

/// A rollout needs a service that reports.
pub(super) async fn reporting_service(client: &Client) -> Config<Json> {
    let service = client.config("shop/").open().await.unwrap();
    let reported = || async { client.fleet().list("shop/").await.ok()?.entries.pop() };
    wait::until("its report", TIMEOUT, reported).await.unwrap();
    service
}

pub(super) fn rollout(key: &str, value: i64) -> NewRollout {
    NewRollout {
        prefix: "shop/".to_owned(),
        values: vec![(Key::new(key).unwrap(), value.into())],
        steps: vec!["1".parse().unwrap()],
        wait: Duration::from_secs(3_600),
        note: String::new(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn pages_show_an_outage_and_recover_by_themselves() {
    let mut subject = Subject::start(1).await;
    subject.kvctl("put shop/mode open").await;
    let browser = &subject.browser;
    browser.follow("Apps");
    browser.expect(".empty", "No apps");
    subject.cluster.kill_all();
    browser.expect("#cluster .bad", "Unknown");
    assert!(!browser.contains("No apps"));

    browser.open("parameters-key?key=shop/mode");
    browser.expect("h1", "The cluster does not respond");
    subject.cluster.repair().unwrap();
    browser.expect("#value", "open");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn layers_show_what_each_service_gets_and_a_page_follows_the_next_rollout() {
    let subject = Subject::start(1).await;
    let (browser, client) = (&subject.browser, &subject.client);
    subject.kvctl("put shop/timeout 31").await;
    subject.kvctl("put shop/timeout@role:batch 90").await;
    let open = |node: &str| client.config::<Json>("shop/").node(node).instance(node);
    let _web = open("web1").open().await.unwrap();
    client
        .rollouts()
        .start(rollout("shop/timeout", 60))
        .await
        .unwrap();
    let _batch = open("batch1").role("batch").open().await.unwrap();
    let _idle = open("web2").open().await.unwrap();

    until("the value of the rollout", || {
        browser.open("parameters-key?key=shop/timeout");
        browser.contains(">60</code></td><td><a").then_some(())
    });
    for row in [
        "batch1\t90\trole batch",
        "web1\t60\trollout",
        "web2\t31\tcluster",
    ] {
        browser.expect("#readers tr", row);
    }
    browser.expect(".warning", "reverts the whole rollout");
    browser.check_layout("layers");
    for (node, layer) in [("batch1", "role batch"), ("web1", "rollout")] {
        browser.fill("node", node);
        browser.follow("Show what applies");
        browser.expect("#layers tr:has(.good)", layer);
        let explained = subject
            .kvctl(&format!("explain shop/timeout --node {node} -o raw"))
            .await;
        assert!(explained.contains(&format!("yes\t{layer}")), "{explained}");
    }
    browser.follow("Edit");
    browser.follow("Review");
    browser.expect(".warning", "reverts the whole rollout");

    browser.open("changes-rollout?prefix=shop/");
    browser.expect("ins", "60");
    client.rollouts().revert("shop/", "").await.unwrap();
    client
        .rollouts()
        .start(rollout("shop/retries", 7))
        .await
        .unwrap();
    browser.expect("h2", "shop/retries");
    assert!(!browser.contains("shop/timeout"));

    browser.open("parameters-key?key=shop/timeout");
    browser.follow("Add an override for a node");
    browser.wait("document.activeElement.name == 'key'");
    browser.press("web2");
    browser.fill("value", "45");
    browser.follow("Review");
    browser.follow("Save");
    browser.expect("#readers tr", "web2\t45\tnode web2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn a_certificate_ends_with_its_chain_and_a_refused_one_has_not_succeeded() {
    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let (browser, folder) = (&subject.browser, subject.cluster.folder().join(""));
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    let leaf =
        "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -keyout web.key -out web.crt";
    let openssl = |line: String| {
        succeed(
            Command::new("openssl")
                .args(line.split(' '))
                .current_dir(&folder),
        )
        .unwrap();
    };
    openssl(format!(
        "{request} -subj /CN=Middle -days 4 -keyout ca.key -out ca.crt"
    ));
    let import = async |name: &str| {
        openssl(format!(
            "{request} {leaf} -days 365 -subj /CN={name} -addext subjectAltName=DNS:{name}"
        ));
        let files = ["web.crt", "web.key", "ca.crt"]
            .map(|it| format!("--file {}", folder.join(it).display()));
        subject
            .kvctl(&format!("certificate import web {}", files.join(" ")))
            .await;
    };
    import("first.example").await;
    let shown = subject.kvctl("certificate show web").await;
    assert!(shown.contains("chain ends"), "{shown}");
    browser.follow("Certificates");
    browser.expect("td .warning", "in 3d");
    browser.follow("web");
    browser.expect("dd", "Middle");

    let reporter = subject.client.reporter("web1");
    let mut report = Report::rejected(
        Reported::set("web", "certificates/web/"),
        1,
        2,
        "no TLS handshake",
    );
    report.items = vec![ReportItem {
        name: "hook".to_owned(),
        result: "succeeded".to_owned(),
        ..ReportItem::default()
    }];
    reporter.tell(report);
    browser.expect("#installations", "the newest version has failed");
    assert!(!browser.contains("succeeded"));

    import("second.example").await;
    browser.expect("dd", "second.example");
    assert!(!browser.contains("first.example"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn the_fleet_names_the_revision_that_was_rejected() {
    let subject = Subject::start(1).await;
    let client = &subject.client;
    let used = client.put("shop/port", 80).await.unwrap().revision.get();
    let rejected = client.put("shop/port", "http").await.unwrap().revision;
    let newest = client.put("bank/limit", 1).await.unwrap().revision.get();
    let reporters = ["runs", "never-ran"].map(|name| client.reporter(name));
    for (reporter, used) in reporters.iter().zip([used, 0]) {
        let why = reporter.instance();
        reporter.tell(Report::rejected(
            Reported::config("shop/"),
            used,
            newest,
            why,
        ));
    }
    subject.browser.follow("Fleet");
    for name in ["runs", "never-ran"] {
        let problem = format!("rejected revision {rejected}: {name}");
        subject.browser.expect("#reports", &problem);
        assert!(subject.kvctl("fleet").await.contains(&problem));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn a_failed_test_or_verification_stays_marked_until_one_succeeds() {
    let mut subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let (admin, dir) = (
        Operator::of(&subject.cluster),
        subject.cluster.dir(0).to_owned(),
    );
    let name = admin.json("backup create").await["name"].take();
    let name = name.as_str().unwrap();
    let files = [
        dir.join("backups").join(name),
        dir.join("audit/00000000000000000001.audit"),
    ];
    // Doing it twice restores the files.
    let flip = |positions: [u64; 2]| {
        for (path, position) in files.iter().zip(positions) {
            let byte = !fs::read(path).unwrap()[position as usize];
            let file = fs::File::options().write(true).open(path).unwrap();
            file.write_all_at(&[byte], position).unwrap();
        }
    };
    let positions = [fs::metadata(&files[0]).unwrap().len() * 3 / 4, 101];
    flip(positions);
    let checks = [format!("backup drill {name}"), "audit verify".to_owned()];
    for check in &checks {
        assert_eq!(admin.run(check).await.code, Some(1), "{check}");
    }

    // A node that starts with a damaged log cannot continue its chain.
    flip(positions);
    subject.cluster.stop(0).unwrap();
    subject.cluster.run(0).unwrap();
    let until_found = async |expected: bool| {
        for id in ["backup-failed", "audit-damaged"] {
            let found = || async { (admin.finding(id).await.is_some() == expected).then_some(()) };
            wait::until(id, TIMEOUT, found).await.unwrap();
        }
    };
    until_found(true).await;
    let browser = &subject.browser;
    browser.expect("#findings", "audit-damaged");
    browser.follow("Backups");
    browser.expect("td .bad", "test failed");
    browser.follow("Audit");
    browser.expect(".bad", "has failed its last verification");

    for check in &checks {
        admin.ok(check).await;
    }
    until_found(false).await;
    browser.follow("Backups");
    assert!(!browser.contains("test failed"));
}
