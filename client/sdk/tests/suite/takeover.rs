//! Two processes of a service with one cache, as in a restart that overlaps.

use std::{fs, path::Path, time::Duration};

use futures::future::join_all;
use holdfast_client::{Config, ConfigError, Origin, Secret, StartPolicy};
use serde::Deserialize;

use crate::{
    fake::{Behavior, Cluster},
    wait_until,
};

#[derive(Debug, Deserialize)]
struct Shop {
    name: String,
}

/// Each process has a node of its own, which has the common history up to a revision.
fn node_at(revision: u64) -> Cluster {
    let node = Cluster::start(1);
    for revision in 1..=revision {
        node.shared.write("shop/name", &format!("v{revision}"));
    }
    node
}

async fn open_with(
    node: &Cluster,
    folder: &Path,
    policy: StartPolicy,
) -> Result<Config<Shop>, ConfigError> {
    node.client(|_| {})
        .config("shop/")
        .check_every(Duration::from_millis(200))
        .cache_with_key(folder, Secret::new([7; 32]))
        .start(policy)
        .open()
        .await
}

async fn open(node: &Cluster, folder: &Path) -> Config<Shop> {
    let config = open_with(node, folder, StartPolicy::ServerOnly).await;
    let config = config.unwrap();
    wait_until("the cache is written, or is in use", async || {
        config.status().cached > 0 || config.status().cache_problem.is_some()
    })
    .await;
    config
}

async fn open_offline(folder: &Path) -> Result<Config<Shop>, ConfigError> {
    let mut node = node_at(0);
    node.nodes[0].kill();
    let wait = Duration::from_millis(50);
    open_with(&node, folder, StartPolicy::ServerThenCache { wait }).await
}

async fn hand_over(old: Config<Shop>, new: &Config<Shop>) {
    let problem = new.status().cache_problem.unwrap();
    assert!(problem.contains("another process"), "{problem}");
    assert_eq!(new.status().cached, 0);
    drop(old);
    wait_until("the cache is taken over", async || {
        new.status().cache_problem.is_none()
    })
    .await;
}

async fn until_cached(config: &Config<Shop>, revision: u64) {
    wait_until("the state is cached", async || {
        config.status().cached == revision
    })
    .await;
}

fn is_marked_denied(folder: &Path) -> bool {
    let mut paths = fs::read_dir(folder).unwrap().map(|it| it.unwrap().path());
    paths.any(|path| path.extension().is_some_and(|it| it == "denied"))
}

#[tokio::test]
async fn a_second_process_starts_from_the_cache_without_servers() {
    let folder = tempfile::tempdir().unwrap();
    let node = node_at(1);
    let _old = open(&node, folder.path()).await;
    let new = open_offline(folder.path()).await.unwrap();
    assert_eq!(new.load().name, "v1");
    assert_eq!(new.status().origin, Origin::Disk);
}

#[tokio::test]
async fn a_takeover_keeps_the_newer_of_both_states() {
    let check = async |(old_revision, new_revision): (u64, u64)| {
        let folder = tempfile::tempdir().unwrap();
        let old_node = node_at(1);
        let mut new_node = node_at(new_revision);
        let old = open(&old_node, folder.path()).await;
        let new = open(&new_node, folder.path()).await;
        new_node.nodes[0].kill();
        for revision in 2..=old_revision {
            old_node.shared.write("shop/name", &format!("v{revision}"));
            until_cached(&old, revision).await;
        }
        hand_over(old, &new).await;
        drop(new);
        assert_eq!(
            open_offline(folder.path()).await.unwrap().load().name,
            format!("v{}", old_revision.max(new_revision)),
            "from {old_revision} to {new_revision}"
        );
    };
    let pairs = (1..=3).flat_map(|old| (1..=3).map(move |new| (old, new)));
    join_all(pairs.map(check)).await;
}

/// As after an accepted revert.
#[tokio::test]
async fn an_older_state_is_cached_if_a_majority_confirms_it_after_the_takeover() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = [node_at(5), node_at(1)];
    let old = open(&nodes[0], folder.path()).await;
    let new = open(&nodes[1], folder.path()).await;
    hand_over(old, &new).await;
    until_cached(&new, 1).await;
    until_cached(&new, nodes[1].shared.write("shop/name", "v2")).await;
}

#[tokio::test]
async fn only_a_server_ends_a_denial_that_either_process_has_seen() {
    let check = async |denied: usize| {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let nodes = [node_at(1), node_at(1)];
        let old = open(&nodes[0], folder).await;
        let new = open(&nodes[1], folder).await;
        nodes[1 - denied].set_all(Behavior::NoQuorum);
        nodes[denied].set_all(Behavior::Denies);
        wait_until("the denial is on disk", async || is_marked_denied(folder)).await;
        hand_over(old, &new).await;
        let error = open_offline(folder).await.unwrap_err().to_string();
        assert!(error.contains("has denied access"), "{denied}: {error}");

        nodes[1].set_all(Behavior::Normal);
        wait_until("the denial has ended", async || !is_marked_denied(folder)).await;
    };
    join_all([0, 1].map(check)).await;
}

/// A new version may need a right that the running version does not need.
#[tokio::test]
async fn a_denied_start_does_not_block_the_cache_of_an_allowed_process_for_good() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let nodes = [node_at(1), node_at(1)];
    let _old = open(&nodes[0], folder).await;
    nodes[1].set_all(Behavior::Denies);
    let new = open_with(&nodes[1], folder, StartPolicy::default()).await;
    assert!(matches!(new, Err(ConfigError::Denied { .. })), "{new:?}");
    assert!(is_marked_denied(folder));
    wait_until("the denial has ended", async || !is_marked_denied(folder)).await;
}

#[tokio::test]
async fn the_first_change_after_the_end_of_the_other_process_is_cached_before_its_use() {
    let folder = tempfile::tempdir().unwrap();
    let node = node_at(1);
    let old = open(&node, folder.path()).await;
    let new = open(&node, folder.path()).await;
    drop(old);
    let mut paths = fs::read_dir(folder.path())
        .unwrap()
        .map(|it| it.unwrap().path());
    let lock = paths
        .find(|path| path.extension().is_some_and(|it| it == "lock"))
        .unwrap();
    wait_until("the lock is free or taken over", async || {
        new.status().cached > 0 || fs::File::open(&lock).unwrap().try_lock().is_ok()
    })
    .await;
    let revision = node.shared.write("shop/name", "v2");
    assert!(new.wait_for(revision, crate::TIMEOUT).await);
    assert_eq!(new.status().cached, revision);
}
