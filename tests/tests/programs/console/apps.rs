//! The page of an app.

use std::fs;

use holdfast_tests::operator::Operator;

use super::{HTML, Subject};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn an_app_reveals_its_files_on_request_and_its_owner_rolls_it_back() {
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
    browser.expect("#services .badge", "unknown");
    browser.follow("shop");
    browser.expect("#service", "kvctl app attach shop");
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

    let _console = subject
        .switch_to(
            "owner",
            "--allow read,write,delete,reveal:holdfast/apps/shop/",
        )
        .await;
    browser.follow("shop");
    browser.evaluate("window.confirm = () => true");
    browser.follow("Roll back");
    browser.expect("[role=status]", "published");
    browser.expect("#state", "rolled back to revision");
    let restored = subject.cluster.folder().join("restored");
    admin
        .ok(&format!("app export shop --root {}", restored.display()))
        .await;
    assert_eq!(
        fs::read(restored.join("etc/shop/shop.conf")).unwrap(),
        b"hunter2\n"
    );

    // The page refreshes itself, but neither reveals anything nor is denied anything.
    let audited = async || {
        let all = admin.ok("audit tail --last 1000 -o raw").await;
        let own = all.lines().filter(|line| line.contains("client/owner"));
        Vec::from_iter(own).join("\n")
    };
    let before = audited().await;
    admin
        .ok(&format!(
            "app push shop --force --note later --root {}",
            root.display()
        ))
        .await;
    browser.expect("#state", "later");
    assert_eq!(audited().await, before);
    assert!(!before.contains("denied"), "{before}");

    let _console = subject
        .switch_to("viewer", "--allow read:holdfast/apps/shop/")
        .await;
    browser.follow("shop");
    browser.expect("#state", "later");
    assert_eq!(browser.count("main button"), 0);
}
