//! Forms say what they will do, keep what was typed, and offer what a role allows.

use std::fs;

use holdfast_client::{DestroyOptions, Key};

use super::{Subject, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn a_secret_is_written_and_replaced_and_its_destroyed_versions_are_marked() {
    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let (browser, secrets) = (&subject.browser, subject.client.secrets());
    let stored = async || subject.kvctl("secret get shop/password -o raw").await;
    browser.open("secrets?prefix=shop/");
    browser.follow("New secret");
    browser.wait("document.activeElement.name == 'key'");
    browser.fill("secret", "hunter2\n");
    browser.click("Save");
    browser.expect("#notice", "shop/ is a folder");
    browser.fill("key", "shop/password");
    browser.check_layout("new-secret");
    browser.follow("Save");
    assert_eq!(stored().await, "hunter2");
    assert!(!browser.contains("hunter2"));

    let other = secrets
        .put("shop/password", "of another person")
        .await
        .unwrap();
    browser.fill("secret", "two\nlines\n");
    browser.click("Replace");
    browser.expect(
        "#notice [role=alert]",
        "did not have when this page was opened",
    );
    browser.wait("document.querySelector('[name=secret]').value.startsWith('two')");
    browser.open("secrets-key?key=shop/password");
    browser.fill("secret", "two\nlines\n");
    browser.follow("Replace");
    assert_eq!(stored().await, "two\nlines\n");

    let options = DestroyOptions {
        revision: Some(other.revision),
        ..DestroyOptions::default()
    };
    secrets.destroy("shop/password", options).await.unwrap();
    browser.open("secrets-key?key=shop/password");
    browser.expect("td .bad", "destroyed");
    assert_eq!(
        browser.count(&format!("option[value='{}']", other.revision)),
        0
    );
    assert!(
        subject
            .kvctl("secret history shop/password")
            .await
            .contains("destroyed")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn a_mistake_keeps_the_form_and_a_download_has_the_typed_filter() {
    let subject = Subject::start(1).await;
    let browser = &subject.browser;
    let keeps = |field: &str, text: &str| {
        browser.expect("[role=alert]:not([hidden])", "");
        browser.wait(&format!(
            "document.querySelector('[name={field}]:not(button)').value == '{text}'"
        ));
    };
    browser.follow("Access");
    browser.fill("identity", "no such name!");
    browser.fill("role", "operator");
    browser.click("Grant");
    keeps("identity", "no such name!");
    browser.fill("identity", "anne");
    browser.follow("Grant");
    browser.expect(".warning", "there is no identity client/anne");
    browser.expect("tr:has(.warning)", "client/anne");
    assert_eq!(browser.count("tr:has(.warning)"), 1);
    browser.fill("capability", "admin:audit");
    browser.fill("key", "shop/");
    browser.follow("Check");
    keeps("key", "shop/");

    browser.open("escrow-report");
    browser.fill("age", "old");
    browser.follow("Show");
    keeps("age", "old");
    browser.open("audit-report");
    for button in ["Show", "Download CSV"] {
        browser.fill("since", "last Tuesday");
        browser.follow(button);
        keeps("since", "last Tuesday");
    }
    browser.fill("since", "");
    browser.fill("action", "grant");
    browser.click("Download CSV");
    let file = browser.folder.join("Downloads/audit.csv");
    let text = until("the download", || {
        fs::read_to_string(&file)
            .ok()
            .filter(|text| text.contains("anne"))
    });
    assert!(
        text.lines().skip(1).all(|line| line.contains("Grant")),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn narrow_roles_can_do_what_kvctl_allows_them() {
    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let (browser, client) = (&subject.browser, &subject.client);
    subject.kvctl("put shop/mode closed").await;
    client
        .secrets()
        .put("shop/password", "hunter2")
        .await
        .unwrap();
    let enter = |key: &str, value: &str, button: &str| {
        browser.follow("Settings");
        browser.follow("New setting");
        browser.fill("key", key);
        browser.fill("value", value);
        browser.follow("Review");
        browser.follow(button);
    };
    for (name, rules, key, button) in [
        (
            "owner",
            "--allow read,write:shop/web/",
            "shop/web/title",
            "Save",
        ),
        ("creator", "--allow create:shop/", "shop/new", "Save"),
        ("writer", "--allow write:shop/", "shop/mode", "Save"),
        (
            "lister",
            "--allow list,write:shop/",
            "shop/mode",
            "Replace their change",
        ),
    ] {
        let _console = subject.switch_to(name, rules).await;
        enter(key, name, button);
        browser.expect(".good", "Saved");
        assert_eq!(subject.kvctl(&format!("get {key}")).await.trim(), name);
    }

    let rules = "--allow read:shop/ --allow read,write:changes/shop/";
    let _proposer = subject.switch_to("proposer", rules).await;
    enter("shop/mode", "proposed", "Propose");
    browser.expect("ins", "proposed");
    assert_eq!(subject.kvctl("get shop/mode").await.trim(), "lister");
    let deletion = vec![(Key::new("shop/new").unwrap(), None)];
    let proposal = client
        .changes()
        .propose("shop/", deletion, "")
        .await
        .unwrap();
    browser.open(&format!("changes-proposal?key={proposal}"));
    browser.expect(".warning", "deletes the key");

    let _revealer = subject.switch_to("desk", "--allow reveal:shop/").await;
    browser.follow("Secrets");
    browser.fill("key", "shop/password");
    browser.follow("Open");
    browser.fill("reason", "ticket 4711");
    browser.click("Reveal");
    browser.expect("#secret", "hunter2");
    let records = subject.kvctl("audit report").await;
    assert!(!records.contains("denied"), "{records}");
}
