//! Secrets, the audit log, certificates, the fleet, backups and access.

use std::fs;

use futures::future::try_join_all;
use holdfast_tests::{
    harness::{Agent, ports},
    operator::Operator,
};
use serde_json::json;

use super::{Console, HTML, Subject, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs Chromium"]
async fn secret_is_revealed_on_record_and_is_in_no_page() {
    let subject = Subject::start(1).await;
    let browser = &subject.browser;
    subject.enable_secrets().await;
    let secrets = subject.client.secrets();
    let old = secrets
        .put("shop/password", HTML.as_bytes().to_vec())
        .await
        .unwrap();
    secrets
        .put("shop/password", b"hunter2".to_vec())
        .await
        .unwrap();
    subject.kvctl("put shop/plain 1").await;
    browser.follow("Secrets");
    assert_eq!(browser.count("tbody tr"), 1);
    browser.check_layout("secrets");
    browser.open("parameters-edit?key=shop/password");
    browser.expect("[role=alert] code", "kvctl secret put");
    browser.follow("Secrets");
    browser.follow("shop/password");
    for fields in ["script=yes&reason=+", "reason=as+a+page"] {
        assert_eq!(
            post(&subject, "secrets-reveal?key=shop/password", fields),
            400
        );
    }
    browser.fill("reason", HTML);
    browser.fill("revision", &old.revision.to_string());
    browser.click("Reveal");
    browser.expect("#secret", HTML);
    browser.evaluate("document.dispatchEvent(new Event('visibilitychange'))");
    assert_eq!(browser.count("#secret:empty"), 1);
    browser.fill("reason", "ticket 4711");
    browser.fill("revision", "");
    browser.click("Reveal");
    browser.expect("#secret", "hunter2");
    browser.check_layout("secret");
    let source = browser.evaluate("fetch(location).then(response => response.text())");
    assert!(!source.as_str().unwrap().contains("hunter2"));
    browser.follow("Audit");
    browser.expect("td", HTML);
    browser.post("/back", json!({}));
    browser.expect("h1", "shop/password");
    assert!(!browser.contains("hunter2"));

    browser.follow("Audit");
    browser.follow("Verify the logs");
    browser.expect("[role=status]", "intact");
    browser.check_layout("audit");
    // The page has read the log several times by now.
    assert!(!browser.contains("Audit/Tail") && browser.contains("Audit/Verify"));
    let admin = Operator::of(&subject.cluster);
    admin.ok("role set auditor --allow admin:audit").await;
    let auditor = admin.create("identity issue auditor --role auditor").await;
    auditor.ok("audit tail").await;
    auditor.run("secret get shop/password").await;
    until("the read and the denial of another person", || {
        browser.open("audit");
        let records = ["Audit/Tail", "Secrets/Reveal"];
        let shows = |action| browser.contains(&format!("client/auditor</td><td>{action}"));
        records.into_iter().all(shows).then_some(())
    });
    browser.expect("tr:has(.bad) code", "kvctl");
    browser.open("audit?search=Audit/Tail");
    browser.expect("tr", "client/admin\tAudit/Tail");
    for _ in 0..100 {
        secrets.reveal("shop/password").await.unwrap();
    }
    browser.fill("search", "reveal");
    browser.fill("identity", "admin");
    browser.follow("Filter");
    assert!(browser.count("tbody tr") == 100 && !browser.contains("ticket 4711"));
    browser.follow("Older records");
    browser.expect("tr:first-child", "ticket 4711");
    // More records than one request reads.
    for _ in 0..40 {
        try_join_all((0..50).map(|_| secrets.reveal("shop/password")))
            .await
            .unwrap();
    }
    browser.fill("search", "TICKET");
    browser.follow("Filter");
    browser.expect("td", "ticket 4711");
    assert_eq!(browser.count("tbody tr"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn installed_certificate_is_shown_and_backup_is_tested_and_downloaded() {
    let subject = Subject::start(1).await;
    let browser = &subject.browser;
    subject.enable_secrets().await;
    subject
        .kvctl("certificate issue web --dns shop.example --valid 20d")
        .await;
    browser.follow("Fleet");
    let settings = "[[certificate]]\nname = \"web\"\nfolder = \"@DIR@/web\"\n";
    let mut agent = Agent::new(&subject.cluster, "agent", settings).unwrap();
    agent.start().unwrap();
    browser.expect("tr:has(.good)", "certificates/web");
    browser.check_layout("fleet");
    browser.follow("Certificates");
    browser.expect("tr:has(.warning)", "newest on 1 of 1");
    browser.check_layout("certificates");
    browser.follow("web");
    browser.expect("dd", "shop.example");
    browser.expect("#installations tr:has(.good)", "n1");
    let [closed] = ports::free();
    let probed = format!(
        "{settings}[certificate.hook]\nexec = [\"true\"]\n\
         [certificate.probe]\naddress = \"127.0.0.1:{closed}\"\ntimeout = \"1s\"\n"
    );
    agent.kill();
    let mut agent = Agent::new(&subject.cluster, "probed", &probed).unwrap();
    agent.start().unwrap();
    browser.expect("#installations", "no TLS handshake");
    browser.check_layout("certificate");
    browser.follow("Overview");
    browser.expect(
        "[href='certificates-show?name=web']",
        "certificate-not-served",
    );

    // The keys of the certificate are records, and the keys beside them are not.
    subject.kvctl("secret generate certificates/web/pin").await;
    subject.kvctl("put certificates/web/notes mine").await;
    for (page, rows) in [
        ("secrets", 1),
        ("secrets?prefix=certificates/", 1),
        ("parameters?prefix=certificates/", 2),
        ("parameters?prefix=certificates/&search=web", 2),
    ] {
        browser.open(page);
        browser.expect("td", "web/pin");
        assert_eq!(browser.count("tbody tr"), rows, "{page}");
    }

    browser.follow("Backups");
    browser.follow("Create a backup");
    browser.follow("Test restore");
    browser.expect("[role=status]", "can be restored");
    browser.check_layout("backups");
    browser.click("Download");
    let name = browser.evaluate("document.querySelector('td[title]').title");
    let (name, copy) = (
        name.as_str().unwrap(),
        subject.cluster.folder().join("copy"),
    );
    subject
        .kvctl(&format!("backup fetch {name} --out {}", copy.display()))
        .await;
    let expected = fs::read(copy).unwrap();
    until("the download", || {
        fs::read(browser.folder.join("Downloads").join(name))
            .ok()
            .filter(|file| *file == expected)
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn forbidden_actions_are_neither_offered_nor_possible() {
    let subject = Subject::start(1).await;
    let browser = &subject.browser;
    subject.enable_secrets().await;
    let folder = subject.cluster.folder().join("clerk");
    for line in [
        "put shop/mode closed",
        "put shop/mode open",
        "put bank/limit confidential",
        "secret generate shop/password",
        "role set shop --allow read:shop/ --allow list:bank/",
        &format!(
            "identity issue clerk --role operator --out {}",
            folder.display()
        ),
    ] {
        subject.kvctl(line).await;
    }
    browser.follow("Access");
    browser.fill("identity", "clerk");
    browser.fill("role", "shop");
    browser.follow("Grant");
    browser.follow("Remove the role operator from client/clerk");
    browser.expect("code", "list:bank/");
    browser.check_layout("access");
    for (key, answer) in [
        ("shop/", "tr:has(.good)"),
        ("bank/limit", "tr:has(.neutral)"),
    ] {
        browser.fill("capability", "read");
        browser.fill("key", key);
        browser.follow("Check");
        browser.expect(answer, "client/clerk");
    }
    browser.check_layout("who");

    let console = Console::start(&folder.join("clerk.toml"));
    browser.open(&format!("http://{}", console.address));
    browser.check_layout("sign-in");
    browser.fill("token", &console.token);
    browser.click("Sign in");
    browser.expect("header", "client/clerk");
    for (page, shown) in [
        ("parameters", "shop/"),
        ("parameters?prefix=shop/", "open"),
        ("parameters?prefix=bank/", "limit"),
        ("parameters-key?key=shop/mode", "closed"),
        ("parameters-key?key=bank/limit", "do not allow reading"),
        ("secrets-key?key=shop/password", "do not allow revealing"),
        ("access", "May I do this?"),
    ] {
        browser.open(page);
        browser.expect("main", shown);
        for text in [
            "Audit",
            "Backups",
            "New",
            "Import",
            "Edit",
            "Delete",
            "Destroy",
            "Encrypt",
            "Roll back",
            "Reveal",
            "Grant",
            "confidential",
        ] {
            assert!(!browser.contains(text), "{page} has {text}");
        }
    }
    for (action, fields) in [
        (
            "parameters-save",
            "key=shop/new&type=text&value=1&revision=0",
        ),
        (
            "secrets-reveal",
            "key=shop/password&reason=curious&script=yes",
        ),
        ("access-grant", "identity=clerk&role=admin"),
        ("backups-create", ""),
    ] {
        assert_eq!(post(&subject, action, fields), 422, "{action}");
    }
    assert_eq!(
        navigation(&subject),
        "Overview Settings Secrets Fleet Access"
    );
    owner_of_one_app_gets_only_pages_that_work(&subject).await;
    finding_of_a_service_links_to_apps(&subject).await;
}

async fn owner_of_one_app_gets_only_pages_that_work(subject: &Subject) {
    let browser = &subject.browser;
    let reporter = subject
        .client
        .config::<serde_json::Value>("holdfast/apps/shop/");
    let reporter = reporter.allow_empty_start().open().await.unwrap();
    reporter.report_health(Err("it lacks `port`"));
    let root = subject.cluster.folder().join("machine");
    fs::create_dir_all(root.join("etc/shop")).unwrap();
    fs::write(root.join("etc/shop/shop.conf"), "one").unwrap();
    subject
        .kvctl(&format!("app add shop /etc/shop --root {}", root.display()))
        .await;

    let rules = "--allow read,write,delete,reveal:holdfast/apps/shop/";
    let _owner = subject.switch_to("owner", rules).await;
    browser.expect("main a", "shop");
    assert_eq!(navigation(subject), "Apps Overview Access");
    for page in ["Access", "Apps", "Overview"] {
        browser.follow(page);
        browser.expect("h1", page);
    }
    browser.expect("#findings code", "port");
    browser.check_layout("findings");
    browser.follow("client-unhealthy shop");
    browser.wait("location.href.endsWith('apps-show?name=shop')");
    assert_eq!(browser.count("[role=alert]:not([hidden])"), 0);
    browser.open("services");
    browser.expect("[aria-current]", "Apps");
    for page in ["parameters", "secrets"] {
        browser.open(page);
        browser.expect(".empty", "Nothing found");
    }

    // A finding is visible with the right to list, and its page needs the right to read.
    let _guest = subject
        .switch_to("guest", "--allow list:holdfast/apps/")
        .await;
    browser.expect("#findings", "client-unhealthy shop");
    assert_eq!(browser.count("#findings a"), 0);
}

async fn finding_of_a_service_links_to_apps(subject: &Subject) {
    let browser = &subject.browser;
    let settings = "[[service]]\nname = 'web'\nexec = ['sleep', '1000']";
    let mut agent = Agent::on_node(&subject.cluster, "agent", "n1", settings).unwrap();
    agent.start().unwrap();
    let _watcher = subject
        .switch_to("watcher", "--allow read:holdfast/services/web/")
        .await;
    assert_eq!(navigation(subject), "Apps Overview Access");
    browser.follow("Overview");
    browser.expect("[href='apps-show?name=web']", "service-");
    agent.kill();
    until("the end of the guard", || {
        (!agent.has_programs()).then_some(())
    });
}

fn navigation(subject: &Subject) -> serde_json::Value {
    let links = "[...document.querySelectorAll('header nav a')]";
    subject
        .browser
        .evaluate(&format!("{links}.map(one => one.innerText).join(' ')"))
}

/// Posts a form that the page does not offer, and returns the status.
fn post(subject: &Subject, action: &str, fields: &str) -> serde_json::Value {
    subject.browser.evaluate(&format!("fetch('{action}', {{ method: 'POST', body: '{fields}' }}).then(response => response.status)"))
}
