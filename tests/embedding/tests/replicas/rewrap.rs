//! A rewrap used to trust its own copy of the key. Right after a rotation it wrote the old version again, whose retirement then
//! lost the data.

use std::{thread, time::Duration};

use holdfast_server::{
    client::{
        Client,
        transit::{TransitError, TransitKey, TransitName},
    },
    node::Node,
};
use tokio::task::JoinSet;

use crate::site::{RECOVERY_SECRET, Site, TIMEOUT, in_time, start, until};

#[tokio::test]
async fn a_rewrap_right_after_a_rotation_never_writes_the_old_version() {
    let site = Site::new(1);
    let node = run(&site, 0).await;
    let (client, key, mut row) = prepare(&node).await;
    for is_at_once in [false, true, false, true] {
        let newest = rotate_unnoticed(&client, is_at_once);
        row = in_time(async {
            loop {
                match key.rewrap(&row, b"row").await {
                    Err(TransitError::NotPossible(why)) if !is_at_once => {
                        assert!(why.contains("still waits"), "{why}");
                    }
                    rewrapped => return rewrapped.unwrap(),
                }
            }
        })
        .await;
        assert_eq!(TransitKey::version_of(&row), Some(newest));
        until("the retirement", async || {
            let transit = client.transit();
            transit.retire(&name(), newest - 1, "").await.is_ok()
        })
        .await;
    }
    let later = client.transit().key(name(), "test").open().await.unwrap();
    assert_eq!(later.decrypt(&row, b"row").await.unwrap().expose(), b"4711");
}

#[tokio::test]
async fn a_rewrap_does_not_share_a_question_from_before_the_rotation() {
    let site = Site::new(1);
    let node = run(&site, 0).await;
    let (client, key, row) = prepare(&node).await;
    let mut others = JoinSet::new();
    for _ in 0..8 {
        let (key, row) = (key.clone(), row.clone());
        others.spawn(async move {
            loop {
                drop(key.rewrap(&row, b"row").await);
            }
        });
    }
    for _ in 0..10 {
        tokio::task::yield_now().await;
        let newest = rotate_unnoticed(&client, true);
        let rewrapped = key.rewrap(&row, b"row").await.unwrap();
        assert_eq!(TransitKey::version_of(&rewrapped), Some(newest));
    }
}

#[tokio::test]
async fn a_rewrap_fails_without_a_majority_while_encryption_goes_on() {
    let site = Site::new(2);
    let (first, second) = tokio::join!(run(&site, 0), run(&site, 1));
    let (.., row) = prepare(&first).await;
    first.shutdown().await;
    drop(second);

    let first = run(&site, 0).await;
    let client = first.client().with_timeout(Duration::from_secs(2));
    let key = client.transit().key(name(), "test").open().await.unwrap();
    let (one, other) = tokio::join!(key.rewrap(&row, b"row"), key.rewrap(&row, b"row"));
    for refusal in [one.unwrap_err(), other.unwrap_err()] {
        assert!(matches!(refusal, TransitError::Read(_)), "{refusal}");
    }
    key.encrypt(b"new", b"").await.unwrap();
    let malformed = key.rewrap("4711", b"row").await;
    assert!(matches!(malformed, Err(TransitError::Malformed)));

    let _second = run(&site, 1).await;
    until("a rewrap", async || key.rewrap(&row, b"row").await.is_ok()).await;
}

async fn run(site: &Site, index: usize) -> Node {
    start(site.replica(index).recovery_secret(RECOVERY_SECRET)).await
}

fn name() -> TransitName {
    "data".parse().unwrap()
}

/// Creates the key, and encrypts a row.
async fn prepare(node: &Node) -> (Client, TransitKey, String) {
    let client = node.client().with_timeout(TIMEOUT);
    client.transit().create(&name(), "").await.unwrap();
    let key = client.transit().key(name(), "test").open().await.unwrap();
    let row = key.encrypt(b"4711", b"row").await.unwrap();
    (client, key, row)
}

/// Blocks the only thread of the test's runtime, so that no handle learns of the new version before the next call.
fn rotate_unnoticed(client: &Client, is_at_once: bool) -> u32 {
    let transit = client.transit();
    let rotation = async move {
        let newest = transit.rotate(&name(), "").await.unwrap();
        if is_at_once {
            transit.activate(&name(), "").await.unwrap();
        }
        newest
    };
    let elsewhere = thread::spawn(|| tokio::runtime::Runtime::new().unwrap().block_on(rotation));
    elsewhere.join().unwrap()
}
