//! `kvctl fleet` says that a value has arrived only when every reader has loaded it.

use std::{collections::BTreeMap, fs};

use holdfast_client::{Client, Config, Context, Report, ReportItem, Subject};
use holdfast_tests::{
    harness::{Agent, Cluster, wait},
    operator::Operator,
};
use serde_json::json;

use crate::{TIMEOUT, certificates::cluster, until};

/// The hook waits for the file `go`.
const SETTINGS: &str = r#"
[[set]]
name = "web"
folder = "web"
prefixes = ["web/", "shared/"]
secrets = true
settle = "10ms"
file = [{ path = "password", format = "raw", key = "shared/password" }, { path = "host", format = "raw", key = "shared/host" }]
[set.hook]
exec = ["sh", "-c", "cd @DIR@; until [ -e go ]; do sleep 0.05; done; cp web/current/password loaded"]
"#;

async fn store(client: &Client, password: &str) {
    let secrets = client.secrets();
    secrets
        .put("shared/password", password.to_owned())
        .await
        .unwrap();
}

/// An agent that has loaded the password `old` with an identity of its own.
async fn start() -> (Cluster, Client, Operator, Agent) {
    let (cluster, client) = cluster().await;
    crate::put(&client, &[("web/title", "shop"), ("shared/host", "db1")]).await;
    store(&client, "old").await;
    let admin = Operator::of(&cluster);
    admin
        .ok("role set web --allow read:web/ --allow read,reveal:shared/")
        .await;
    let web = admin.create("identity issue web --role web").await;
    let mut agent = Agent::new(&cluster, "agent", "").unwrap();
    agent.set(&web.context, SETTINGS).unwrap();
    agent.write("go", "").unwrap();
    agent.start().unwrap();
    admin.ok("fleet shared/password --wait 30s").await;
    assert_eq!(agent.read("loaded"), "old");
    (cluster, client, admin, agent)
}

async fn until_listed(operator: &Operator, line: &str, text: &str) {
    let listed = wait::until(text, TIMEOUT, || async {
        operator.ok(line).await.contains(text).then_some(())
    });
    assert!(listed.await.is_ok(), "{text}: {}", operator.ok(line).await);
}

async fn assert_not_current(operator: &Operator, state: &str) {
    for selection in ["web/", "shared/", "shared/password"] {
        let checked = operator.run(&format!("fleet {selection} --check")).await;
        assert_eq!(checked.code, Some(1), "{checked:?}");
        let rows = Vec::from_iter(checked.stdout.lines().filter(|it| it.contains("set web")));
        assert!(
            matches!(rows[..], [row] if row.contains("web/, shared/")),
            "{checked:?}"
        );
        // For a key, nobody needs to give a reason.
        let state = if selection.ends_with('/') {
            state
        } else {
            "pending"
        };
        assert!(rows[0].starts_with(state), "{checked:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_check_waits_for_the_hook_and_for_a_stopped_agent_on_every_prefix() {
    let (_cluster, client, admin, mut agent) = start().await;
    fs::remove_file(agent.join("go")).unwrap();
    store(&client, "new").await;
    until_listed(&admin, "fleet", "hook or probe has not ended").await;
    assert_not_current(&admin, "pending").await;
    assert_eq!(admin.run("fleet --wait 100ms").await.code, Some(1));
    agent.write("go", "").unwrap();
    admin.ok("fleet --wait 30s").await;
    assert_eq!(agent.read("loaded"), "new");

    agent.kill();
    store(&client, "newer").await;
    assert_not_current(&admin, "behind").await;
    admin.ok("fleet shared/host --check").await;
    admin.ok("fleet forget shared/").await;
    assert_eq!(
        admin.json("fleet shared/password").await["readers"],
        json!([])
    );
    assert_eq!(
        admin.run("fleet shared/password --check").await.code,
        Some(1)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_set_that_may_no_longer_read_a_secret_has_not_loaded_it() {
    let (_cluster, client, admin, agent) = start().await;
    for rules in ["--allow read:shared/", "--allow read:other/"] {
        admin
            .ok(&format!("role set web --allow read:web/ {rules}"))
            .await;
        store(&client, "new").await;
        until_listed(&admin, "fleet web/", "rejected").await;
        let checked = admin.run("fleet shared/password --wait 3s").await;
        assert_eq!(checked.code, Some(1), "{checked:?}");
        assert!(checked.stdout.contains("set web"), "{checked:?}");
        assert_eq!(agent.read("loaded"), "old");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_rollout_reaches_a_second_prefix() {
    let (_cluster, _client, admin, agent) = start().await;
    agent.write("new.toml", "host = 'db2'").unwrap();
    let file = agent.join("new.toml");
    let options = "--steps 100% --wait 1s --follow";
    admin
        .ok(&format!(
            "rollout start shared/ --file {} {options}",
            file.display()
        ))
        .await;
    assert_eq!(admin.ok("-o raw get shared/host").await.trim(), "db2");
    until("the file", || agent.read("web/current/host") == "db2").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_of_a_shorter_prefix_counts_unnamed_until_it_has_checked_its_health() {
    let (cluster, client) = crate::one_node().await;
    client.put("shop/bank/token", "old").await.unwrap();
    let config = client.config("shop/").instance("hidden").open().await;
    let config: Config<BTreeMap<String, BTreeMap<String, String>>> = config.unwrap();
    config.report_health(Ok::<_, String>(()));
    let admin = Operator::of(&cluster);
    admin.ok("role set bank --allow read:shop/bank/").await;
    let bank = admin.create("identity issue bank --role bank").await;
    bank.ok("fleet shop/bank/token --wait 30s").await;

    client.put("shop/bank/token", "new").await.unwrap();
    until_listed(
        &admin,
        "fleet shop/bank/token",
        "has not checked its health",
    )
    .await;
    let checked = bank.run("fleet shop/bank/token --check").await;
    assert_eq!(checked.code, Some(1), "{checked:?}");
    assert!(!checked.stdout.contains("hidden"), "{checked:?}");
    config.report_health(Ok::<_, String>(()));
    let passed = bank.json("fleet shop/bank/token --wait 30s").await;
    let reader = json!({ "name": null, "standing": "applied", "awaited": false, "healthy": true });
    assert_eq!(
        (&passed["readers"], &passed["reports"]),
        (&json!([reader]), &json!([]))
    );

    // Nobody can become a reader of keys that it may not read.
    client.put("mail/token", "old").await.unwrap();
    bank.run("fleet mail/token").await.fails(1, &["mail/token"]);
    let context = Context::load(&bank.context).unwrap();
    let reporter = Client::lazy(&context, Default::default())
        .unwrap()
        .reporter("n1");
    let mut report = Report::applied(Subject::set("bank", "shop/bank/"), 1);
    report.items.push(ReportItem {
        name: "prefix".to_owned(),
        result: "mail/".to_owned(),
        ..ReportItem::default()
    });
    reporter.tell(report);
    until_listed(&admin, "fleet", "set bank").await;
    assert_eq!(admin.json("fleet mail/token").await["readers"], json!([]));
}
