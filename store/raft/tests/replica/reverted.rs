//! Nodes that return to older copies of their folders, as with snapshots of virtual machines.

use std::{fs, process::Command, time::Duration};

use holdfast_proto::NodeId;
use tokio::time::Instant;

use crate::common::{Cluster, PLENTY, eventually, has, put_of, write};

/// Node 1 has `kept` and `undone`. Nodes 2 and 3 are stopped, with folders from before `undone`.
async fn with_reverted_majority() -> Cluster {
    let mut cluster = Cluster::with(3, |options| options.keep_log_bytes = 0).await;
    write(cluster.node(1), "kept").await;
    for id in [2, 3] {
        cluster.all_hold("kept").await;
        cluster.kill(id).await;
        let dir = cluster.dir(id);
        let mut copy = Command::new("cp");
        copy.arg("-a").arg(&dir).arg(dir.with_extension("old"));
        assert!(copy.status().unwrap().success());
        cluster.start(id, false).await;
    }
    for _ in 0..20 {
        write(cluster.node(1), "undone").await;
    }
    cluster.all_hold("undone").await;
    for id in [2, 3] {
        cluster.kill(id).await;
    }
    for dir in [2, 3].map(|id| cluster.dir(id)) {
        fs::remove_dir_all(&dir).unwrap();
        fs::rename(dir.with_extension("old"), &dir).unwrap();
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_running_node_repairs_a_reverted_majority() {
    let mut cluster = with_reverted_majority().await;
    for id in [2, 3] {
        cluster.start(id, false).await;
    }
    cluster.all_hold("undone").await;
    for id in [2, 3] {
        let is_repaired = || {
            let health = cluster.node(id).health();
            health.reverted_at_ms.filter(|_| !health.lacks_entries)
        };
        eventually("a reported and repaired loss", is_repaired).await;
    }
    assert_eq!(cluster.node(1).health().reverted_at_ms, None);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_histories_are_not_mixed_whichever_is_longer() {
    let mut cluster = with_reverted_majority().await;
    cluster.kill(1).await;
    for id in [2, 3] {
        cluster.start(id, false).await;
    }
    for writes in [1, 40] {
        for _ in 0..writes {
            write(cluster.node(2), "other").await;
        }
        cluster.all_hold("other").await;
        cluster.start(1, false).await;
        let forked = || (cluster.node(1).health().forked_from == [2, 3].map(NodeId)).then_some(());
        eventually("a reported fork", forked).await;
        let deadline = Instant::now() + Duration::from_secs(1);
        assert!(cluster.node(1).barrier(deadline).await.is_err());
        write(cluster.node(2), "other").await;
        assert!(has(cluster.node(1), "undone") && !has(cluster.node(1), "other"));
        assert!(!has(cluster.node(2), "undone"));
        assert_eq!(*cluster.node(1).failure().borrow(), None);
        cluster.kill(1).await;
    }

    // Once the majority has cut its log, it can no longer see the fork, and offers a snapshot.
    cluster.start(1, false).await;
    cluster.node(1).isolate();
    let last = cluster.node(2).take_snapshot().await.unwrap();
    for _ in 0..20 {
        let command = put_of("large", 64 * 1024, None);
        cluster
            .node(2)
            .propose(command, Instant::now() + PLENTY)
            .await
            .unwrap();
    }
    for node in [2, 3].map(|id| cluster.node(id)) {
        node.take_snapshot().await.unwrap();
        eventually("a purged log", || {
            node.status().purged.filter(|it| *it >= last)
        })
        .await;
    }
    let deadline = Instant::now() + Duration::from_secs(3);
    assert!(cluster.node(1).barrier(deadline).await.is_err());
    assert_eq!(cluster.node(1).health().forked_from, [2, 3].map(NodeId));
    assert!(has(cluster.node(1), "undone") && !has(cluster.node(1), "other"));
    cluster.stop().await;
}
