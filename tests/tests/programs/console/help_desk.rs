//! A help desk starts from what it may see, and an auditor downloads reports.

use std::fs;

use holdfast_tests::operator::Operator;

use super::{Console, HTML, Subject, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn a_key_is_found_and_revealed_with_a_narrow_role_and_appears_in_both_reports() {
    let subject = Subject::start(1).await;
    let (browser, admin) = (&subject.browser, Operator::of(&subject.cluster));
    subject.enable_secrets().await;
    let secrets = subject.client.secrets();
    for key in [
        "escrow/pc-17/disk/7F3A-11",
        "escrow/vip/disk/0B0B-22",
        "shop/password",
    ] {
        secrets.put(key, "123456-654321").await.unwrap();
    }
    let _trainee = subject.switch_to("trainee", "--allow list:escrow/").await;
    browser.open("escrow?search=pc-17");
    browser.expect(".card", "do not allow revealing");
    assert_eq!(browser.count("#reveal"), 0);

    let rules = "--allow list,reveal+reason:escrow/ --deny list:escrow/vip/";
    let _desk = subject.switch_to("desk", rules).await;
    browser.follow("Settings");
    browser.expect("td", "escrow/");
    browser.follow("Secrets");
    browser.expect("td", "escrow/pc-17/disk/7F3A-11");
    assert_eq!(browser.count("tbody tr"), 1);
    browser.follow("Escrow");
    browser.fill("search", "7f3a");
    browser.follow("Find");
    browser.check_layout("escrow");
    browser.follow("7F3A-11");
    browser.expect(".card", "unchecked");
    browser.fill("search", "PC-17");
    browser.follow("Find");
    browser.fill("reason", &format!("={HTML}"));
    browser.click("Reveal");
    browser.expect("#secret span:last-child", "654321");
    assert_eq!(browser.count("#secret span"), 2);
    browser.check_layout("escrow-key");

    // The page is still open when the key is replaced.
    browser.hold_refresh();
    let newer = secrets.put("escrow/pc-17/disk/7F3A-33", "newer");
    newer.await.unwrap();
    browser.click("Hide");
    browser.click("Reveal");
    browser.expect("#notice", "has become replaced");
    browser.open("escrow?search=pc-17");
    browser.expect(".card", "7F3A-33");
    let newest = secrets.put("escrow/pc-17/disk/7F3A-44", "newest");
    newest.await.unwrap();
    browser.expect(".card .badge", "replaced");
    browser.expect(".card", "7F3A-33");
    browser.expect("li", "7F3A-44");
    subject.kvctl("delete escrow/pc-17/disk/7F3A-44").await;
    subject
        .client
        .delete("escrow/pc-17/disk/7F3A-33")
        .await
        .unwrap();

    let auditor = Console::start(&admin.context);
    browser.open(&format!("file://{}", auditor.sign_in_file().display()));
    browser.expect(".identity", "client/admin");
    let download = |name: &str, words: &str| {
        browser.click("Download CSV");
        let file = browser.folder.join("Downloads").join(name);
        until(name, || {
            fs::read_to_string(&file)
                .ok()
                .filter(|text| text.contains(words))
        });
    };
    browser.follow("Audit");
    browser.follow("Report");
    browser.fill("action", "reveal");
    browser.follow("Show");
    browser.expect("td", HTML);
    browser.check_layout("audit-report");
    download("audit.csv", r#""allowed","'="#);
    browser.follow("Escrow");
    browser.follow("Report");
    browser.expect("tr:has(.warning)", "client/desk");
    browser.check_layout("escrow-report");
    download("escrow.csv", "7F3A-11");
}
