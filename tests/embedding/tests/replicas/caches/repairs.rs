//! The caches after a recovery, a restore, or a return to older data.

use std::{fs, path::Path};

use holdfast_server::client::admin::ReportState;

use super::{contents, offer, replica, set_limit, shop};
use crate::releases::unpack;
use crate::site::{OTHER_SECRET, SECRET, Site, TIMEOUT, recover, refusal, start, until};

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
async fn a_cache_that_is_newer_than_the_data_stops_the_start_and_outlasts_the_recovery() {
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
    let before = contents(&caches(&site));
    for _ in 0..2 {
        let why = refusal(replica(&site, 0)).await;
        assert!(why.contains("lost acknowledged writes"), "{why}");
    }
    let recovery = replica(&site, 0).recover().await.unwrap();
    assert!(recovery.is_needed());
    let kept = recovery
        .apply()
        .await
        .unwrap()
        .old_data
        .join("client-caches");
    assert!(contents(&kept).values().eq(before.values()));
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
async fn a_restored_program_starts_with_the_last_good_settings_of_its_backup() {
    let site = Site::new(1);
    let mut node = start(replica(&site, 0)).await;
    let secrets = node.client().secrets();
    secrets.put("shop/password", "good").await.unwrap();
    let mut config = shop(&node).open().await.unwrap();
    assert!(offer(&node, &config, "45").await);
    assert!(!offer(&node, &config, "1h").await);
    secrets.put("shop/password", "later").await.unwrap();
    // The second backup is made while the first restore still runs with the last good settings.
    for _ in 0..2 {
        until("the report", async || {
            let reports = node.client().fleet().list("shop/").await.unwrap().entries;
            reports
                .iter()
                .any(|it| it.report.state == ReportState::Rejected)
        })
        .await;
        let made = node.client().backups().create(None).await.unwrap().backup;
        let backup = node.dir().backups().join(made.name);
        node.shutdown().await;
        fs::write(site.dir(0).join("tls/node.key"), "").unwrap();

        replica(&site, 0).restore(backup).await.unwrap();
        node = start(replica(&site, 0)).await;
        config = shop(&node).open().await.unwrap();
        assert_eq!(config.load().limit, 45);
        assert_eq!(config.load().password.as_ref().unwrap().expose(), "good");
        assert!(config.status().rejected.is_some());
    }
    assert!(site.dir(0).join("damaged-2/data/log").is_dir());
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
