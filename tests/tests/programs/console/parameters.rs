//! Editing, history, layers and import.

use std::time::Duration;

use holdfast_client::{Key, PutOptions, Value};
use holdfast_tests::recovery;
use serde_json::json;

use super::{
    HTML, Subject,
    browser::{Browser, ENTER, TAB},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn a_leased_version_is_not_rolled_back() {
    let subject = Subject::start(1).await;
    let (browser, client) = (&subject.browser, &subject.client);
    let lease = client.grant_lease(Duration::from_secs(600)).await.unwrap();
    let options = PutOptions {
        lease: Some(lease.id()),
        ..PutOptions::default()
    };
    let written = client.put_with("shop/address", "a:1", options).await;
    let to = written.unwrap().revision;
    lease.revoke().await.unwrap();
    browser.open("parameters-key?key=shop/address");
    browser.expect("#history", "a:1");
    assert!(!browser.contains("Roll back"));
    browser.open(&format!("parameters-rollback?key=shop/address&to={to}"));
    browser.expect("main", "cannot be rolled back");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn the_user_of_a_rotated_login_is_not_rolled_back() {
    let subject = Subject::start(1).await;
    let (browser, cluster) = (&subject.browser, &subject.cluster);
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    let to = subject.client.put("db/user", "a").await.unwrap().revision;
    subject
        .kvctl(
            "secret rotate db/password --user-key db/user --users a,b --overlap 0s --yes -- true",
        )
        .await;
    browser.open(&format!("parameters-rollback?key=db/user&to={to}"));
    browser.expect("main", "belongs to a rotated login");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn edit_is_validated_reviewed_and_refused_after_a_concurrent_change() {
    let subject = Subject::start(1).await;
    let browser = &subject.browser;
    browser.open("parameters-new?prefix=shop/");
    browser.fill("key", "shop/timeout");
    browser.fill("type", "integer");
    browser.fill("value", "soon");
    browser.follow("Review");
    browser.expect("[role=alert]", "not a 64-bit integer");
    browser.check_layout("editor");
    browser.fill("value", "30");
    browser.follow("Review");
    assert!(subject.client.get("shop/timeout").await.unwrap().is_none());
    browser.follow("Save");

    // By keyboard: the cursor is before "30".
    browser.follow("Edit");
    browser.wait("document.activeElement.name == 'value'");
    browser.press(&format!("1{TAB}slow bank{ENTER}"));
    browser.expect("del", "30");
    browser.expect("ins", "130");
    subject.kvctl("put shop/timeout 45").await;
    browser.follow("Save");
    browser.expect("[role=alert]", "Nothing was saved: client/admin changed");
    browser.expect("del", "45");
    browser.check_layout("conflict");
    assert_eq!(subject.kvctl("get shop/timeout").await.trim(), "45");
    browser.follow("Replace their change");
    browser.expect("#history", "client/admin\tslow bank");

    browser.follow("Compare the selected revisions");
    browser.expect("del", "45");
    browser.expect("ins", "130");
    browser.check_layout("compare");
    browser.follow("Back to the setting");
    browser.follow("Roll back");
    subject.kvctl("put shop/timeout@role:web 60").await;
    subject.kvctl("put shop/timeout@node:db7 90").await;
    browser.follow("Save");
    browser.expect("#value", "45");

    browser.expect("#layers tr:has(.good)", "cluster");
    // No service reports that role or that node.
    for (field, value, layer) in [("roles", "web", "role web"), ("node", "db7", "node db7")] {
        browser.fill(field, value);
        browser.follow("Show what applies");
        browser.expect("#layers tr:has(.warning)", layer);
    }
    browser.check_layout("parameter");
    browser.follow("Edit");
    browser.follow("Review");
    subject.kvctl("delete shop/timeout").await;
    browser.follow("Save");
    browser.expect("[role=alert]", "the key has been deleted");
    browser.follow("Replace their change");
    browser.follow("Delete");
    assert!(subject.client.get("shop/timeout").await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn any_key_and_value_is_escaped_and_passes_the_editor_unchanged() {
    let subject = Subject::start(1).await;
    let Subject {
        browser, client, ..
    } = &subject;
    let key = Key::new([HTML.as_bytes(), b" +%\xff\n"].concat()).unwrap();
    let options = PutOptions {
        note: HTML.to_owned(),
        ..PutOptions::default()
    };
    client.put_with(&key, HTML, options).await.unwrap();
    browser.follow("Settings");
    browser.fill("search", HTML);
    browser.follow("Search");
    browser.expect("td code", HTML);
    browser.open(
        browser
            .evaluate("document.querySelector('td a').href")
            .as_str()
            .unwrap(),
    );
    browser.expect("#value", HTML);
    for value in [
        Value::from(format!("\n{HTML}\n\tü \n")),
        Value::from("one\r\ntwo"),
        Value::from(vec!["[a", "b\nc", ""]),
        Value::from(vec![0_u8, 255]),
        Value::from(0.1 + 0.2),
    ] {
        let before = client.put(&key, value.clone()).await.unwrap().revision;
        for step in ["Edit", "Review", "Save"] {
            browser.follow(step);
            browser.expect("h1", HTML);
        }
        let found = client.get(&key).await.unwrap().unwrap();
        assert!(
            found.entry.modified > before && *found.value() == value,
            "{value}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn dropped_file_is_imported_as_its_dry_run_has_shown() {
    let subject = Subject::start(1).await;
    let browser = &subject.browser;
    subject.enable_secrets().await;
    subject.kvctl("put shop/mode closed").await;
    let file =
        json!({ "mode": "open", "banner": HTML, "db": { "port": 5432 }, "password": "hunter2" })
            .to_string();
    browser.open("parameters-import?prefix=shop/");
    drop_file(browser, "{");
    browser.expect("#notice", "nothing was imported");
    drop_file(browser, &file);
    browser.expect("#dry-run", "2 to add, 1 to change");
    browser.expect("#dry-run", "These look like secrets");
    browser.check_layout("import-offer");
    subject.kvctl("put shop/mode paused").await;
    browser.click("Import");
    browser.expect("[role=alert]", "changed in the meantime");
    assert!(subject.client.get("shop/db/port").await.unwrap().is_none());

    browser.open("parameters-import?prefix=shop/");
    browser.fill("secrets", "*password");
    drop_file(browser, &file);
    browser.expect("#dry-run", "1 to encrypt");
    assert!(!browser.contains("hunter2"));
    browser.evaluate(r#"document.querySelector('[aria-label="Encrypt shop/db/port"]').click()"#);
    browser.check_layout("import");
    browser.follow("Import");
    browser.expect("[role=status]", "4 keys imported");
    browser.check_layout("parameters");
    assert_eq!(subject.kvctl("get shop/mode").await.trim(), "open");
    assert_eq!(
        subject.kvctl("secret get shop/password").await.trim(),
        "hunter2"
    );
    browser.open("parameters-key?key=shop/db/port");
    browser.follow("Destroy");
    browser.check_layout("destroy");
    browser.follow("Destroy");
    browser.expect("[role=status]", "was destroyed");
}

fn drop_file(browser: &Browser, text: &str) {
    browser.evaluate(&format!(
        "(dataTransfer => {{
            dataTransfer.items.add(new File([{}], 'shop.json'));
            document.querySelector('.drop').dispatchEvent(new DragEvent('drop', {{ dataTransfer, bubbles: true }}));
        }})(new DataTransfer())",
        json!(text)
    ));
}
