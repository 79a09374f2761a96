//! Proposals and rollouts, and text that etcd clients have written.

use std::time::Duration;

use futures::future::try_join_all;
use holdfast_client::{Client, Context, Key, NewRollout, Value};

use super::{HTML, Subject, TIMEOUT, wait};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn proposals_are_decided_and_rollouts_are_controlled() {
    let subject = Subject::start(1).await;
    let (browser, client) = (&subject.browser, &subject.client);
    subject.kvctl("put shop/timeout 30").await;
    let folder = subject.cluster.folder().join("ann");
    subject
        .kvctl(&format!(
            "identity issue ann --role operator --out {}",
            folder.display()
        ))
        .await;
    let ann = Client::connect(&Context::load(folder.join("ann.toml")).unwrap())
        .await
        .unwrap();
    let key = Key::new("shop/timeout").unwrap();
    for (value, decision, result) in [
        (HTML, "Reject", "Rejected"),
        ("45", "Approve", "Applied at"),
    ] {
        let proposed = ann
            .changes()
            .propose("shop/", vec![(key.clone(), Some(value.into()))], HTML)
            .await
            .unwrap();
        browser.open("changes");
        browser.check_layout("changes");
        browser.follow(proposed.to_string().trim_start_matches("changes/"));
        browser.expect("del", "30");
        browser.expect("ins", value);
        assert_eq!(browser.count("#injected"), 0);
        browser.check_layout("proposal");
        browser.follow(decision);
        browser.expect("[role=status]", result);
    }
    assert_eq!(subject.kvctl("get shop/timeout").await.trim(), "45");

    let service = client
        .config::<serde_json::Value>("shop/")
        .instance("web1")
        .open()
        .await
        .unwrap();
    let reported = wait::until("its report", TIMEOUT, || async {
        client.fleet().list("shop/").await.ok()?.entries.pop()
    });
    reported.await.unwrap();
    let rollout = NewRollout {
        prefix: "shop/".to_owned(),
        values: vec![(key, "60".into())],
        steps: vec!["1".parse().unwrap()],
        wait: Duration::from_secs(3_600),
        note: format!("{HTML} `as typed`"),
    };
    client.rollouts().start(rollout).await.unwrap();
    browser.open("changes");
    browser.follow("shop/");
    browser.expect("ins", "60");
    browser.expect("#progress tbody", "new\tweb1");
    browser.expect(".message", "`as typed`");
    browser.check_layout("rollout");
    let rollout_page = browser.evaluate("location.href");
    readers_get_no_buttons_and_cause_no_denials(&subject).await;
    browser.open(rollout_page.as_str().unwrap());
    for (action, state) in [("Pause", "paused"), ("Resume", "running")] {
        browser.follow(action);
        browser.expect("#progress .badge", state);
    }
    browser.follow("Revert");
    browser.expect("tbody", "new\tweb1");
    browser.check_layout("revert");
    browser.follow("Revert");
    browser.expect("#progress .badge", "reverted");
    wait::until_true("the old value", TIMEOUT, || {
        service.load()["timeout"] == "45"
    })
    .await
    .unwrap();
    browser.open("parameters");
    assert!(browser.contains("shop/") && !browser.contains("rollouts/"));
    // A user's own keys beside the record of the rollout.
    let own = (0..102).map(|number| client.put(format!("rollouts/plan{number}"), "mine"));
    try_join_all(own).await.unwrap();
    browser.open("parameters?prefix=rollouts/");
    browser.expect("#more", "2 more keys");
    browser.follow("Next page");
    assert_eq!(browser.count("tbody tr"), 2);
    browser.open("certificates");
    browser.expect(".empty code", "kvctl certificate issue");
}

async fn readers_get_no_buttons_and_cause_no_denials(subject: &Subject) {
    let browser = &subject.browser;
    let change = vec![(Key::new("shop/web/mode").unwrap(), Some("open".into()))];
    let changes = subject.client.changes();
    let proposed = changes.propose("shop/web/", change, "").await.unwrap();
    let proposal = format!("changes-proposal?key={proposed}");

    // May read the records of the changes, and none of their keys.
    let rules = "--allow read:changes/shop/ --allow read:rollouts/shop";
    let _guest = subject.switch_to("guest", rules).await;
    for page in [&proposal, "changes-rollout?prefix=shop/"] {
        browser.open(page);
        browser.expect("main", "do not allow reading all keys");
        assert_eq!(browser.count("main button"), 0, "{page}");
    }

    let rules = "--allow read:shop/web/ --allow read:changes/shop/web/ --allow read:rollouts/shop/web \
                 --allow write:approvals/shop/web/";
    let _approver = subject.switch_to("approver", rules).await;
    browser.follow("Changes");
    browser.open(&proposal);
    browser.expect("main button", "Approve");
    assert_eq!(browser.count("main button"), 1);
    let records = subject.kvctl("audit report").await;
    assert!(!records.contains("denied"), "{records}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn bytes_that_are_text_are_shown_and_edited_as_text() {
    let subject = Subject::start(1).await;
    let browser = &subject.browser;
    subject
        .client
        .put("etcd/leader", Value::Bytes("node one".into()))
        .await
        .unwrap();
    browser.open("parameters-key?key=etcd/leader");
    browser.expect("#value", "node one");
    browser.follow("Edit");
    browser.fill("value", "node two");
    browser.follow("Review");
    browser.expect("ins", "node two");
    browser.follow("Save");
    let stored = subject.client.get("etcd/leader").await.unwrap().unwrap();
    assert!(*stored.value() == Value::Bytes("node two".into()));
}
