//! The caches after a recovery, a restore, or a return to older data.

use std::{fs, path::Path};

use super::{contents, offer, replica, set_limit, shop};
use crate::releases::unpack;
use crate::site::{OTHER_SECRET, SECRET, Site, TIMEOUT, recover, start};

#[tokio::test]
async fn the_last_good_state_outlasts_a_new_keyring_epoch_a_recovery_and_a_copy() {
    let (site, staging) = (Site::new(2), Site::new(1));
    let run = |index| start(replica(&site, index));
    let (first, second) = tokio::join!(run(0), run(1));
    let client = first.client().with_timeout(TIMEOUT);
    client
        .secrets()
        .put("shop/password", "hunter2")
        .await
        .unwrap();
    let config = shop(&first).without_reports().open().await.unwrap();
    assert!(offer(&first, &config, "1").await);
    assert!(!offer(&first, &config, "many").await);
    let name = || "data".parse().unwrap();
    client.transit().create(&name(), "").await.unwrap();
    client.transit().key(name(), "test").open().await.unwrap();
    client.keyring().rotate("test").await.unwrap();
    drop((first, second));
    staging.copy_folder(0, &site.dir(0));

    let copy = replica(&staging, 0).cluster(OTHER_SECRET, &staging.addresses);
    let survivor = replica(&site, 0).cluster(SECRET, &site.addresses[..1]);
    for replica in [copy, survivor] {
        recover(&replica).await;
        let node = start(replica).await;
        node.ready().await;
        let config = shop(&node).open().await.unwrap();
        assert_eq!(config.load().limit, 1);
        assert_eq!(config.load().password.as_ref().unwrap().expose(), "hunter2");
        assert!(offer(&node, &config, "2").await);
        let key = node.client().transit().key(name(), "test");
        key.open().await.unwrap();
        let folder = node.dir().path().join("client-caches/keys");
        node.shutdown().await;
        assert_eq!(contents(&folder).len(), 2, "the held keys were set aside");
    }
}

#[tokio::test]
async fn older_data_has_priority_over_the_cache_of_an_ended_history() {
    let (site, snapshot, restored) = (Site::new(1), Site::new(1), Site::new(1));
    let node = start(replica(&site, 0)).await;
    set_limit(&node.client(), "1").await;
    let backup = node.client().backups().create(None).await.unwrap().backup;
    let backup = node.dir().backups().join(backup.name);
    node.shutdown().await;
    snapshot.copy_folder(0, &site.dir(0).join("data"));
    let node = start(replica(&site, 0)).await;
    let config = shop(&node).open().await.unwrap();
    for limit in ["2", "3", "4", "5"] {
        assert!(offer(&node, &config, limit).await);
    }
    node.shutdown().await;

    replica(&restored, 0).restore(backup).await.unwrap();
    let caches = |site: &Site| site.dir(0).join("client-caches");
    let copy = Site::new(1);
    copy.copy_folder(0, &caches(&site));
    fs::rename(copy.dir(0), caches(&restored)).unwrap();
    fs::remove_dir_all(site.dir(0).join("data")).unwrap();
    fs::rename(snapshot.dir(0), site.dir(0).join("data")).unwrap();
    for site in [site, restored] {
        let node = start(replica(&site, 0)).await;
        node.ready().await;
        let config = shop(&node).open().await.unwrap();
        assert_eq!((config.load().limit, config.status().problem), (1, None));
        assert!(!offer(&node, &config, "many").await);
        drop(node);
        let node = start(replica(&site, 0)).await;
        node.ready().await;
        assert_eq!(shop(&node).open().await.unwrap().load().limit, 1);
    }
}

#[tokio::test]
async fn folders_of_an_earlier_release_get_caches() {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../releases");
    let site = unpack(&releases.join("8113dfc4/replicas.tar.gz"));
    let run = |index| start(replica(&site, index));
    let (first, second) = tokio::join!(run(0), run(1));
    set_limit(&first.client(), "1").await;
    let config = shop(&first).open().await.unwrap();
    assert!(!offer(&first, &config, "many").await);
    drop((first, second));
    assert_eq!(shop(&run(0).await).open().await.unwrap().load().limit, 1);
}
