//! Watches: every change once, across failovers.

use std::time::Duration;

use holdfast_client::{KeyRange, Revision, WatchError, WatchItem, WatchOptions};

use crate::fake::{Behavior, Cluster};

fn fast_options() -> WatchOptions {
    WatchOptions {
        progress: Duration::from_millis(100),
        ..WatchOptions::default()
    }
}

/// Returns the revisions of the next `count` events.
async fn events(watch: &mut holdfast_client::Watch, count: usize) -> Vec<u64> {
    let mut seen = Vec::new();
    while seen.len() < count {
        if let WatchItem::Events { events, .. } = watch.next().await.unwrap() {
            seen.extend(events.iter().map(|event| event.entry.modified.get()));
        }
    }
    seen
}

#[tokio::test]
async fn a_watch_delivers_every_change_once_across_failovers() {
    let mut cluster = Cluster::start(3);
    let client = cluster.client(|_| {});
    let mut watch = client.watch(KeyRange::prefix("p/"), fast_options());
    assert_eq!(watch.established().await.unwrap(), Revision::new(1));
    let mut seen = Vec::new();
    for round in 0..6 {
        for write in 0..5 {
            cluster.shared.write(&format!("p/{round}/{write}"), "v");
        }
        let victim = round % 3;
        // Usually in the middle of a batch.
        seen.extend(events(&mut watch, 2).await);
        cluster.nodes[victim].kill();
        cluster.nodes[victim].restart();
        let rest = 5 * (round + 1) - seen.len();
        seen.extend(events(&mut watch, rest).await);
    }
    assert_eq!(seen, (1..=30).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_watch_leaves_a_frozen_node() {
    let cluster = Cluster::start(2);
    let client = cluster.client(|_| {});
    let mut watch = client.watch(KeyRange::all(), fast_options());
    watch.established().await.unwrap();
    for silent in [0, 1, 0] {
        cluster.nodes[silent].set_behavior(Behavior::Frozen);
        let revision = cluster.shared.write("a", "b");
        assert_eq!(events(&mut watch, 1).await, [revision]);
        cluster.nodes[silent].set_behavior(Behavior::Normal);
    }
}

#[tokio::test]
async fn a_watch_that_is_cancelled_often_leaves_a_frozen_node() {
    let cluster = Cluster::start(2);
    let client = cluster.client(|_| {});
    let mut watch = client.watch(KeyRange::all(), fast_options());
    watch.established().await.unwrap();
    for silent in [0, 1] {
        cluster.nodes[silent].set_behavior(Behavior::Frozen);
        cluster.shared.write("a", "b");
        let receiving = async {
            loop {
                let item = tokio::time::timeout(Duration::from_millis(20), watch.next()).await;
                if let Ok(Ok(WatchItem::Events { .. })) = item {
                    break;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(30), receiving)
            .await
            .unwrap();
        cluster.nodes[silent].set_behavior(Behavior::Normal);
    }
}

#[tokio::test]
async fn a_compacted_start_yields_the_current_state() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    for value in ["1", "2", "3"] {
        cluster.shared.write("a", value);
    }
    cluster.shared.state().compacted = 2;
    let options = WatchOptions {
        from: Revision::new(1),
        ..fast_options()
    };
    let mut watch = client.watch(KeyRange::all(), options);
    match watch.next().await.unwrap() {
        WatchItem::Reset { revision, entries } => {
            assert_eq!((revision, entries.len()), (3, 1));
            assert_eq!(entries[0].value, Some("3".into()));
        }
        other => panic!("{other:?}"),
    }
    let next = cluster.shared.write("a", "4");
    assert_eq!(events(&mut watch, 1).await, [next]);
}

#[tokio::test]
async fn a_compaction_while_disconnected_resets_the_watch() {
    let mut cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let mut watch = client.watch(KeyRange::all(), fast_options());
    watch.established().await.unwrap();
    cluster.shared.write("a", "1");
    assert_eq!(events(&mut watch, 1).await, [1]);
    cluster.nodes[0].kill();
    for value in ["2", "3", "4"] {
        cluster.shared.write("a", value);
    }
    cluster.shared.state().compacted = 3;
    cluster.nodes[0].restart();
    let reset = loop {
        match watch.next().await.unwrap() {
            WatchItem::Progress { .. } => {}
            other => break other,
        }
    };
    assert!(
        matches!(reset, WatchItem::Reset { revision: 4, .. }),
        "{reset:?}"
    );
}

#[tokio::test]
async fn a_snapshot_precedes_the_events() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    cluster.shared.write("p/a", "1");
    cluster.shared.write("q", "1");
    let options = WatchOptions {
        snapshot: true,
        ..fast_options()
    };
    let mut watch = client.watch(KeyRange::prefix("p/"), options);
    let first = watch.next().await.unwrap();
    let WatchItem::Reset { revision, entries } = first else {
        panic!("{first:?}");
    };
    assert_eq!((revision, entries.len()), (2, 1));
    let next = cluster.shared.write("p/b", "1");
    assert_eq!(events(&mut watch, 1).await, [next]);
    assert_eq!(watch.delivered(), Some(next));
}

#[tokio::test]
async fn progress_can_be_requested() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let mut watch = client.watch(KeyRange::prefix("p/"), WatchOptions::default());
    watch.established().await.unwrap();
    let elsewhere = cluster.shared.write("q", "1");
    watch.request_progress();
    let item = loop {
        match watch.next().await.unwrap() {
            WatchItem::Progress { revision } if revision < elsewhere => watch.request_progress(),
            item => break item,
        }
    };
    assert_eq!(
        item,
        WatchItem::Progress {
            revision: elsewhere
        }
    );
}

#[tokio::test]
async fn a_watch_has_no_time_limit_by_default() {
    let mut cluster = Cluster::start(2);
    let client = cluster.client(|_| {});
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    let options = WatchOptions {
        give_up_after: Some(Duration::from_millis(200)),
        ..fast_options()
    };
    let mut watch = client.watch(KeyRange::all(), options);
    let error = watch.next().await.unwrap_err();
    assert!(matches!(error, WatchError::Unreachable { .. }), "{error}");

    let mut patient = client.watch(KeyRange::all(), fast_options());
    let waiting = tokio::time::timeout(Duration::from_millis(600), patient.next());
    assert!(waiting.await.is_err(), "it ended without a limit");
}
