//! Requests for more keys than one command may handle.

use std::time::Duration;

use holdfast_client::{DeleteOptions, Key, KeyRange, Operation, Transaction};
use holdfast_proto::limits::DELETED_KEYS;
use holdfast_tests::{harness::Cluster, nightly};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn too_many_keys_are_deleted_and_compacted_in_steps() {
    const BATCH: usize = 500;
    let cluster = Cluster::of(nightly::or(1, 3)).await.unwrap();
    let client = cluster
        .client_waiting(Duration::from_secs(120))
        .await
        .unwrap();
    for batch in 0..=DELETED_KEYS / BATCH {
        let keys = (0..BATCH).map(|number| Key::new(format!("many/{batch}/{number}")).unwrap());
        let puts = keys.fold(Transaction::new(), |all, key| {
            all.then(Operation::put(&key, "x"))
        });
        client.transact(puts, "").await.unwrap();
    }
    client.put("other", "x").await.unwrap();
    let all = Transaction::new().then(Operation::delete_range(KeyRange::prefix("many/")));
    let refused = client.transact(all, "").await.unwrap_err().to_string();
    assert!(refused.contains("smaller ranges"), "{refused}");

    let deletion = client.delete_range(KeyRange::prefix("many/"), DeleteOptions::default());
    let deleted = deletion.await.unwrap();
    assert_eq!(deleted.deleted, (DELETED_KEYS + BATCH) as u64);
    let newest = client.put("later", "x").await.unwrap().revision;
    client.compact(newest).await.unwrap();
    assert!(client.get("other").await.unwrap().is_some());
}
