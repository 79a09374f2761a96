//! Applications that read the same paths again and again.

use std::collections::BTreeSet;

use futures::future::join_all;
use holdfast_tests::harness::wait;
use serde_json::{Value as Json, json};

use super::{Served, prepared};
use crate::TIMEOUT;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_path_is_one_audit_record_and_its_repetitions_another() {
    let (cluster, operator) = prepared(1).await;
    wait::until_upgraded(&cluster).await.unwrap();
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let data = json!({ "a": 1, "b": "2", "c": true });
    caller
        .ok("PUT secret/data/billing/web", json!({ "data": data }))
        .await;
    let report = async |prefix: &str| -> Vec<Json> {
        let report = operator
            .json(&format!("audit report --action reveal --prefix {prefix}"))
            .await;
        let records = report["records"].as_array().unwrap().iter();
        records
            .filter(|it| it["reason"].to_string().contains("billing.token"))
            .cloned()
            .collect()
    };
    let poll = async || {
        for _ in 0..10 {
            assert_eq!(caller.fields("billing/web").await, data);
        }
        report("billing/web/b").await
    };
    let is_mirrored = || async {
        let records = poll().await;
        records.last()?["reason"]
            .as_str()?
            .contains("repetitions")
            .then_some(records.len())
    };
    let before = wait::until("the agent's copy", TIMEOUT, is_mirrored)
        .await
        .unwrap();
    let records = poll().await;
    // A slow call is sent twice, so the count may be higher than 9.
    assert!((2..5).contains(&(records.len() - before)), "{records:?}");
    let rows = report("billing/web/").await;
    let stored: BTreeSet<_> = rows.iter().map(|it| it["sequence"].as_u64()).collect();
    assert_eq!(rows.len(), 3 * stored.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_reads_get_their_own_paths_and_every_earlier_write() {
    let (cluster, _) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let caller = &served.caller("billing");
    join_all((0..8).map(|path| async move {
        for round in 0..3 {
            let data = json!({ "path": path, "round": round });
            caller
                .ok(
                    &format!("PUT secret/data/billing/{path}"),
                    json!({ "data": data }),
                )
                .await;
            for _ in 0..5 {
                assert_eq!(caller.fields(&format!("billing/{path}")).await, data);
            }
        }
    }))
    .await;
}
