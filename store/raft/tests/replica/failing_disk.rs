//! A replica stops after the first error of its log, and never acknowledges a write again, since the contents of the disk are
//! unknown after a failed write or sync.
//!
//! The cluster runs in a separate process, with a preloaded library that makes one call on the log fail with EIO (see the
//! `crash` suite of the disk crate).

use std::{env, path::Path, process::Command, time::Duration};

use crate::common::{Cluster, PLENTY, fails, folder_of, put, write};
use holdfast_proto::NodeId;
use holdfast_raft::{BarrierError, ProposeError, ReplicaRole};
use tokio::time::{Instant, timeout};

use crate::shim::Shim;

/// The call that fails. Later than all calls during the creation of the cluster.
const FAILING_CALL: u32 = 60;
/// More than enough writes to reach that call.
const MAX_WRITES: u32 = 5_000;
/// A stopped replica answers within this time, whatever the deadline.
const PROMPT: Duration = Duration::from_secs(2);

#[test]
fn a_replica_stops_when_its_log_fails() {
    let shim = Shim::build();
    for (node, kind) in [(1, "write"), (1, "sync"), (2, "write"), (2, "sync")] {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(env::current_exe().unwrap());
        command
            .args([
                "failing_disk::a_cluster_on_a_failing_disk",
                "--exact",
                "--ignored",
            ])
            .args(["--nocapture", "--test-threads=1"])
            .env("HOLDFAST_FAILING_DIR", dir.path())
            .env("HOLDFAST_FAILING_NODE", node.to_string());
        let output = shim
            .fail(
                &mut command,
                &folder_of(dir.path(), node),
                kind,
                FAILING_CALL,
            )
            .output()
            .unwrap();
        let output_text = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success() && output_text.contains("stopped as expected"),
            "{kind} at node {node}: {output_text}\n{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "child: another test starts it"]
async fn a_cluster_on_a_failing_disk() {
    let (Some(dir), Ok(failing)) = (
        env::var_os("HOLDFAST_FAILING_DIR"),
        env::var("HOLDFAST_FAILING_NODE"),
    ) else {
        return;
    };
    let failing: u64 = failing.parse().unwrap();
    let mut cluster = Cluster::in_folder(Path::new(&dir), 3, |_| {}).await;
    let leader = cluster.leader().await;
    if leader != 1 {
        let to = Some(NodeId(1));
        let at = cluster.node(leader);
        at.transfer_leader(to, Instant::now() + PLENTY)
            .await
            .unwrap();
    }

    let replica = cluster.node(failing).clone();
    let mut acknowledged = Vec::new();
    let refused = loop {
        let key = format!("k{}", acknowledged.len());
        match replica.propose(put(&key), Instant::now() + PLENTY).await {
            Ok(_) => acknowledged.push(key),
            Err(error) => break error,
        }
        assert!(
            acknowledged.len() < MAX_WRITES as usize,
            "the disk did not fail"
        );
    };
    assert!(
        matches!(
            refused,
            ProposeError::Unknown { .. } | ProposeError::Stopped { .. }
        ),
        "{refused}"
    );
    let mut failure = replica.failure();
    let why = timeout(PROMPT, failure.wait_for(Option::is_some)).await;
    let why = why.expect("the failure was not reported").unwrap().clone();
    assert!(why.unwrap().contains("raft log failed"));

    // Later calls fail at once and have no effect.
    let began = Instant::now();
    for attempt in 0..3 {
        let key = format!("late-{attempt}");
        let error = fails(&replica, put(&key), PLENTY).await;
        assert!(matches!(error, ProposeError::Stopped { .. }), "{error}");
    }
    let read = replica.barrier(Instant::now() + PLENTY).await;
    assert!(
        matches!(read, Err(BarrierError::Stopped { .. })),
        "{read:?}"
    );
    assert!(began.elapsed() < PROMPT, "{:?}", began.elapsed());
    assert_eq!(replica.status().role, ReplicaRole::Stopped);

    // Closes the log.
    drop(replica);
    // The other nodes continue with all acknowledged writes.
    cluster.kill(failing).await;
    let survivor = cluster.ids()[0];
    write(cluster.node(survivor), "after").await;
    for key in acknowledged.iter().map(String::as_str).chain(["after"]) {
        cluster.all_hold(key).await;
    }
    // So does the node itself after a restart with a working disk.
    cluster.start(failing, false).await;
    for key in acknowledged.iter().map(String::as_str).chain(["after"]) {
        cluster.holds(failing, key).await;
    }
    for id in cluster.ids() {
        assert!(!crate::common::has(cluster.node(id), "late-0"), "node {id}");
    }
    println!("stopped as expected");
    cluster.stop().await;
}
