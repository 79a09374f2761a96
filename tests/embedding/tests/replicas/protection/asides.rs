//! What a repair has moved to `damaged-N` has the protection of the folder around it.

use std::{
    fs,
    path::{Path, PathBuf},
};

use holdfast_server::internal::dir::{KeyUnlock, NodeDir};

use super::unprotected;
use crate::{
    folders::{
        files, opens_alone, opens_with_cluster_secret, opens_with_passphrase,
        opens_with_recovery_secret,
    },
    site::{OTHER_SECRET, RECOVERY_SECRET, SECRET, Site, findings, in_time, start, until},
};

#[tokio::test]
async fn a_repair_protects_what_it_moves_aside_before_the_first_start() {
    let site = unprotected().await;
    let node = start(site.replica(0)).await;
    let made = node.client().backups().create(None).await.unwrap();
    let backup = node.dir().backups().join(made.backup.name);
    node.shutdown().await;
    let (folder, aside) = (site.dir(0), site.dir(0).join("damaged-1"));
    let ca_key = ca_key(&folder);
    fs::remove_dir_all(folder.join("data/log")).unwrap();

    let replica = site.replica(0).recovery_secret(RECOVERY_SECRET);
    in_time(replica.restore(backup)).await.unwrap();
    assert!(!opens_alone(&folder) && !opens_alone(&aside));
    assert!(opens_with_recovery_secret(&aside, RECOVERY_SECRET));
    assert_eq!(self::ca_key(&aside), ca_key);
}

#[tokio::test]
async fn keys_are_encrypted_whatever_damage_their_subfolder_has() {
    let site = unprotected().await;
    let ca_key = ca_key(&site.dir(0));
    let seed = fs::read(site.dir(0).join("keyring/node.key")).unwrap()[42..74].to_vec();
    let damages: [fn(&Path); 5] = [
        |aside| cut_off(&aside.join("keyring/node.key")),
        |aside| fs::remove_dir_all(aside.join("keyring")).unwrap(),
        |aside| fs::remove_file(aside.join("node.toml")).unwrap(),
        |aside| {
            fs::remove_file(aside.join("node.toml")).unwrap();
            fs::remove_dir_all(aside.join("data")).unwrap();
        },
        |aside| {
            for name in ["tls/ca.key.damaged", "tls/node.key.new"] {
                fs::copy(aside.join("tls/ca.key"), aside.join(name)).unwrap();
            }
        },
    ];
    let original = Site::new(1);
    original.copy_folder(0, &site.dir(0));
    // An operator may have deleted some of the numbers.
    let asides = [2, 3, 5, 8, 13].map(|number| put_aside(&original.dir(0), &site, number));
    for (aside, damage) in asides.iter().zip(damages) {
        damage(aside);
    }
    let tls = site.dir(0).join("tls");
    fs::copy(tls.join("ca.key"), tls.join("ca.key.damaged")).unwrap();

    let node = start(site.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    assert_eq!(findings(&node, "folder-unprotected").await, "");
    node.shutdown().await;
    assert!(!opens_alone(&site.dir(0)));
    for (path, content) in files(&site.dir(0)) {
        let has_seed = content.windows(seed.len()).any(|it| it == seed);
        assert!(!has_seed, "{} has the node key", path.display());
    }
    for aside in asides {
        fs::copy(site.dir(0).join("node.toml"), aside.join("node.toml")).unwrap();
        assert_eq!(self::ca_key(&aside), ca_key, "{}", aside.display());
    }
}

#[tokio::test]
async fn a_subfolder_that_no_secret_opens_keeps_the_secrets_that_it_had() {
    let (site, other) = (Site::new(1), Site::new(1));
    let lost = other.replica(0).cluster(OTHER_SECRET, &other.addresses);
    start(lost.passphrase("forgotten")).await.shutdown().await;
    let replica = site.replica(0).recovery_secret(RECOVERY_SECRET);
    start(replica.clone()).await.shutdown().await;
    let aside = put_aside(&other.dir(0), &site, 1);
    let before = files(&aside);

    let node = start(replica).await;
    assert_eq!(findings(&node, "folder-unprotected").await, "");
    assert!(files(&aside) == before);
    assert!(opens_with_passphrase(&aside, "forgotten"));
}

#[tokio::test]
async fn a_subfolder_that_cannot_be_written_is_reported_and_follows_later() {
    let site = Site::new(1);
    let replica = site.replica(0).recovery_secret(RECOVERY_SECRET);
    start(replica.clone()).await.shutdown().await;
    let aside = put_aside(&site.dir(0), &site, 1);
    let obstacle = aside.join("keyring/node.key.new");
    fs::create_dir(&obstacle).unwrap();

    let node = start(replica.cluster(OTHER_SECRET, &site.addresses)).await;
    assert!(!opens_with_cluster_secret(&site.dir(0), SECRET));
    let finding = async || findings(&node, "folder-unprotected").await;
    assert!(finding().await.contains("damaged-1"));
    fs::remove_dir(obstacle).unwrap();
    until("the conversion", async || finding().await.is_empty()).await;
    assert!(opens_with_cluster_secret(&aside, OTHER_SECRET));
    assert!(!opens_with_cluster_secret(&aside, SECRET));
}

/// Copies a folder to where a repair of the site's first replica would have left it.
pub(super) fn put_aside(folder: &Path, site: &Site, number: usize) -> PathBuf {
    let copy = Site::new(1);
    copy.copy_folder(0, folder);
    let aside = site.dir(0).join(format!("damaged-{number}"));
    fs::rename(copy.dir(0), &aside).unwrap();
    aside
}

/// As the commands for a stopped node read it with the cluster secret.
fn ca_key(folder: &Path) -> String {
    let mut dir = NodeDir::open_without_lock(folder).unwrap();
    dir.unlock_with(KeyUnlock::of_secrets(Some(SECRET), None));
    dir.authority().unwrap().key().to_pem().to_string()
}

fn cut_off(file: &Path) {
    let whole = fs::read(file).unwrap();
    fs::write(file, &whole[..whole.len() - 1]).unwrap();
}
