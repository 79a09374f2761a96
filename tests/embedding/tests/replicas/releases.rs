//! The folders that the programs in `tests/releases` have written with earlier releases open as the same cluster.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::SystemTime,
};

use holdfast_server::{
    dir::NodeDir,
    identity::{CertificateAuthority, NodeKey, authority::to_pem},
    node::Node,
};

use crate::site::{RECOVERY_SECRET, Site, TIMEOUT, color, findings, start, until};

#[tokio::test]
async fn replicas_of_earlier_releases_continue_their_cluster() {
    for archive in archives("replicas.tar.gz") {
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
    let key = NodeKey::from_pem(&fs::read_to_string(tls.join("node.key")).unwrap()).unwrap();
    let signed = ca.sign_node(
        &node.name,
        &key.public_key(),
        &node.advertise,
        SystemTime::now(),
    );
    fs::write(tls.join("node.crt"), to_pem(&signed.unwrap())).unwrap();
    fs::write(tls.join("ca.crt"), ca.certificate_pem()).unwrap();
    fs::write(tls.join("ca.key"), ca.key().to_pem().as_bytes()).unwrap();
}
