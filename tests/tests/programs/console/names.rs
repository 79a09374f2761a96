//! A page takes names as people type them, and as the store matches them.

use std::fs;

use holdfast_client::{NewRollout, RolloutStep};
use holdfast_tests::operator::Operator;
use serde_json::Value as Json;

use super::{Subject, evidence::rollout, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn a_node_is_found_by_each_name_that_an_override_can_give_it() {
    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let (browser, client) = (&subject.browser, &subject.client);
    for line in [
        "put shop/timeout 30",
        "put shop/timeout@role:batch 90",
        "put shop/timeout@node:db7.example.com 70",
    ] {
        subject.kvctl(line).await;
    }
    let config = |node: &str| client.config::<Json>("shop/").node(node).instance(node);
    let mut services = vec![config("web2").role("batch").open().await.unwrap()];
    for node in ["db7.example.com", "web1", "app.east.test", "app.west.test"] {
        services.push(config(node).open().await.unwrap());
    }
    browser.open("parameters-key?key=shop/timeout");
    browser.wait("document.querySelectorAll('#readers tbody tr').length == 5");
    let ask = |node: &str, roles: &str| {
        browser.fill("node", node);
        browser.fill("roles", roles);
        browser.follow("Show what applies");
    };
    for (node, roles, layer) in [
        ("db7", "", "node db7.example.com"),
        (" WEB2 ", "", "role batch"),
        ("web1", "Batch", "role batch"),
        ("Web1", "", "cluster"),
    ] {
        ask(node, roles);
        browser.expect("#layers tr:has(.good)", layer);
    }
    let explained = subject
        .kvctl("explain shop/timeout --node DB7 -o raw")
        .await;
    assert!(explained.contains("yes\tnode db7.example"), "{explained}");
    for (node, roles, doubt) in [
        ("web3", "", "reports from the node web3"),
        ("app", "", "app.east.test and app.west"),
        ("web2.other.test", "", "this is the answer for web2,"),
        ("", "nosuch", "reports the role nosuch"),
    ] {
        ask(node, roles);
        browser.expect("#layers .warning", doubt);
        assert_eq!(browser.count("#layers .good"), 0, "{node}");
    }

    let review = |key: &str| {
        browser.open("parameters-new");
        browser.fill("key", key);
        browser.fill("value", "45");
        browser.follow("Review");
    };
    review("shop/timeout@node:wbe1");
    browser.expect(".warning", "reports the node \"wbe1\"");
    review("shop/timeout@role:Batch");
    browser.expect(".warning", "They report batch");
    review("shop/timeout@node:web1 ");
    assert_eq!(browser.count(".warning"), 0);
    browser.follow("Save");
    browser.expect("#readers tr", "web1\t45\tnode web1");
    browser.open("secrets-new");
    browser.fill("key", " shop/password@node:wbe1 ");
    browser.fill("secret", "hunter2");
    browser.follow("Save");
    browser.expect(".warning", "reports the node \"wbe1\" for shop/password,");

    let everywhere = NewRollout {
        steps: vec![RolloutStep::Instances(5)],
        ..rollout("shop/timeout", 60)
    };
    client.rollouts().start(everywhere).await.unwrap();
    browser.open("changes-rollout?prefix=shop/");
    for row in [
        "new\tapp.east.test",
        "overridden\tweb1",
        "overridden\tweb2",
        "overridden\tdb7.example.com",
    ] {
        browser.expect("#progress tr", row);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn the_audit_pages_find_a_person_by_the_name_that_colleagues_know() {
    let subject = Subject::start(1).await;
    let (browser, admin) = (&subject.browser, Operator::of(&subject.cluster));
    for name in ["alice", "malice"] {
        let person = admin.create(&format!("identity issue {name}")).await;
        assert_eq!(person.run("get shop/mode").await.code, Some(1));
    }
    for page in ["audit", "audit-report"] {
        until("the denial", || {
            browser.open(&format!("{page}?identity=+Alice+"));
            browser.contains("<td>client/alice</td>").then_some(())
        });
    }
    assert!(!browser.contains("<td>client/malice</td>"));
    browser.click("Download CSV");
    let file = browser.folder.join("Downloads/audit.csv");
    let text = until("the download", || {
        let text = fs::read_to_string(&file).ok();
        text.filter(|text| text.contains("client/alice"))
    });
    assert!(!text.contains("malice"), "{text}");
}
