//! Named keys follow the replica, and its folder holds what the replica may lose.

use std::fs;

use holdfast_server::{
    client::transit::{TransitKey, TransitName},
    node::Node,
};

use super::{contents, replica};
use crate::site::{Site, TIMEOUT, start, until};

fn name() -> TransitName {
    "data".parse().unwrap()
}

async fn open(node: &Node) -> TransitKey {
    let key = node.client().transit().key(name(), "test");
    key.open().await.unwrap()
}

async fn rotate(node: &Node) {
    let transit = node.client().with_timeout(TIMEOUT).transit();
    transit.rotate(&name(), "").await.unwrap();
    transit.activate(&name(), "").await.unwrap();
}

fn marks(site: &Site) -> usize {
    let files = fs::read_dir(site.dir(0).join("client-caches/keys")).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == "used"))
        .count()
}

#[tokio::test]
async fn a_lone_replica_encrypts_with_its_newest_version_and_marks_it() {
    let site = Site::new(2);
    let run = |index| start(replica(&site, index));
    let (first, second) = tokio::join!(run(0), run(1));
    first.client().transit().create(&name(), "").await.unwrap();
    let old = open(&first).await.encrypt(b"old", b"").await.unwrap();
    rotate(&first).await;
    first.client().transit().get(&name()).await.unwrap();
    first.shutdown().await;
    drop(second);

    let first = run(0).await;
    let (key, twin) = tokio::join!(open(&first), open(&first));
    let new = key.encrypt(b"new", b"").await.unwrap();
    assert_eq!((TransitKey::version_of(&new), marks(&site)), (Some(2), 1));
    assert_eq!(twin.decrypt(&old, b"").await.unwrap().expose(), b"old");
    let _second = run(1).await;
    until("the end of the mark", async || marks(&site) == 0).await;

    drop(first);
    let files = contents(&site.dir(0));
    until("the refusal", async || {
        key.encrypt(b"late", b"").await.is_err()
    })
    .await;
    let why = key.encrypt(b"late", b"").await.unwrap_err().to_string();
    assert!(why.contains("the node has stopped"), "{why}");
    assert_eq!(key.decrypt(&new, b"").await.unwrap().expose(), b"new");
    assert!(contents(&site.dir(0)) == files);
}

#[tokio::test]
async fn a_version_that_the_replica_has_lost_still_decrypts_and_a_retired_one_does_not() {
    let (site, snapshot) = (Site::new(1), Site::new(1));
    let node = start(replica(&site, 0)).await;
    node.client().transit().create(&name(), "").await.unwrap();
    let retired = open(&node).await.encrypt(b"retired", b"").await.unwrap();
    rotate(&node).await;
    let (key, twin) = (open(&node).await, open(&node).await);
    let transit = node.client().transit();
    until("the retirement", async || {
        transit.retire(&name(), 1, "").await.is_ok()
    })
    .await;
    for key in [key, twin] {
        until("its end", async || {
            key.decrypt(&retired, b"").await.is_err()
        })
        .await;
    }
    node.shutdown().await;
    snapshot.copy_folder(0, &site.dir(0).join("data"));

    let node = start(replica(&site, 0)).await;
    rotate(&node).await;
    let lost = open(&node).await.encrypt(b"lost", b"").await.unwrap();
    node.shutdown().await;
    fs::remove_dir_all(site.dir(0).join("data")).unwrap();
    fs::rename(snapshot.dir(0), site.dir(0).join("data")).unwrap();

    let node = start(replica(&site, 0)).await;
    let key = open(&node).await;
    assert_eq!(key.decrypt(&lost, b"").await.unwrap().expose(), b"lost");
    assert!(key.decrypt(&retired, b"").await.is_err());
    let new = key.encrypt(b"new", b"").await.unwrap();
    assert_eq!(TransitKey::version_of(&new), Some(2));
}
