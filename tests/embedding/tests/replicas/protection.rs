//! A folder alone opens nothing, if its replica gets the cluster secret and the recovery secret.

mod asides;
mod histories;
mod passphrases;
mod spellings;

use std::{fs, net::TcpListener};

use holdfast_server::{Embedded, Node};

use crate::{
    folders::{
        files, opens_alone, opens_with_cluster_secret, opens_with_recovery_secret, recovery_set,
    },
    site::{
        OTHER_SECRET, RECOVERY_SECRET, SECRET, Site, TIMEOUT, findings, in_time, recover, refusal,
        start, until,
    },
};

#[tokio::test]
async fn a_conversion_that_was_killed_after_any_step_is_completed() {
    let (before, after) = (unprotected().await, Site::new(1));
    after.copy_folder(0, &before.dir(0));
    let at = |site: &Site| {
        let replica = Embedded::new(site.dir(0)).listen(&before.addresses[0]);
        let replica = replica.cluster(SECRET, &before.addresses);
        replica.recovery_secret(RECOVERY_SECRET)
    };
    start(at(&after)).await.shutdown().await;

    let steps = [
        "keyring/node.key",
        "tls/node.key",
        "tls/ca.key",
        "context/admin.key",
    ];
    for done in 1..=steps.len() {
        let killed = Site::new(1);
        killed.copy_folder(0, &before.dir(0));
        for name in &steps[..done] {
            let file = killed.dir(0).join(name);
            match fs::read(after.dir(0).join(name)) {
                Ok(converted) => fs::write(file, converted).unwrap(),
                Err(_) => fs::remove_file(file).unwrap(),
            }
        }
        fs::write(killed.dir(0).join("tls/ca.key.new"), "holdfast sealed").unwrap();
        let node = start(at(&killed)).await;
        assert_eq!(password(&node).await, b"hunter2");
        node.shutdown().await;
        assert!(!opens_alone(&killed.dir(0)), "after {done} steps");
    }

    // The folder remembers its protection, so nobody can put the old file back.
    let key = |site: &Site| site.dir(0).join("keyring/node.key");
    fs::copy(key(&before), key(&after)).unwrap();
    assert!(refusal(at(&after)).await.contains("who replaced the file"));
}

#[tokio::test]
async fn a_failed_start_converts_nothing_and_a_failed_write_stops_no_start() {
    let site = unprotected().await;
    let replica = site.replica(0).recovery_secret(RECOVERY_SECRET);
    let keys = || ["keyring", "tls", "context"].map(|name| files(&site.dir(0).join(name)));
    let before = keys();
    let busy = TcpListener::bind(&site.addresses[0]).unwrap();
    assert!(refusal(replica.clone()).await.contains("cannot listen"));
    assert!(keys() == before);
    drop(busy);

    let obstacle = site.dir(0).join("keyring/node.key.new");
    fs::create_dir(&obstacle).unwrap();
    let node = start(replica).await;
    assert_eq!(password(&node).await, b"hunter2");
    let finding = async || findings(&node, "folder-unprotected").await;
    assert!(finding().await.contains("could not write"));
    fs::remove_dir(obstacle).unwrap();
    until("the conversion", async || finding().await.is_empty()).await;
    node.shutdown().await;
    assert!(!opens_alone(&site.dir(0)));
}

#[tokio::test]
async fn every_folder_follows_a_new_recovery_key_also_one_that_was_off() {
    let site = Site::new(3);
    let replica = |index, secret| site.replica(index).recovery_secret(secret);
    let run = |index| start(replica(index, RECOVERY_SECRET));
    let (first, _second, third) = tokio::join!(run(0), run(1), run(2));
    third.shutdown().await;
    let new = replica(0, OTHER_SECRET);
    in_time(new.replace_recovery_key(&first)).await.unwrap();
    assert!(opens_with_recovery_secret(&site.dir(0), OTHER_SECRET));

    let _third = start(replica(2, OTHER_SECRET)).await;
    for folder in [1, 2].map(|index| site.dir(index)) {
        let has_followed = async || opens_with_recovery_secret(&folder, OTHER_SECRET);
        until("the new recovery key", has_followed).await;
        assert!(!opens_with_recovery_secret(&folder, RECOVERY_SECRET));
        assert!(opens_with_cluster_secret(&folder, SECRET));
    }
}

#[tokio::test]
async fn a_replica_whose_data_is_behind_does_not_go_back_to_a_leaked_recovery_secret() {
    let site = Site::new(2);
    let replica = |index, secret| site.replica(index).recovery_secret(secret);
    let run = |index| start(replica(index, RECOVERY_SECRET));
    let (first, second) = tokio::join!(run(0), run(1));
    second.shutdown().await;
    let behind = Site::new(1);
    behind.copy_folder(0, &site.dir(1));
    let second = run(1).await;
    let new = replica(1, OTHER_SECRET);
    in_time(new.replace_recovery_key(&second)).await.unwrap();
    drop((first, second));

    // As after a loss of power before the replica had stored that the replacement was committed.
    let data = site.dir(1).join("data");
    fs::remove_dir_all(&data).unwrap();
    fs::rename(behind.dir(0).join("data"), data).unwrap();
    start(new).await.shutdown().await;
    assert!(!opens_with_recovery_secret(&site.dir(1), RECOVERY_SECRET));
    assert!(opens_with_recovery_secret(&site.dir(1), OTHER_SECRET));
}

#[tokio::test]
async fn a_copy_asks_only_for_the_recovery_secret_of_its_original() {
    let (original, staging) = (Site::new(1), Site::new(1));
    let node = start(original.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    node.client()
        .secrets()
        .put("password", "hunter2")
        .await
        .unwrap();
    let id = node.dir().configuration().cluster_id.clone();
    node.shutdown().await;
    staging.copy_folder(0, &original.dir(0));

    let copy = staging.replica(0).cluster(OTHER_SECRET, &staging.addresses);
    let own = copy
        .clone()
        .recovery_secret("the recovery secret of staging, long enough");
    let refused_recovery = own.recover().await.err().unwrap().to_string();
    for why in [refusal(own).await, refused_recovery] {
        assert!(why.contains("recovery secret of the original"), "{why}");
        assert!(!why.contains("cluster secret"), "{why}");
    }

    let copy = copy.recovery_secret(RECOVERY_SECRET);
    recover(&copy).await;
    let folder = staging.dir(0);
    assert!(!opens_alone(&folder) && !opens_with_cluster_secret(&folder, SECRET));
    let node = start(copy).await;
    assert_ne!(node.dir().configuration().cluster_id, id);
    assert_eq!(password(&node).await, b"hunter2");
}

#[tokio::test]
async fn a_folder_does_not_ask_for_the_recovery_secret_that_it_was_given() {
    let site = Site::new(1);
    let node = start(site.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    node.shutdown().await;
    // The folder runs with another recovery secret, but keeps the verified key.
    let replica = site.replica(0).recovery_secret(OTHER_SECRET);
    start(replica.clone()).await.shutdown().await;

    let why = refusal(replica.cluster(format!("new {SECRET}"), &site.addresses)).await;
    let needed = format!("last ran (set {})", recovery_set(RECOVERY_SECRET));
    let given = format!("has another key (set {})", recovery_set(OTHER_SECRET));
    assert!(why.contains(&needed) && why.contains(&given), "{why}");
}

#[tokio::test]
async fn new_folders_are_protected_before_their_first_start() {
    let (site, elsewhere) = (Site::new(1), Site::new(1));
    let replica = site.replica(0).recovery_secret(RECOVERY_SECRET);
    in_time(replica.replace()).await.unwrap();
    assert!(!opens_alone(&site.dir(0)));

    let node = start(replica).await;
    let made = node.client().backups().create(None).await.unwrap();
    let restored = elsewhere.replica(0).recovery_secret(RECOVERY_SECRET);
    let backup = node.dir().backups().join(made.backup.name);
    restored.restore(backup).await.unwrap();
    assert!(!opens_alone(&elsewhere.dir(0)));
}

/// A cluster of one with a secret, whose replica has never had both secrets at once.
async fn unprotected() -> Site {
    let site = Site::new(1);
    start(site.replica(0)).await.shutdown().await;
    let unlisted = Embedded::new(site.dir(0)).recovery_secret(RECOVERY_SECRET);
    let node = start(unlisted).await;
    node.client()
        .secrets()
        .put("password", "hunter2")
        .await
        .unwrap();
    node.shutdown().await;
    assert!(opens_alone(&site.dir(0)));
    site
}

async fn password(node: &Node) -> Vec<u8> {
    let secrets = node.client().with_timeout(TIMEOUT).secrets();
    let revealed = secrets.reveal("password").await.unwrap();
    revealed.secret.expose().clone()
}
