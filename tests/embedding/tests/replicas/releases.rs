//! The folders that the programs in `tests/releases` have written with earlier releases open as the same cluster.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::SystemTime,
};

use holdfast_server::{
    client::{Config, ConfigBuilder, Secret},
    internal::{
        dir::NodeDir,
        identity::{CertificateAuthority, PublicKey, authority::to_pem, public_key_of},
    },
    node::Node,
};
use serde::Deserialize;
use serde_json::json;
use tokio_rustls::rustls::pki_types::{CertificateDer, pem::PemObject as _};

use crate::{
    folders::opens_alone,
    site::{RECOVERY_SECRET, Site, TIMEOUT, color, findings, start, until},
};

#[tokio::test]
async fn replicas_of_earlier_releases_continue_their_cluster() {
    for archive in clusters() {
        eprintln!("opening {}", archive.display());
        let site = unpack(&archive);
        let recorded = fs::read_to_string(site.dir(0).with_file_name("identity")).unwrap();
        let replica = |index| site.replica(index).recovery_secret(RECOVERY_SECRET);
        let run = |index| start(replica(index));
        let nodes: [_; 3] = tokio::join!(run(0), run(1), run(2)).into();
        for node in &nodes {
            node.ready_within(TIMEOUT).await.unwrap();
            assert!(!node.is_new_cluster().await);
            assert_eq!(identity(node).await, recorded);
            assert_has_content(node).await;
            assert!(!node.dir().path().join("context").exists());
        }
        let client = nodes[2].client().with_timeout(TIMEOUT);
        client.put("color", "blue").await.unwrap();
        assert_eq!(color(&nodes[0]).await, "blue");

        // The recovery secret still gives the key that the release has derived from it.
        let made = client.backups().create(Some(nodes[2].replica().id())).await;
        let backup = nodes[2].dir().backups().join(made.unwrap().backup.name);
        let elsewhere = Site::new(1);
        let restored = elsewhere.replica(0).recovery_secret(RECOVERY_SECRET);
        restored.restore(backup).await.unwrap();

        drop(nodes);
        assert!((0..3).all(|index| !opens_alone(&site.dir(index))));
    }
}

#[tokio::test]
async fn replicas_of_earlier_releases_continue_without_any_one_of_them() {
    for archive in clusters() {
        for (lost, [one, other]) in [(0, [1, 2]), (1, [0, 2]), (2, [0, 1])] {
            eprintln!("opening {} without replica {lost}", archive.display());
            let site = unpack(&archive);
            site.lose_folder(lost);
            let run = |index| start(site.replica(index).recovery_secret(RECOVERY_SECRET));
            let nodes: [_; 2] = tokio::join!(run(one), run(other)).into();
            for node in &nodes {
                node.ready_within(TIMEOUT).await.unwrap();
                assert_has_content(node).await;
            }
            let client = nodes[0].client().with_timeout(TIMEOUT);
            client.put("color", "blue").await.unwrap();
            assert_eq!(color(&nodes[1]).await, "blue");
        }
    }
}

/// The stored settings are invalid, and no instance has reported, so only the caches have settings that work.
#[tokio::test]
async fn caches_of_earlier_releases_start_a_program_without_a_quorum() {
    for archive in archives("caches.tar.gz") {
        eprintln!("opening {}", archive.display());
        let site = unpack(&archive);
        let alone = start(site.replica(0).recovery_secret(RECOVERY_SECRET)).await;
        for config in open_both_caches(&site, &alone).await {
            assert_is_saved_form(&config, 2);
            assert!(!config.status().confirmed);
        }
        assert_has_no_flags(&alone).await;
    }
}

#[tokio::test]
async fn forms_that_earlier_releases_have_saved_keep_their_meaning() {
    for archive in archives("caches.tar.gz") {
        eprintln!("opening {}", archive.display());
        let site = unpack(&archive);
        let run = |index| start(site.replica(index).recovery_secret(RECOVERY_SECRET));
        let nodes: [_; 3] = tokio::join!(run(0), run(1), run(2)).into();
        nodes[0].ready_within(TIMEOUT).await.unwrap();
        let configs = open_both_caches(&site, &nodes[0]).await;
        for config in &configs {
            assert_is_saved_form(config, 2);
            until("the rejection", async || config.status().rejected.is_some()).await;
        }

        let client = nodes[0].client().with_timeout(TIMEOUT);
        let repaired = client.put("shop/limit", 3).await.unwrap().revision.get();
        // This replica has no cache, so it reads the markers from the store.
        nodes[1].ready_within(TIMEOUT).await.unwrap();
        let uncached = shop(&nodes[1]).open().await.unwrap();
        for config in configs.iter().chain([&uncached]) {
            assert!(config.wait_for(repaired, TIMEOUT).await);
            assert_is_saved_form(config, 3);
        }
        assert_has_no_flags(&nodes[1]).await;
    }
}

/// The release has encrypted with retired versions in an outage. The cluster has learned of that for only one of the keys.
#[tokio::test]
async fn versions_that_earlier_releases_have_marked_still_decrypt() {
    for archive in archives("marks.tar.gz") {
        eprintln!("opening {}", archive.display());
        let site = unpack(&archive);
        let run = |index| start(site.replica(index).recovery_secret(RECOVERY_SECRET));
        let nodes: [_; 3] = tokio::join!(run(0), run(1), run(2)).into();
        nodes[0].ready_within(TIMEOUT).await.unwrap();
        let transit = nodes[0].client().with_timeout(TIMEOUT).transit();
        let file = |name: &str| site.dir(0).with_file_name(name);
        for name in ["reported", "unreported"] {
            let key = transit.key(name.parse().unwrap(), "test");
            let key = key.cache(file("cache")).open().await.unwrap();
            // Without the mark, the client would now have dropped its version.
            until("the finding", async || {
                let lost = findings(&nodes[0], "key-lost").await;
                lost.contains(&format!("return-keys holdfast/transit/{name}/"))
            })
            .await;
            let ciphertext = fs::read_to_string(file(name)).unwrap();
            assert!(ciphertext.starts_with("vault:v1:"));
            let plaintext = key.decrypt(&ciphertext, b"").await.unwrap();
            assert_eq!(plaintext.expose(), b"4711");
        }
    }
}

#[tokio::test]
async fn lists_with_secrets_of_earlier_releases_are_read_from_the_cache_and_the_store() {
    for archive in archives("lists.tar.gz") {
        eprintln!("opening {}", archive.display());
        let site = unpack(&archive);
        let run = |index| start(site.replica(index).recovery_secret(RECOVERY_SECRET));
        let alone = run(0).await;
        assert_has_accounts(&alone).await;

        let uncached = run(1).await;
        uncached.ready_within(TIMEOUT).await.unwrap();
        assert_has_accounts(&uncached).await;
    }
}

/// The settings of `write_lists.rs`.
#[derive(Deserialize)]
struct Mail {
    accounts: Vec<Account>,
}

#[derive(Deserialize)]
struct Account {
    user: String,
    password: Secret<String>,
}

async fn assert_has_accounts(node: &Node) {
    let mail = node.client().config::<Mail>("mail/").reveal("test");
    let mail = mail.without_reports().open().await.unwrap().load_full();
    let accounts = mail.accounts.iter();
    let logins = Vec::from_iter(accounts.map(|it| format!("{}:{}", it.user, it.password.expose())));
    assert_eq!(logins, ["ann:hunter2", "bob:hunter3"]);
}

/// The settings of `write_caches.rs`.
#[derive(Deserialize)]
struct Shop {
    limit: u32,
    password: Option<Secret<String>>,
    proxy: Option<String>,
    mirrors: BTreeMap<String, String>,
}

fn shop(node: &Node) -> ConfigBuilder<Shop> {
    let builder = node.client().config("shop/").reveal("test");
    let defaults = json!({"proxy": "proxy.example"});
    builder.defaults(defaults).without_reports()
}

/// Opens the settings with the caches in the replica's folder, and with a folder of the program.
async fn open_both_caches(site: &Site, node: &Node) -> [Config<Shop>; 2] {
    let own_folder = site.dir(0).with_file_name("cache");
    [
        shop(node).open().await.unwrap(),
        shop(node).cache(own_folder).open().await.unwrap(),
    ]
}

/// Without their markers, `proxy` would have its default, and `mirrors` would be missing.
fn assert_is_saved_form(config: &Config<Shop>, limit: u32) {
    let shop = config.load();
    assert_eq!(shop.limit, limit);
    assert_eq!(shop.password.as_ref().unwrap().expose(), "hunter2");
    assert_eq!(shop.proxy, None);
    assert_eq!(shop.mirrors, BTreeMap::new());
}

/// Without its marker, the empty prefix would be refused.
async fn assert_has_no_flags(node: &Node) {
    let flags = node.client().config::<BTreeMap<String, bool>>("flags/");
    let flags = flags.open().await.unwrap();
    assert!(flags.load().is_empty());
    assert_eq!(flags.status().rejected, None);
}

/// The archives with the content of `write_replicas.rs`.
fn clusters() -> Vec<PathBuf> {
    [archives("replicas.tar.gz"), archives("bootstrap.tar.gz")].concat()
}

/// The files with this name of all releases that have one.
fn archives(name: &str) -> Vec<PathBuf> {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../releases");
    let archives: Vec<_> = fs::read_dir(releases)
        .unwrap()
        .map(|release| release.unwrap().path().join(name))
        .filter(|archive| archive.exists())
        .collect();
    assert!(!archives.is_empty());
    archives
}

async fn assert_has_content(node: &Node) {
    let client = node.client().with_timeout(TIMEOUT);
    assert_eq!(color(node).await, "red");
    let password = client.secrets().reveal("password").await.unwrap();
    assert_eq!(password.secret.expose(), b"hunter2");
    let card: String = client.get_as("card").await.unwrap().unwrap();
    let key = client.transit().key("data".parse().unwrap(), "test");
    let key = key.open().await.unwrap();
    assert_eq!(key.decrypt(&card, b"").await.unwrap().expose(), b"4711");
}

/// The ids of the cluster and of its members.
async fn identity(node: &Node) -> String {
    let client = node.client().with_timeout(TIMEOUT);
    let mut identity = format!("{}\n", node.dir().configuration().cluster_id);
    for member in client.cluster().member_list().await.unwrap().members {
        identity += &format!("{} {}\n", member.id, member.name);
    }
    identity
}

/// The recorded addresses may be in use, and the recorded certificates expire, so the folders get new ones.
pub(crate) fn unpack(archive: &Path) -> Site {
    let site = Site::new(3);
    let unpacked = Command::new("tar")
        .args(["--no-same-owner", "-xzf"])
        .arg(archive)
        .current_dir(site.dir(0).parent().unwrap())
        .status();
    assert!(unpacked.unwrap().success());
    let dirs = [0, 1, 2].map(|index| NodeDir::open_without_lock(&site.dir(index)).unwrap());
    let names = dirs.iter().map(|dir| dir.configuration().name.clone());
    let addresses: BTreeMap<_, _> = names.zip(site.addresses.clone()).collect();
    let cluster = &dirs[0].configuration().cluster_id;
    let ca = CertificateAuthority::create(cluster, SystemTime::now()).unwrap();
    for mut dir in dirs {
        dir.move_to(&addresses, None).unwrap();
        replace_ca(&dir, &ca);
    }
    site
}

/// Keeps the node's key.
fn replace_ca(dir: &NodeDir, ca: &CertificateAuthority) {
    let tls = dir.path().join("tls");
    let node = dir.configuration();
    // In a protected folder, the private key is encrypted.
    let old = CertificateDer::from_pem_file(tls.join("node.crt")).unwrap();
    let key = PublicKey::from_der(&public_key_of(&old).unwrap()).unwrap();
    let signed = ca.sign_node(&node.name, &key, &node.advertise, SystemTime::now());
    fs::write(tls.join("node.crt"), to_pem(&signed.unwrap())).unwrap();
    fs::write(tls.join("ca.crt"), ca.certificate_pem()).unwrap();
    fs::write(tls.join("ca.key"), ca.key().to_pem().as_bytes()).unwrap();
}
