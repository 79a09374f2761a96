//! Requests that are valid each by itself cannot break a rule together, also through different nodes.

use futures::future::{join, join_all};
use holdfast_client::{
    AlertReceiver, Client, ConfigSchema, Key, Operation, ReceiverKind, Rule, Transaction, Value,
    certificates::IssueCertificate,
};
use serde_json::json;

use super::start;

async fn publish(client: &Client, prefix: &str, schema: serde_json::Value) {
    let schema = ConfigSchema::new(prefix, "web", "1", schema);
    client
        .put(schema.key().unwrap(), Value::Json(schema.to_json()))
        .await
        .unwrap();
}

/// Starts a rollout as released clients do, without their check of other rollouts.
async fn start_rollout(client: &Client, prefix: &str) -> bool {
    let key = format!("{prefix}key");
    let record = json!({
        "prefix": prefix, "steps": ["1"], "wait_ms": 3_600_000, "state": "running", "step": 0, "keys": { &key: 0 },
    });
    let name = |text: String| Key::new(text).unwrap();
    let start = Transaction::new()
        .then(Operation::put(&name(format!("{key}@role:rollout")), 1))
        .then(Operation::put(
            &name(format!("rollouts/{}", prefix.trim_end_matches('/'))),
            Value::Json(record.to_string()),
        ));
    client.transact(start, "").await.is_ok()
}

async fn only_one_creates(nodes: &[Client; 3]) {
    let roles = nodes.iter().map(async |node| {
        let rules = [Rule::parse(false, "read:a/").unwrap()];
        node.access().create_role("new", rules).await.is_ok()
    });
    let receivers = nodes.iter().map(async |node| {
        let receiver = AlertReceiver::new(ReceiverKind::Command, "none");
        node.alerts()
            .create_receiver(&"new".parse().unwrap(), &receiver)
            .await
            .is_ok()
    });
    let certificates = nodes.iter().map(async |node| {
        let certificate = IssueCertificate {
            names: vec!["new.test".to_owned()],
            ..IssueCertificate::default()
        };
        let name = "new".parse().unwrap();
        node.certificates()
            .create(&name, certificate, Default::default())
            .await
            .is_ok()
    });
    let count = |results: Vec<bool>| results.into_iter().filter(|is_ok| *is_ok).count();
    assert_eq!(count(join_all(roles).await), 1);
    assert_eq!(count(join_all(receivers).await), 1);
    assert_eq!(count(join_all(certificates).await), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_requests_break_no_rule_together() {
    let (cluster, _) = start(3).await;
    let nodes = [0, 1, 2].map(|node| cluster.client_of(node).unwrap());
    only_one_creates(&nodes).await;
    publish(
        &nodes[0],
        "either/",
        json!({ "not": { "required": ["a", "b"] } }),
    )
    .await;
    publish(
        &nodes[0],
        "apart/",
        json!({ "properties": { "n": { "type": "integer" } } }),
    )
    .await;
    for node in &nodes {
        node.get("either/a").await.unwrap();
    }
    for _ in 0..10 {
        let (a, b) = join(nodes[1].put("either/a", 1), nodes[2].put("either/b", 1)).await;
        assert!(a.is_ok() != b.is_ok(), "{a:?}, {b:?}");
        nodes[0]
            .delete_range("either/".into(), Default::default())
            .await
            .unwrap();
    }

    for round in 0..10 {
        let (value, below) = join(
            nodes[1].put(format!("apart/{round}"), 1),
            nodes[2].put(format!("apart/{round}/a"), 1),
        )
        .await;
        assert!(value.is_ok() != below.is_ok(), "{value:?}, {below:?}");
    }

    for round in 0..5 {
        // With an instance, the leader leaves a rollout running.
        let (outer, inner) = (format!("r{round}/"), format!("r{round}/b/"));
        nodes[0].put(format!("{inner}old"), 1).await.unwrap();
        let open = async |prefix: &str| {
            nodes[0]
                .config::<serde_json::Value>(prefix)
                .open()
                .await
                .unwrap()
        };
        let _services = (open(&outer).await, open(&inner).await);
        let reported =
            holdfast_tests::harness::wait::until("both reports", super::TIMEOUT, || async {
                (nodes[0]
                    .fleet()
                    .list(outer.clone())
                    .await
                    .ok()?
                    .entries
                    .len()
                    == 2)
                    .then_some(())
            });
        reported.await.unwrap();
        let (outer, inner) = join(
            start_rollout(&nodes[1], &outer),
            start_rollout(&nodes[2], &inner),
        )
        .await;
        assert!(outer != inner);
    }

    // Writers of one field do not depend on each other.
    let puts = (0..60).map(|number| nodes[number % 3].put("apart/n", number as i64));
    assert!(join_all(puts).await.iter().all(Result::is_ok));
}
