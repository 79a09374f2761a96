//! One start with both passphrases changes the passphrase, and a lost one costs no data.

use std::fs;

use super::{asides::put_aside, password};
use crate::{
    folders::opens_with_passphrase,
    site::{RECOVERY_SECRET, Site, in_time, refusal, start},
};

#[tokio::test]
async fn a_change_that_was_killed_after_any_step_is_completed() {
    let site = Site::new(1);
    let replica = site.replica(0).recovery_secret(RECOVERY_SECRET);
    let node = start(replica.clone().passphrase("old")).await;
    let secrets = node.client().secrets();
    secrets.put("password", "hunter2").await.unwrap();
    node.shutdown().await;
    let (folder, aside) = (site.dir(0), put_aside(&site.dir(0), &site, 1));
    let own_key = folder.join("keyring/node.key");
    let old_key = fs::read(&own_key).unwrap();

    let why = refusal(replica.clone().previous_passphrase("old")).await;
    assert!(why.contains("no new one"), "{why}");
    let why = refusal(replica.clone()).await;
    assert!(why.contains("`Embedded::passphrase`"), "{why}");

    let changing = replica.passphrase("new").previous_passphrase("old");
    for is_killed in [true, false, false] {
        let node = start(changing.clone()).await;
        assert_eq!(password(&node).await, b"hunter2");
        node.shutdown().await;
        assert!(opens_with_passphrase(&folder, "new") && opens_with_passphrase(&aside, "new"));
        if is_killed {
            // Between the subfolder and the node's own key.
            fs::write(&own_key, &old_key).unwrap();
        }
    }
    let why = refusal(site.replica(0).passphrase("old")).await;
    assert!(why.contains("`Embedded::previous_passphrase`"), "{why}");
}

#[tokio::test]
async fn a_backup_in_the_folder_outlasts_a_lost_passphrase() {
    let site = Site::new(1);
    let replica = site.replica(0).recovery_secret(RECOVERY_SECRET);
    let node = start(replica.clone().passphrase("forgotten")).await;
    let client = node.client();
    client.secrets().put("password", "hunter2").await.unwrap();
    let made = client.backups().create(None).await.unwrap();
    node.shutdown().await;

    let away = site.dir(0).with_file_name("away");
    fs::rename(site.dir(0), &away).unwrap();
    let replica = replica.passphrase("new");
    let backup = away.join("backups").join(made.backup.name);
    in_time(replica.restore(backup)).await.unwrap();
    assert_eq!(password(&start(replica).await).await, b"hunter2");
}
