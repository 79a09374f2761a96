//! Rules mean what they appear to mean, and a change of a role loses no rule unnoticed.

use futures::future::join_all;
use holdfast_tests::{
    harness::{Cluster, ClusterOptions, program::kvctl},
    operator::Operator,
};
use serde_json::{Value as Json, json};

async fn start() -> (Cluster, Operator) {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let admin = Operator::of(&cluster);
    (cluster, admin)
}

async fn rules(admin: &Operator) -> Json {
    admin.json("role list dev").await["roles"][0]["rules"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_final_star_denies_a_prefix_and_allows_none() {
    let (_cluster, admin) = start().await;
    for key in ["app/test/a", "app/prod/a", "bank/a"] {
        admin.ok(&format!("put {key} 1")).await;
    }
    let set =
        "role set dev --allow read:app/ --allow read:bank/* --deny read:app/prod/* --deny admin:*";
    let said = admin.run(set).await.stderr;
    assert_eq!(said.matches("warning").count(), 1, "{said}");
    assert!(said.contains("`allow read:bank/*` applies only"), "{said}");
    let dev = admin.create("identity issue dev --role dev").await;
    dev.ok("get app/test/a").await;
    for key in ["app/prod/a", "bank/a"] {
        let said = dev.run(&format!("get {key}")).await.stderr;
        assert!(said.contains("may not read"), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_rule_with_a_star_is_a_finding_until_it_is_replaced() {
    let (cluster, admin) = start().await;
    let client = cluster.client().await.unwrap();
    let stored = ["allow read:app/", "deny read:app/prod/*"];
    let parsed = stored.map(|rule| rule.parse().unwrap());
    client.access().set_role("dev", parsed).await.unwrap();
    assert_eq!(rules(&admin).await, json!(stored));
    assert_eq!(
        admin.finding("rule-wildcard").await.unwrap()["solution"],
        "kvctl role change dev --remove 'deny read:app/prod/*' --deny 'read:app/prod/'"
    );
    let advice = [
        "role",
        "change",
        "dev",
        "--remove",
        stored[1],
        "--deny=read:app/prod/",
    ];
    kvctl(&admin.context, &advice).await.success();
    assert_eq!(
        rules(&admin).await,
        json!([stored[0], "deny read:app/prod/"])
    );
    assert_eq!(admin.finding("rule-wildcard").await, None);
    kvctl(&admin.context, &advice)
        .await
        .fails(1, &["has no rule", "nothing was changed"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn setting_a_role_warns_of_removed_rules_and_open_prefixes() {
    let (_cluster, admin) = start().await;
    admin.ok("put db/port 1").await;
    admin
        .ok("role set dev --allow read:db/port --deny read:app/prod/")
        .await;
    let said = admin
        .run("role set dev --allow read:db/port --allow read:app")
        .await
        .stderr;
    assert!(
        said.contains("no longer has the rule `deny read:app/prod/`"),
        "{said}"
    );
    assert!(said.contains("write app/"), "{said}");
    assert!(!said.contains("db/port"), "{said}");
    let change = "role change dev --deny read:/db/ --deny read:db/+/pin --allow write:rollouts/db";
    let said = admin.run(change).await.stderr;
    assert!(
        said.contains("denies no key") && said.contains("no wildcards"),
        "{said}"
    );
    assert!(!said.contains("rollouts"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_changes_of_a_role_keep_every_rule() {
    let (_cluster, admin) = start().await;
    admin
        .run("role change dev --allow read:")
        .await
        .fails(1, &["no role"]);
    admin.ok("role set dev --allow read:").await;
    let last = ["role", "change", "dev", "--remove", "allow read:"];
    kvctl(&admin.context, &last)
        .await
        .fails(1, &["at least one rule"]);
    let lines =
        ["a", "b", "c", "d", "a"].map(|name| format!("role change dev --deny read:{name}/"));
    join_all(lines.iter().map(|line| admin.ok(line))).await;
    assert_eq!(rules(&admin).await.as_array().unwrap().len(), 5);
}
