//! The finding for enrolment tokens that expire.

use std::time::Duration;

use holdfast_tests::{
    harness::{Cluster, ClusterOptions, wait},
    operator::Operator,
};
use serde_json::Value as Json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn only_a_token_that_machines_still_use_is_reported_until_it_is_revoked() {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let admin = Operator::of(&cluster);
    admin.ok("role set shop --allow read:shop/").await;
    // The token in use is the last one, so the others are at least as close to their end.
    admin.token("--role shop --ttl 60s --uses 9").await;
    for (name, options) in [
        ("early", "--ttl 1h --uses 9"),
        ("last", "--ttl 60s --uses 1"),
        ("revoked", "--ttl 60s --uses 9"),
        ("pod", "--ttl 60s --uses 9"),
    ] {
        let token = admin
            .token(&format!("--role shop --name {name} {options}"))
            .await;
        admin
            .create(&format!("enroll --token {token} --name {name}"))
            .await;
    }
    admin.ok("identity revoke revoked --yes").await;
    let tokens = admin.json("identity token list").await;
    let mut tokens = tokens["tokens"].as_array().unwrap().iter();
    let in_use = tokens.find(|token| token["name"] == "pod").unwrap();

    let reported = || admin.finding("token-expiring");
    let finding = wait::until("a finding", TIMEOUT, reported).await.unwrap();
    assert_eq!(finding["subject"], in_use["id"]);
    let expired = || async {
        let finding = reported().await.expect("the finding lasts");
        finding
            .to_string()
            .contains("has expired")
            .then_some(finding)
    };
    let finding = wait::until("its expiry", TIMEOUT, expired).await.unwrap();
    assert_eq!(finding["subject"], in_use["id"]);
    admin.follow_advice(&finding).await.success();
    assert_eq!(admin.finding("token-expiring").await, None::<Json>);
}

const TIMEOUT: Duration = Duration::from_secs(60);
