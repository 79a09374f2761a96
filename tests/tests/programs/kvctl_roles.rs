//! Rules mean what they appear to mean, and a change of a role loses no rule unnoticed.

use futures::future::join_all;
use holdfast_tests::{
    harness::{Cluster, ClusterOptions, program::kvctl, wait},
    operator::Operator,
};
use serde_json::{Value as Json, json};

async fn start() -> (Cluster, Operator) {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    let admin = Operator::of(&cluster);
    (cluster, admin)
}

async fn rules(admin: &Operator) -> Json {
    admin.json("role list dev").await["roles"][0]["rules"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_allows_a_name_and_denies_a_prefix() {
    let (_cluster, admin) = start().await;
    let allowed = ["shop", "shop@node:a", "shop/a", "bank/a", "banking/a"];
    let denied = ["shopping/a", "shop-a", "shop/prod/a", "shop/pins"];
    for key in allowed.iter().chain(&denied) {
        admin.ok(&format!("put {key} 1")).await;
    }
    let rules = "--allow read:shop --allow read:bank* --deny read:shop/prod/* --deny read:shop/pin";
    let said = admin.run(&format!("role set dev {rules}")).await.stderr;
    assert!(!said.contains("warning"), "{said}");
    let dev = admin.create("identity issue dev --role dev").await;
    for key in allowed {
        dev.ok(&format!("get {key}")).await;
    }
    for key in denied {
        let refused = dev.run(&format!("get {key}")).await;
        refused.fails(1, &["may not read"]);
    }
    assert_eq!(admin.finding("rule-wildcard").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denial_advises_a_rule_that_covers_the_range() {
    let (_cluster, admin) = start().await;
    admin.ok("role set dev --allow read:shop").await;
    let dev = admin.create("identity issue dev --role dev").await;
    let list = "delete --prefix shop* --dry-run";
    dev.run(list).await.fails(1, &["--allow 'list:shop*'"]);
    admin.ok("grant add dev --allow list:shop*").await;
    dev.ok(list).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_star_but_a_final_one_is_refused() {
    let (_cluster, admin) = start().await;
    admin.ok("role set dev --allow read:app*").await;
    for command in ["role set dev", "role change dev", "role create new"] {
        for rule in [
            "--allow read:*/a",
            "--deny reveal:a/*/pin",
            "--deny read:a/**",
        ] {
            let refused = admin.run(&format!("{command} {rule}")).await;
            refused.fails(1, &["only a final *", "nothing was changed"]);
        }
    }
    assert_eq!(rules(&admin).await, json!(["allow read:app*"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn setting_a_role_warns_of_removed_rules_and_of_denials_without_keys() {
    let (_cluster, admin) = start().await;
    admin
        .ok("role set dev --allow read:db/port --deny read:app/prod/")
        .await;
    let said = admin.run("role set dev --allow read:db/port").await.stderr;
    assert!(
        said.contains("no longer has the rule `deny read:app/prod/`"),
        "{said}"
    );
    assert!(!said.contains("db/port"), "{said}");
    let change = "role change dev --deny read:/db/ --deny read:db/+/pin";
    let said = admin.run(change).await.stderr;
    assert!(
        said.contains("denies no key") && said.contains("no wildcard"),
        "{said}"
    );
    let remove = ["role", "change", "dev", "--remove", "deny read:app/prod/"];
    kvctl(&admin.context, &remove)
        .await
        .fails(1, &["has no rule", "nothing was changed"]);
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
