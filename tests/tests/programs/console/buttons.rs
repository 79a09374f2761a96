//! A button acts on the state that its page has shown, once.

use holdfast_client::Key;
use holdfast_tests::{
    harness::{Cluster, ClusterOptions},
    operator::Operator,
    releases::Release,
};

use super::{
    Subject, TIMEOUT,
    apps::Shop,
    browser::ENTER,
    evidence::{reporting_service, rollout},
    wait,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs Chromium"]
async fn a_rollback_or_a_revert_never_undoes_what_its_page_has_not_shown() {
    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let (browser, client) = (&subject.browser, &subject.client);
    let shop = Shop::add(&subject, b"one\n").await;
    shop.push(b"two\n", "mine").await;
    browser.open("apps-show?name=shop");
    browser.follow("Roll back");
    browser.expect("td", "changed /etc/shop/shop.conf");
    browser.expect("#undone", "mine");
    shop.push(b"three\n", "theirs").await;
    browser.click("Roll back");
    browser.expect("#notice", "someone has changed the files of shop");
    assert_eq!(shop.stored().await, b"three\n");

    subject.kvctl("put shop/timeout 30").await;
    let _service = reporting_service(client).await;
    let rollouts = client.rollouts();
    rollouts.start(rollout("shop/timeout", 60)).await.unwrap();
    browser.open("changes-rollout?prefix=shop/");
    browser.follow("Revert");
    browser.expect("del", "60");
    browser.expect("ins", "30");
    // Its record differs from the first one's in nothing.
    rollouts.revert("shop/", "").await.unwrap();
    rollouts.start(rollout("shop/timeout", 70)).await.unwrap();
    browser.click("Revert");
    browser.expect("#notice", "another rollout has begun");
    assert!(rollouts.list("shop/").await.unwrap()[0].state.is_active());

    // The same rollout is reverted although its record has been written meanwhile.
    browser.open("changes-rollout?prefix=shop/");
    browser.follow("Revert");
    rollouts.pause("shop/").await.unwrap();
    browser.follow("Revert");
    browser.expect("#progress .badge", "reverted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn a_double_click_acts_once_and_an_error_stays_in_sight() {
    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let (browser, client) = (&subject.browser, &subject.client);
    let shop = Shop::add(&subject, b"hunter2").await;
    for key in ["shop/password", "escrow/pc-17/disk/7F3A-11"] {
        client.secrets().put(key, "hunter2").await.unwrap();
    }
    let pages = [
        "secrets-key?key=shop/password",
        "escrow?search=pc-17",
        "apps-show?name=shop",
    ];
    for (number, page) in pages.into_iter().enumerate() {
        browser.open(page);
        let reason = format!("ticket {number}");
        browser.fill("reason", &reason);
        browser.double_click("Reveal");
        browser.expect("#revealed", "2");
        browser.evaluate("document.querySelector('[name=reason]').focus()");
        browser.press(&ENTER.to_string());
        browser.await_refresh();
        let records = subject.kvctl("audit report --action reveal").await;
        // The file of an app is found through its list.
        let expected = if page.starts_with("apps") { 2 } else { 1 };
        assert_eq!(records.matches(&reason).count(), expected, "{records}");
    }

    browser.hold_refresh();
    shop.write("other.conf", b"");
    shop.remove_file().await;
    browser.fill("reason", "too late");
    browser.click("Reveal");
    browser.expect("#notice", "no such file");
    browser.open("secrets-key?key=shop/password");
    browser.fill("reason", "before the change");
    browser.click("Reveal");
    browser.expect("#secret", "hunter2");
    browser.fill("secret", "new");
    client.secrets().put("shop/password", "x").await.unwrap();
    browser.await_refresh();
    assert!(!browser.contains("hunter2"));
    browser.click("Replace");
    browser.expect("#notice", "did not have when this page was opened");
    browser.await_refresh();
    browser.evaluate("scrollTo(0, 10000)");
    browser.wait(
        "(box => box.height > 0 && box.top >= 0 && box.bottom <= innerHeight)\
         (document.querySelector('#notice [role=alert]').getBoundingClientRect())",
    );

    browser.open("backups");
    browser.double_click("Create a backup");
    browser.expect(".good", "Created");
    let backups = client.backups().list().await.unwrap().backups;
    assert_eq!(backups.iter().filter(|it| !it.scheduled).count(), 1);

    // The second click would hit Resume on the next page.
    subject.kvctl("delete shop/password").await;
    subject.kvctl("put shop/timeout 30").await;
    let _service = reporting_service(client).await;
    let rollouts = client.rollouts();
    rollouts.start(rollout("shop/timeout", 60)).await.unwrap();
    browser.open("changes-rollout?prefix=shop/");
    browser.double_click("Pause");
    browser.expect("#progress button", "Resume");
    browser.await_refresh();
    browser.expect("#progress .badge", "paused");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn approve_is_offered_only_while_it_can_succeed() {
    #[derive(serde::Deserialize, schemars::JsonSchema)]
    struct Settings {
        #[expect(dead_code, reason = "only its schema is used")]
        timeout: u32,
    }

    let subject = Subject::start(1).await;
    subject.enable_secrets().await;
    let (browser, client) = (&subject.browser, &subject.client);
    subject.kvctl("put shop/timeout 30").await;
    let admin = Operator::of(&subject.cluster);
    let ann = admin.create("identity issue ann --role operator").await;
    let ann = holdfast_client::Context::load(&ann.context).unwrap();
    let ann = holdfast_client::Client::connect(&ann).await.unwrap();
    let rules = "--allow read,write:shop/ --allow read:changes/shop/";
    let _approver = subject.switch_to("approver", rules).await;
    let open = |proposal: &Key| {
        browser.open(&format!("changes-proposal?key={proposal}"));
        browser.expect("main button", "Approve");
    };
    let is_withdrawn = |why: &str| {
        browser.expect(".warning", why);
        assert_eq!(browser.count("[action^=changes-approve]"), 0, "{why}");
    };
    let propose = async |value: &str| {
        let change = vec![(Key::new("shop/timeout").unwrap(), Some(value.into()))];
        ann.changes().propose("shop/", change, "").await.unwrap()
    };

    open(&propose("45").await);
    subject.kvctl("put shop/timeout 31").await;
    is_withdrawn("has changed since it was proposed");

    open(&propose("50").await);
    subject.kvctl("grant remove ann operator").await;
    is_withdrawn("client/ann may not propose");
    subject.kvctl("grant add ann operator").await;

    open(&propose("soon").await);
    let config = client.config::<Settings>("shop/");
    let _service = config.schema("shop", "1").open().await.unwrap();
    is_withdrawn("this would be refused");
    assert!(!browser.contains("--force"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn approve_is_not_offered_until_a_node_says_that_it_would_succeed() {
    let options = ClusterOptions {
        program: Some(Release::previous().program("kvd")),
        ..ClusterOptions::default()
    };
    let mut subject = Subject::of(Cluster::start_with(options).await.unwrap()).await;
    let admin = Operator::of(&subject.cluster);
    let ann = admin.create("identity issue ann --role operator").await;
    let first = ann.ok("change propose shop/limit 5").await;
    let second = ann.ok("change propose shop/timeout 45").await;
    let (browser, cluster) = (&subject.browser, &mut subject.cluster);
    let is_withheld = |why: &str| {
        browser.expect(".warning", why);
        assert_eq!(browser.count("[action^=changes-approve]"), 0, "{why}");
        assert_eq!(browser.count("[action^=changes-reject]"), 1, "{why}");
    };
    browser.open(&format!("changes-proposal?key=changes/{}", second.trim()));
    is_withheld("update every node first");

    // The last node can return with its old rules.
    cluster.stop(2).unwrap();
    cluster.upgrade();
    for node in [0, 1] {
        cluster.stop(node).unwrap();
        cluster.run(node).unwrap();
    }
    is_withheld("upgrade all nodes");
    admin.ok(&format!("change approve {}", first.trim())).await;

    cluster.run(2).unwrap();
    browser.expect("main button", "Approve");
    browser.follow("Approve");
    browser.expect("main", "Applied at");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn an_action_that_waits_says_so() {
    let mut subject = Subject::start(1).await;
    let (browser, client) = (&subject.browser, &subject.client);
    subject.kvctl("put shop/timeout 30").await;
    let _service = reporting_service(client).await;
    let rollouts = client.rollouts();
    rollouts.start(rollout("shop/timeout", 60)).await.unwrap();
    browser.open("changes-rollout?prefix=shop/");
    subject.cluster.kill_all();
    browser.click("Pause");
    browser.expect("#notice", "Waiting for the answer");
    browser.expect("#notice [role=alert]", "no server responded");
    subject.cluster.repair().unwrap();
    let is_running = || async { rollouts.list("shop/").await.ok() };
    let rollouts = wait::until("the node", TIMEOUT, is_running).await.unwrap();
    assert_eq!(rollouts[0].state.as_str(), "running");
}
