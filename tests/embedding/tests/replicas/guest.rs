//! What a replica may cost the program that contains it.

use std::{
    pin::pin,
    task::{Context as TaskContext, Poll, Waker},
};

use holdfast_server::client::{
    Client, Consistency, Context, ReadError, ReadOptions, Reason, Recipe, WriteError,
};
use tokio::runtime::Runtime;

use crate::site::{RECOVERY_SECRET, Site, in_time, start, until};

const LOCAL: ReadOptions = ReadOptions {
    consistency: Consistency::Local,
    revision: None,
};

#[tokio::test]
async fn kept_handles_hold_neither_the_folder_nor_the_node() {
    let site = Site::new(1);
    for is_clean in [true, false, true] {
        let node = start(site.replica(0)).await;
        let (health, client) = (node.health(), node.client());
        client.put("color", "red").await.unwrap();
        let mirror = client.mirror("").await.unwrap();
        let backups = client.backups();
        let mut backup = pin!(backups.create(None));
        assert!(poll_once(&mut backup).is_pending());
        if is_clean {
            node.shutdown().await;
        } else {
            drop(node);
        }
        assert_eq!(health.ready().unwrap_err(), "the node has stopped");
        assert!(!health.has_quorum());
        let read = client.get_with("color", LOCAL).await;
        assert!(matches!(read, Err(ReadError::Refused { .. })), "{read:?}");
        let written = client.put("color", "blue").await;
        assert!(
            matches!(written, Err(WriteError::Refused { .. })),
            "{written:?}"
        );
        let refused = client.mirror("").await.unwrap_err();
        assert!(matches!(refused, ReadError::Refused { .. }), "{refused:?}");
        let says_stopped = |why: String| why.contains("the node has stopped");
        until("the mirror's problem", async || {
            mirror.problem().is_some_and(says_stopped)
        })
        .await;
        drop(start(site.replica(0)).await);
        // It may have been made, but it does not wait for the node.
        drop(in_time(backup).await);
    }
}

#[tokio::test]
async fn unread_downloads_block_no_call_and_fail_when_the_node_is_gone() {
    let site = Site::new(1);
    let node = start(site.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    let client = node.client();
    for number in 0..6 {
        let value = "x".repeat(1_000_000);
        client.put(format!("large/{number}"), value).await.unwrap();
    }
    let made = client.backups().create(None).await.unwrap().backup;
    let mut downloads = Vec::new();
    for _ in 0..4 {
        let download = client.backups().fetch(made.member, &made.name).await;
        downloads.push(download.unwrap());
    }
    client.get("large/0").await.unwrap().unwrap();
    drop(node);
    while let Ok(part) = downloads[0].next().await {
        assert!(part.is_some(), "a part of a backup looks complete");
    }
}

#[tokio::test]
async fn only_a_permitted_local_read_of_a_plain_key_runs_on_the_callers_thread() {
    let site = Site::new(1);
    let node = start(site.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    let client = node.client();
    client.put("color", "red").await.unwrap();
    let (secrets, recipe) = (client.secrets(), Recipe::default());
    secrets
        .generate_if_absent("password", &recipe)
        .await
        .unwrap();
    tokio::task::yield_now().await;
    for key in ["color", "absent", "password"] {
        let usual = client.get(key).await.unwrap().map(|found| found.entry);
        let local = client.get_with(key, LOCAL).await.unwrap();
        assert_eq!(local.map(|found| found.entry), usual);
    }
    assert!(poll_once(client.get_with("color", LOCAL)).is_ready());
    let yields = (0..1_000).any(|_| poll_once(client.get_with("color", LOCAL)).is_pending());
    assert!(yields, "a loop of reads would starve other tasks");

    client.access().revoke("client/embedded").await.unwrap();
    let read = client.get_with("color", LOCAL).await;
    assert!(matches!(read, Err(ReadError::Denied { .. })), "{read:?}");
}

#[test]
fn a_client_works_in_a_later_runtime_or_says_at_once_why_not() {
    let site = Site::new(1);
    let first = Runtime::new().unwrap();
    let node = first.block_on(start(site.replica(0)));
    let context = Context::load(site.dir(0).join("context/admin.toml")).unwrap();
    let remote = first.block_on(Client::connect(&context)).unwrap();
    let mirror = first.block_on(node.client().mirror("")).unwrap();
    assert_eq!(mirror.problem(), None);
    drop(first);
    assert!(mirror.problem().unwrap().contains("runtime"));
    let embedded = node.client();
    Runtime::new().unwrap().block_on(async {
        embedded.put("color", "red").await.unwrap();
        let written = remote.put("color", "blue").await;
        assert!(
            matches!(&written, Err(WriteError::Refused { .. })),
            "{written:?}"
        );
        assert!(written.unwrap_err().to_string().contains("runtime"));
        let refused = in_time(remote.mirror("")).await.unwrap_err();
        assert!(matches!(refused, ReadError::Refused { .. }), "{refused:?}");
        assert!(refused.to_string().contains("runtime"));
    });
}

#[tokio::test]
async fn a_request_that_cannot_be_sent_is_too_large() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let written = node.client().put("large", "x".repeat(20_000_000)).await;
    let Err(WriteError::Refused { reason, .. }) = written else {
        panic!("{written:?}");
    };
    assert_eq!(reason, Reason::TooLarge);
}

fn poll_once<F: Future>(future: F) -> Poll<F::Output> {
    pin!(future).poll(&mut TaskContext::from_waker(Waker::noop()))
}
