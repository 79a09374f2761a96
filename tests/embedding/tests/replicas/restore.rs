//! A call of `restore` may stay in a program, but never passes for the restore of another backup.

use std::{fs, path::PathBuf};

use holdfast_server::node::Node;

use crate::site::{RECOVERY_SECRET, Site, color, start};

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
