//! A page is current as a whole, or says since when it is not.

use std::collections::BTreeSet;

use holdfast_client::Key;
use holdfast_tests::operator::Operator;
use serde_json::{Value as Json, json};

use super::{
    Console, Subject,
    apps::Shop,
    browser::Browser,
    evidence::{reporting_service, rollout},
};

/// Finds the pages by their links, so that a new page is tested too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn every_page_is_refreshed_as_a_whole_or_names_the_time_of_its_state() {
    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let (browser, client) = (&subject.browser, &subject.client);
    let shop = Shop::add(&subject, b"one\n").await;
    shop.push(b"two\n", "next").await;
    subject.kvctl("put shop/timeout 30").await;
    subject.kvctl("certificate issue web --dns web.test").await;
    for key in ["bank/password", "escrow/pc-17/disk/7F3A-11"] {
        client.secrets().put(key, "hunter2").await.unwrap();
    }
    let change = vec![(Key::new("shop/mode").unwrap(), Some("open".into()))];
    client.changes().propose("shop/", change, "").await.unwrap();
    let _service = reporting_service(client).await;
    let rollouts = client.rollouts();
    rollouts.start(rollout("shop/timeout", 60)).await.unwrap();
    browser.open("apps");
    browser.expect("#services", "shop");

    let starts = ["apps", "escrow?search=pc", "parameters?prefix=shop/"];
    let mut waiting = Vec::from(starts.map(str::to_owned));
    let (mut seen, mut live) = (BTreeSet::new(), BTreeSet::new());
    while let Some(link) = waiting.pop() {
        let name = link.split('?').next().unwrap().to_owned();
        if name.is_empty() || name.ends_with("-download") || !seen.insert(name.clone()) {
            continue;
        }
        browser.open(&link);
        let links = browser.evaluate(
            "[...document.querySelectorAll('a:not([href^=\"#\"])')].map(it => it.getAttribute('href'))",
        );
        waiting.splice(..0, serde_json::from_value::<Vec<String>>(links).unwrap());
        match browser.evaluate("document.body.dataset.currency").as_str() {
            Some("live") => {
                let records = async || subject.kvctl("audit report --action reveal").await;
                let before = records().await;
                assert_all_of_it_is_refreshed(browser);
                assert_eq!(records().await, before, "{name}");
                live.insert(name);
            }
            Some("snapshot") => browser.expect("#as-of:not([hidden])", "shows the state of 20"),
            _ => assert_eq!(browser.count("main :is(table, .badge)"), 0, "{name}"),
        }
    }
    let expected = "apps apps-show certificates certificates-show changes changes-proposal changes-rollout \
                    escrow-key fleet overview parameters-key secrets-key";
    assert_eq!(Vec::from_iter(live).join(" "), expected);

    // A page that stays open would repeat a denial every few seconds.
    rollouts.revert("shop/", "").await.unwrap();
    subject.kvctl("put shop/web/title old").await;
    rollouts.start(rollout("shop/web/title", 1)).await.unwrap();
    let _team = subject.switch_to("team", "--allow read:shop/web/").await;
    browser.open("parameters-key?key=shop/web/title");
    browser.expect("#layers", "rollout");
    let records = subject.kvctl("audit report").await;
    assert!(!records.contains("denied"), "{records}");
}

/// Spoils every text of the page, and waits until none is left.
fn assert_all_of_it_is_refreshed(browser: &Browser) {
    browser.evaluate(
        "[...document.querySelectorAll('nav *, main *:not(.alerts *, [data-own] *)')]\
         .flatMap(it => [...it.childNodes]).filter(it => it instanceof Text).forEach(it => it.data = 'SPOILT')",
    );
    browser.wait("!document.body.textContent.includes('SPOILT')");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn open_pages_follow_a_colleague_and_keep_what_was_typed() {
    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let (browser, client) = (&subject.browser, &subject.client);
    browser.open("certificates");
    subject.kvctl("certificate issue web --dns web.test").await;
    browser.expect("td", "web.test");

    subject.kvctl("put shop/timeout 30").await;
    subject.kvctl("put shop/timeout@role:batch 90").await;
    browser.open("parameters-key?key=shop/timeout");
    browser.fill("node", "half typed");
    let config = client.config::<Json>("shop/").node("web1").instance("web1");
    let _service = config.open().await.unwrap();
    subject.kvctl("put shop/timeout 45").await;
    browser.expect("#readers tr", "web1\t45\tcluster");
    assert_eq!(value_of(browser, "node"), "half typed");

    let shop = Shop::add(&subject, b"one\n").await;
    browser.open("apps-show?name=shop");
    browser.fill("reason", "ticket 4711");
    browser.fill("what", Shop::FILE);
    browser.click("Reveal");
    browser.expect("#secret", "one");
    shop.write("added.conf", b"new\n");
    shop.push(b"two\n", "theirs").await;
    browser.expect("#files td", "/etc/shop/added.conf");
    browser.expect("#history", "theirs");
    browser.expect("#secret", "one");
    assert_eq!(value_of(browser, "what"), Shop::FILE);
}

fn value_of(browser: &Browser, field: &str) -> Json {
    browser.evaluate(&format!("document.querySelector('[name={field}]').value"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn without_a_quorum_a_page_names_the_cause_and_loses_its_green() {
    let mut subject = Subject::start(3).await;
    subject.kvctl("put shop/mode open").await;
    let browser = &subject.browser;
    browser.open("parameters-key?key=shop/mode");
    let colour = |selector: &str| {
        let element = format!("document.querySelector({})", json!(selector));
        browser.evaluate(&format!("getComputedStyle({element}).color"))
    };
    assert_ne!(colour(".badge.good"), colour(".badge.neutral"));

    subject.cluster.kill(0);
    subject.cluster.kill(1);
    browser.expect("#failure", "has not been current since 20");
    assert!(!browser.contains("The console does not respond"));
    assert_eq!(colour(".badge.good"), colour(".badge.neutral"));
    browser.expect("#failure", "a majority of the nodes");

    subject.cluster.repair().unwrap();
    browser.wait("document.getElementById('failure').hidden");
    assert_ne!(colour(".badge.good"), colour(".badge.neutral"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn an_identity_without_roles_is_told_so_on_every_page() {
    let subject = Subject::start(1).await;
    let (browser, admin) = (&subject.browser, Operator::of(&subject.cluster));
    let person = admin.create("identity issue ann").await;
    let console = Console::start(&person.context);
    browser.open(&format!("file://{}", console.sign_in_file().display()));
    browser.expect("h1", "You have no role");
    for page in ["apps", "parameters", "access", "overview"] {
        browser.open(page);
        browser.expect("[role=alert]", "Ask an administrator");
        assert_eq!(browser.count(".good, .figures"), 0, "{page}");
    }
    admin.ok("grant add ann operator").await;
    browser.expect("#summary", "1 of 1");
    admin.ok("grant remove ann operator").await;
    browser.expect("#failure", "You have no role");
}
