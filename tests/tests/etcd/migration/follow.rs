//! Following changes, and the switch-over.

use std::collections::BTreeSet;

use etcd_client::{DeleteOptions, GetOptions};
use rustix::process::Signal;

use super::{Stores, TIMEOUT};

#[tokio::test]
async fn changes_below_the_prefix_are_followed() {
    let mut stores = Stores::start().await;
    stores.put("/app/old", "1").await;
    stores.put("/apple", "1").await;
    let import = stores.follow(&["--prefix=/app"]).await;
    stores.put("/other", "1").await;
    stores.put_many("/app/many/", 600, "1").await;
    stores.wait_for("/app/many/0599", Some("1")).await;
    let all = Some(DeleteOptions::new().with_prefix());
    stores.source.delete("/app/many/", all).await.unwrap();
    stores.put("/app/old", "2").await;
    stores.wait_for("/app/old", Some("2")).await;
    assert_eq!(stores.count().await, 1);
    import.switch().await;
}

#[tokio::test]
async fn revisions_stay_atomic_in_a_fragmented_backlog() {
    let (mut stores, mut import) = disconnected().await;
    // More than one response of etcd, and more than one transaction.
    let value = "v".repeat(4000);
    for prefix in ["a", "b", "c", "d"] {
        stores.put_many(prefix, 200, &value).await;
    }
    import.0.signal(Signal::CONT);
    stores.wait_for("d0199", Some(&value)).await;
    for prefix in ["a", "b", "c", "d"] {
        let options = Some(GetOptions::new().with_prefix());
        let found = stores.target.get(prefix, options).await.unwrap();
        let revisions: BTreeSet<i64> = found.kvs().iter().map(|pair| pair.mod_revision()).collect();
        assert_eq!((found.count(), revisions.len()), (200, 1), "{prefix}");
    }
    import.switch().await;
}

#[tokio::test]
async fn following_continues_after_a_compaction() {
    let (mut stores, mut import) = disconnected().await;
    stores.source.delete("old", None).await.unwrap();
    let revision = stores.put("new", "1").await;
    stores.source.compact(revision, None).await.unwrap();
    import.0.signal(Signal::CONT);
    import.says("compacted").await;
    stores.wait_for("old", None).await;
    stores.put("new", "2").await;
    stores.wait_for("new", Some("2")).await;
    import.switch().await;
}

#[tokio::test]
async fn huge_revision_is_copied_in_pages() {
    let mut stores = Stores::start().await;
    let import = stores.follow(&[]).await;
    stores.put_many("k", 2001, "1").await;
    import.says("comparing all keys instead").await;
    stores.wait_for("k2000", Some("1")).await;
    stores.put("next", "1").await;
    stores.wait_for("next", Some("1")).await;
    stores.assert_equal().await;
}

#[tokio::test]
async fn sigterm_catches_up_before_it_exits() {
    let (mut stores, mut import) = disconnected().await;
    stores.source.delete("old", None).await.unwrap();
    stores.put("new", "1").await;
    import.0.signal(Signal::TERM);
    import.0.signal(Signal::CONT);
    import.exits(0, "safe to switch").await;
    stores.assert_equal().await;
}

#[tokio::test]
async fn switch_is_refused_while_clients_write() {
    let mut stores = Stores::start().await;
    let mut source = stores.source.clone();
    stores.put_many("k", 500, "1").await;
    let write = async {
        for number in 0..u64::MAX {
            source.put("busy", number.to_string(), None).await.unwrap();
        }
    };
    // On a busy machine, the last comparison can fall between two writes.
    let stop = async {
        loop {
            let mut import = stores.follow(&[]).await;
            import.0.signal(Signal::INT);
            if import.exit_code().await != Some(0) {
                return import.exits(1, "clients are still writing").await;
            }
        }
    };
    tokio::select! {
        () = write => unreachable!(),
        stopped = tokio::time::timeout(TIMEOUT, stop) => stopped.unwrap(),
    }
}

#[tokio::test]
async fn later_writes_of_other_clients_are_neither_deleted_nor_overwritten() {
    let mut stores = Stores::start().await;
    stores.put("deleted", "1").await;
    stores.put("changed", "1").await;
    let import = stores.follow(&["--overwrite"]).await;
    for key in ["deleted", "changed"] {
        stores.target.put(key, "mine", None).await.unwrap();
    }
    stores.source.delete("deleted", None).await.unwrap();
    import.says("but kept").await;
    stores.put("changed", "2").await;
    import.exits(1, "cannot copy changed").await;
    for key in ["deleted", "changed"] {
        assert_eq!(stores.value(key).await.unwrap(), "mine");
    }
}

#[tokio::test]
async fn etcd_that_lost_its_data_deletes_nothing() {
    let (mut stores, mut import) = disconnected().await;
    stores.etcd.kill(0);
    std::fs::remove_dir_all(stores.etcd.dir(0)).unwrap();
    stores.restart_etcd().await;
    import.0.signal(Signal::CONT);
    import.exits(1, "went back").await;
    assert_eq!(stores.count().await, 1);
}

/// A paused import that has copied the key `old` and lost its watch.
async fn disconnected() -> (Stores, super::Import) {
    let mut stores = Stores::start().await;
    stores.put("old", "1").await;
    let mut import = stores.follow(&[]).await;
    import.0.signal(Signal::STOP);
    stores.etcd.kill(0);
    stores.restart_etcd().await;
    (stores, import)
}
