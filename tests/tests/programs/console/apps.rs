//! The page of an app.

use std::fs;

use holdfast_tests::operator::Operator;

use super::{HTML, Subject};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs Chromium"]
async fn an_app_shows_its_files_and_reveals_contents_and_changes_on_request() {
    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let (browser, root) = (&subject.browser, subject.cluster.folder().join("machine"));
    let (admin, file) = (
        Operator::of(&subject.cluster),
        root.join("etc/shop/shop.conf"),
    );
    fs::create_dir_all(root.join("etc/shop")).unwrap();
    fs::write(&file, "hunter2\n").unwrap();
    admin
        .ok(&format!("app add shop /etc/shop --root {}", root.display()))
        .await;
    fs::write(&file, HTML).unwrap();
    admin
        .ok(&format!("app push shop --force --root {}", root.display()))
        .await;

    browser.open("apps");
    browser.follow("shop");
    assert!(browser.contains("/etc/shop/shop.conf") && !browser.contains("hunter2"));
    browser.check_layout("app");
    browser.fill("reason", "ticket 4711");
    browser.click("Reveal");
    browser.expect("#secret", "-hunter2");
    browser.fill("reason", "ticket 4711");
    browser.fill("what", "/etc/shop/shop.conf");
    browser.click("Reveal");
    browser.expect("#secret", HTML);
    assert_eq!(browser.count("#injected"), 0);
}
