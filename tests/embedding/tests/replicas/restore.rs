//! A call of `restore` may stay in a program, but never passes for the restore of another backup.

use std::{fs, path::PathBuf};

use holdfast_server::node::Node;

use crate::site::{OTHER_SECRET, RECOVERY_SECRET, Site, color, in_time, refusal, start, until};

async fn backup_with(node: &Node, color: &str) -> PathBuf {
    let client = node.client();
    client.put("color", color).await.unwrap();
    let made = client.backups().create(None).await.unwrap();
    node.dir().backups().join(made.backup.name)
}

#[tokio::test]
async fn a_restored_folder_refuses_another_backup() {
    let (original, site) = (Site::new(1), Site::new(1));
    let node = start(original.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    let red = backup_with(&node, "red").await;
    let blue = backup_with(&node, "blue").await;
    let replica = site.replica(0).recovery_secret(RECOVERY_SECRET);
    let file = site.dir(0).with_file_name("backup");
    fs::copy(&red, &file).unwrap();
    replica.restore(&file).await.unwrap();

    // Before the first start and after it. The content of the file counts, and not its name.
    for _ in 0..2 {
        for other in [fs::read(&blue).unwrap(), b"no backup".to_vec()] {
            fs::write(&file, other).unwrap();
            let why = replica.restore(&file).await.unwrap_err().to_string();
            assert!(
                why.contains("another backup") && why.contains("move the folder away"),
                "{why}"
            );
        }
        fs::remove_file(&file).unwrap();
        replica.restore(&file).await.unwrap();
        replica.restore(&red).await.unwrap();
        assert_eq!(color(&start(replica.clone()).await).await, "red");
    }

    // Earlier releases have not recorded the backup.
    fs::remove_file(site.dir(0).join("starts.json")).unwrap();
    replica.restore(&blue).await.unwrap();
    assert_eq!(color(&start(replica.clone()).await).await, "red");

    site.lose_folder(0);
    replica.restore(&blue).await.unwrap();
    assert_eq!(color(&start(replica).await).await, "blue");
}

#[tokio::test]
async fn only_a_damaged_folder_is_moved_aside_and_only_for_a_backup_that_opens() {
    let site = Site::new(1);
    let replica = site.replica(0).recovery_secret(RECOVERY_SECRET);
    let node = start(replica.clone()).await;
    let red = backup_with(&node, "red").await;
    node.shutdown().await;
    let (aside, key) = (
        site.dir(0).join("damaged-1"),
        site.dir(0).join("keyring/node.key"),
    );

    let stranger = site.replica(0).cluster(OTHER_SECRET, &site.addresses);
    assert!(stranger.replace().await.is_ok() && !aside.exists());
    assert!(replica.restore(&red).await.is_err() && !aside.exists());

    let whole = fs::read(&key).unwrap();
    for length in [0, 5, whole.len() / 2, whole.len() - 1] {
        fs::write(&key, &whole[..length]).unwrap();
        let why = refusal(replica.clone()).await;
        assert!(
            why.contains("node.key is damaged") && why.contains("`Embedded::restore`"),
            "{why}"
        );
    }
    // The only replica of a list would found an empty cluster.
    assert!(replica.replace().await.is_err() && !aside.exists());
    let other_key = site.replica(0).recovery_secret(OTHER_SECRET);
    assert!(other_key.restore(&red).await.is_err() && !aside.exists());

    // The file moves with the rest.
    for _ in 0..2 {
        replica.restore(&red).await.unwrap();
        assert_eq!(color(&start(replica.clone()).await).await, "red");
    }
    assert!(
        aside
            .join("backups")
            .join(red.file_name().unwrap())
            .is_file()
    );
}

#[tokio::test]
async fn a_second_restored_replica_joins_the_first_by_a_replacement() {
    let (original, site) = (Site::new(1), Site::new(2));
    let node = start(original.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    let backup = backup_with(&node, "red").await;
    let replica = |index| site.replica(index).recovery_secret(RECOVERY_SECRET);
    for index in 0..2 {
        replica(index).restore(&backup).await.unwrap();
    }
    in_time(replica(0).replace()).await.unwrap();
    assert!(!site.dir(0).join("damaged-1").exists());

    let second = tokio::spawn(replica(1).start());
    until("the first run", async || {
        let starts = fs::read_to_string(site.dir(1).join("starts.json")).unwrap();
        starts.contains(&site.addresses[1])
    })
    .await;
    second.abort();
    let first = tokio::spawn(start(replica(0)));
    until("the replacement", async || {
        // The folder is in use until the cancelled start has ended.
        drop(replica(1).replace().await);
        site.dir(1).join("damaged-1").exists()
    })
    .await;
    let (second, _first) = tokio::join!(start(replica(1)), first);
    assert_eq!(color(&second).await, "red");
}
