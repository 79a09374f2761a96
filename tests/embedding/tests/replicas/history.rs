//! What an admin page learns about earlier changes: the history of a prefix, and why a revision is gone.

use std::fs;

use holdfast_server::client::{
    Client, RangeOptions, ReadError, Reason, Revision, WriteError,
    kv::{HistoryOptions, Operation, ReadOptions, RevealOptions, Transaction},
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use crate::site::{RECOVERY_SECRET, Site, TIMEOUT, recover, start};

/// Revision, key, and whether it is a deletion.
type Change = (Revision, String, bool);

/// Reads a history in pages of `limit` versions.
async fn history(client: &Client, name: &str, limit: u64) -> Vec<Change> {
    let mut changes = Vec::<Change>::new();
    loop {
        let options = HistoryOptions {
            limit,
            before: changes.last().map(|change| change.0),
            values: false,
        };
        let page = client.history(name, options).await.unwrap();
        for version in page.versions {
            let entry = version.entry;
            changes.push((entry.modified, entry.key.to_string(), version.deleted));
        }
        if !page.more {
            return changes;
        }
    }
}

#[tokio::test]
async fn pages_of_the_history_of_a_prefix_have_each_change_once() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client().with_timeout(TIMEOUT);
    assert_eq!(history(&client, "app/", 0).await, []);

    let (mut random, mut expected) = (StdRng::seed_from_u64(1), Vec::<Change>::new());
    for round in 0..12 {
        let mut transaction = Transaction::new();
        let mut changed = Vec::new();
        for name in ["app/a", "app/b/c", "app/d", "apple"] {
            let (key, exists) = (name.parse().unwrap(), client.get(name).await.unwrap());
            let deletes = exists.is_some() && random.random_bool(0.5);
            if deletes {
                transaction = transaction.then(Operation::delete(&key));
            } else if name == "apple" || random.random_bool(0.6) {
                transaction = transaction.then(Operation::put(&key, round));
            } else {
                continue;
            }
            changed.extend((name != "apple").then(|| (name.to_owned(), deletes)));
        }
        client.transact(transaction, "").await.unwrap();
        let page = client.range("app/", RangeOptions::default()).await;
        let revision = Revision::new(page.unwrap().revision).unwrap();
        let changes = changed.into_iter().map(|(key, is)| (revision, key, is));
        expected.splice(..0, changes);
    }
    for limit in [0, 1, 2, 5, 100] {
        assert_eq!(history(&client, "app/", limit).await, expected, "{limit}");
    }

    // Programs take an empty history as proof that a key has never existed.
    assert_eq!(history(&client, "app", 0).await, []);

    let own = client.put("app/", "a key").await.unwrap().revision;
    let only_the_key = [(own, "app/".to_owned(), false)];
    assert_eq!(history(&client, "app/", 0).await, only_the_key);
    let options = HistoryOptions {
        before: Some(own),
        ..HistoryOptions::default()
    };
    assert_eq!(client.history("app/", options).await.unwrap().versions, []);
}

#[tokio::test]
async fn a_compaction_does_not_hide_later_deletions_from_the_history_of_a_prefix() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client().with_timeout(TIMEOUT);
    let written = client.put("app/a", 1).await.unwrap().revision;
    client.compact(written).await.unwrap();
    client.delete("app/a").await.unwrap();
    let changes = history(&client, "app/", 0).await;
    assert_eq!(Vec::from_iter(changes.iter().map(|it| it.2)), [true, false]);
}

#[tokio::test]
async fn a_revision_before_a_restore_is_read_or_the_error_names_the_restore() {
    let site = Site::new(1);
    let replica = site.replica(0).recovery_secret(RECOVERY_SECRET);
    let node = start(replica.clone()).await;
    let client = node.client().with_timeout(TIMEOUT);
    client.secrets().put("app/password", "old").await.unwrap();
    let good = client.put("app/minutes", 45).await.unwrap().revision;
    client.secrets().put("app/password", "new").await.unwrap();
    client.put("app/minutes", 1).await.unwrap();
    let made = client.backups().create(None).await.unwrap().backup;
    let backup = site.dir(0).with_file_name("backup");
    fs::copy(site.dir(0).join("backups").join(made.name), &backup).unwrap();
    client.secrets().put("app/token", "lost").await.unwrap();
    let lost = client.put("app/minutes", 2).await.unwrap().revision;
    drop(node);
    site.lose_folder(0);
    replica.restore(&backup).await.unwrap();
    let node = start(replica).await;
    let client = node.client().with_timeout(TIMEOUT);

    for revision in [good, lost] {
        for message in refusals(&client, revision).await {
            assert!(message.contains("a restore from a backup"), "{message}");
        }
    }
    let reveal = async |key: &str, revision| {
        let options = RevealOptions {
            revision: Some(revision),
            ..RevealOptions::default()
        };
        client.secrets().reveal_with(key, options).await
    };
    let password = reveal("app/password", good).await.unwrap();
    assert_eq!(password.secret.expose(), b"old");
    let message = reveal("app/token", lost).await.unwrap_err().to_string();
    assert!(message.contains("a restore from a backup"), "{message}");

    let later = client.put("app/minutes", 3).await.unwrap().revision;
    let newest = client.put("app/minutes", 4).await.unwrap().revision;
    client.rollback("app/".into(), later, "").await.unwrap();
    client.compact(newest).await.unwrap();
    for message in refusals(&client, later).await {
        assert!(message.contains("was compacted"), "{message}");
    }
}

#[tokio::test]
async fn a_compaction_after_a_recovery_is_not_called_a_restore() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let old = node.client().put("app/minutes", 1).await.unwrap().revision;
    node.shutdown().await;
    recover(&site.replica(0)).await;
    let node = start(site.replica(0)).await;
    let client = node.client().with_timeout(TIMEOUT);
    let found = client.get("app/minutes").await.unwrap().unwrap();
    let newest = Revision::new(found.revision).unwrap();
    client.compact(newest).await.unwrap();
    for message in refusals(&client, old).await {
        assert!(message.contains("was compacted"), "{message}");
    }
}

/// The message of each call that takes a revision. Programs recognise all of them by the reason.
async fn refusals(client: &Client, revision: Revision) -> Vec<String> {
    let range = RangeOptions {
        revision: Some(revision),
        ..RangeOptions::default()
    };
    let key = ReadOptions {
        revision: Some(revision),
        ..ReadOptions::default()
    };
    let reads = [
        client.range_all("app/", range).await.err(),
        client.get_with("app/minutes", key).await.err(),
        client.diff("app/".into(), revision, None).await.err(),
        client.preview_rollback("app/".into(), revision).await.err(),
    ];
    let mut messages = Vec::new();
    for error in reads.map(Option::unwrap) {
        let has_oldest = matches!(
            error,
            ReadError::Compacted {
                oldest: Some(_),
                ..
            }
        );
        assert!(has_oldest, "{error:?}");
        messages.push(error.to_string());
    }
    match client.rollback("app/".into(), revision, "").await {
        Err(WriteError::Refused { reason, message }) => {
            assert_eq!(reason, Reason::Compacted);
            messages.push(message);
        }
        other => panic!("{other:?}"),
    }
    messages
}
