//! A nearly full disk refuses what does not fit. It does not stop the node.

use std::time::Duration;

use holdfast_client::{Key, Operation, Transaction, WriteError};
use holdfast_tests::harness::{Cluster, ClusterOptions, small_disk::SmallDisk, wait};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root"]
async fn a_write_that_does_not_fit_is_refused_and_the_node_goes_on() {
    let disk = SmallDisk::mount(64);
    let options = ClusterOptions {
        nodes: 1,
        parent: Some(disk.path().to_owned()),
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    client.put("small", "1").await.unwrap();
    let large = "x".repeat(900 * 1024);
    let transaction = || {
        let keys = (0..4).map(|number| Key::new(format!("large/{number}")).unwrap());
        keys.fold(Transaction::new(), |transaction, key| {
            transaction.then(Operation::put(&key, large.as_str()))
        })
    };
    // 4 MiB stay free, so a small write fits and the transaction does not.
    let filler = disk.fill(7 << 20).unwrap();
    let refused = client.transact(transaction(), "").await.unwrap_err();
    assert!(matches!(refused, WriteError::Refused { .. }), "{refused:?}");
    assert!(refused.to_string().contains("disk"), "{refused}");
    client.put("small", "2").await.unwrap();

    std::fs::remove_file(filler).unwrap();
    wait::until("space", Duration::from_secs(30), || async {
        client.transact(transaction(), "").await.ok()
    })
    .await
    .unwrap();
}
