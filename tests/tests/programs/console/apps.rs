//! The page of an app.

use std::{fs, path::PathBuf};

use holdfast_model::app::AppName;
use holdfast_tests::operator::Operator;

use super::{HTML, Subject};

/// An app without a service, and the machine from which its files are pushed.
pub(super) struct Shop {
    admin: Operator,
    root: PathBuf,
}

impl Shop {
    pub(super) const FILE: &str = "/etc/shop/shop.conf";

    pub(super) async fn add(subject: &Subject, content: &[u8]) -> Self {
        let shop = Self {
            admin: Operator::of(&subject.cluster),
            root: subject.cluster.folder().join("machine"),
        };
        fs::create_dir_all(shop.root.join("etc/shop")).unwrap();
        shop.write("shop.conf", content);
        shop.run("app add shop /etc/shop").await;
        shop
    }

    pub(super) fn write(&self, name: &str, content: &[u8]) {
        fs::write(self.root.join("etc/shop").join(name), content).unwrap();
    }

    pub(super) async fn push(&self, content: &[u8], note: &str) {
        self.write("shop.conf", content);
        self.run(&format!("app push shop --force --note {note}"))
            .await;
    }

    pub(super) async fn remove_file(&self) {
        fs::remove_file(self.root.join("etc/shop/shop.conf")).unwrap();
        self.run("app push shop --force").await;
    }

    pub(super) async fn stored(&self) -> Vec<u8> {
        let root = self.root.with_file_name("exported");
        let export = format!("app export shop --root {}", root.display());
        self.admin.ok(&export).await;
        let content = fs::read(root.join("etc/shop/shop.conf")).unwrap();
        fs::remove_dir_all(root).unwrap();
        content
    }

    async fn run(&self, line: &str) {
        let line = format!("{line} --root {}", self.root.display());
        self.admin.ok(&line).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn an_app_reveals_its_files_on_request_and_its_owner_rolls_it_back() {
    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let browser = &subject.browser;
    let shop = Shop::add(&subject, b"hunter2\n").await;
    shop.push(HTML.as_bytes(), "next").await;

    browser.open("apps");
    browser.expect("#services .badge", "unknown");
    browser.follow("shop");
    browser.expect("#service", "kvctl app attach shop");
    assert!(browser.contains(Shop::FILE) && !browser.contains("hunter2"));
    browser.check_layout("app");
    browser.fill("reason", "ticket 4711");
    browser.click("Reveal");
    browser.expect("#secret", "-hunter2");
    browser.fill("what", Shop::FILE);
    browser.click("Reveal");
    browser.expect("#secret", HTML);

    let manifest = "shop"
        .parse::<AppName>()
        .unwrap()
        .manifest_key()
        .to_string();
    let rules = "--allow read,write,delete,reveal+reason:holdfast/apps/shop/";
    let _console = subject.switch_to("owner", rules).await;
    browser.follow("shop");
    browser.expect("option", Shop::FILE);
    browser.follow("Roll back");
    let reveals = "audit report --identity owner --action reveal";
    let reveals = shop.admin.ok(reveals).await;
    assert!(
        reveals.lines().skip(1).all(|it| it.contains(&manifest)),
        "{reveals}"
    );
    browser.fill("reason", "ticket 4712");
    browser.click("Reveal");
    browser.expect("#secret", "+hunter2");
    browser.check_layout("rollback");
    browser.follow("Roll back");
    browser.expect("#running .good", "published");
    browser.wait("!document.getElementById('running').innerText.includes(' --')");
    browser.expect("#state", "rolled back to revision");
    assert_eq!(shop.stored().await, b"hunter2\n");

    // The page lists the files once for each revision, and is denied nothing.
    let audited = async || {
        let all = shop.admin.ok("audit tail --last 1000 -o raw").await;
        let own = all.lines().filter(|line| line.contains("client/owner"));
        Vec::from_iter(own.map(str::to_owned))
    };
    browser.await_refresh();
    let before = audited().await;
    shop.push(b"later\n", "later").await;
    browser.expect("#state", "later");
    browser.await_refresh();
    assert_eq!(audited().await.len(), before.len() + 1);
    assert!(!before.concat().contains("denied"), "{before:?}");

    let _console = subject
        .switch_to("viewer", "--allow read:holdfast/apps/shop/")
        .await;
    browser.follow("shop");
    browser.expect("#state", "later");
    assert_eq!(browser.count("main :is(button, .button)"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn every_text_file_has_a_readable_difference_and_the_history_has_all_revisions() {
    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let browser = &subject.browser;
    let shop = Shop::add(&subject, b"name = Andr\xe9\n").await;
    shop.write("motd", "\x1b[31mGrüße\n".as_bytes());
    shop.push(b"name = Andr\xe8\n", "second").await;
    for number in 0..21 {
        shop.push(format!("{number}\n").as_bytes(), "next").await;
    }
    browser.open("apps-show?name=shop");
    assert_eq!(browser.count("#history tbody tr"), 20);
    browser.follow("Older revisions");
    assert_eq!(browser.count("#history tbody tr"), 3);
    assert_eq!(browser.count("#history .badge"), 0);
    browser.evaluate("document.querySelector('[name=what]').selectedIndex = 1");
    browser.fill("reason", "ticket 4711");
    browser.click("Reveal");
    for line in [
        r"+\u{1b}[31mGrüße",
        r"-name = Andr\xe9",
        r"+name = Andr\xe8",
    ] {
        browser.expect("#secret", line);
    }
}
