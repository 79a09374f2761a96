//! With a protected node key, a stolen disk has no key that the cluster accepts.

use std::{fs, path::PathBuf};

use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions,
        program::{kvctl, kvd},
    },
    releases::Release,
};

use super::{AT_ONCE, files, findings, text, until_written, voters};

fn with_passphrase(program: Option<PathBuf>) -> ClusterOptions {
    ClusterOptions {
        key_protectors: vec!["passphrase"; 2],
        environment: vec![("HOLDFAST_PASSPHRASE", "correct horse battery".to_owned())],
        program,
        ..voters(2)
    }
}

fn plaintext_keys(cluster: &Cluster, node: usize) -> Vec<PathBuf> {
    let mut all = files(cluster.dir(node));
    all.retain(|_, bytes| String::from_utf8_lossy(bytes).contains("PRIVATE KEY"));
    all.into_keys().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn no_key_lies_in_plaintext_also_after_a_new_ca_and_a_recovery() {
    let mut cluster = Cluster::start_with(with_passphrase(None)).await.unwrap();
    let context = cluster.context_file();
    let replace = [
        "ca",
        "replace",
        "--cut-off-clients",
        "--yes",
        "--timeout",
        "40s",
    ];
    assert_eq!(plaintext_keys(&cluster, 1), [] as [PathBuf; 0]);
    kvctl(&context, &replace).await.success();
    assert_eq!(plaintext_keys(&cluster, 0), [] as [PathBuf; 0]);
    let client = cluster.client().await.unwrap();
    let exposed = "operator-key-exposed".to_owned();
    assert!(!findings(&client).await.contains(&exposed));
    let left_behind = cluster.dir(0).join("context.bak");
    fs::create_dir(&left_behind).unwrap();
    fs::copy(context.with_extension("key"), left_behind.join("admin.key")).unwrap();
    assert!(findings(&client).await.contains(&exposed));

    cluster.kill_all();
    let (dir, out) = (cluster.dir(1), cluster.folder().join("thief"));
    let renew = ["operator", "renew", "--dir", text(dir), "--out", text(&out)];
    kvd(&renew).await.fails(1, &["passphrase"]);
    let recover = ["recover", "--yes", "--dir", text(dir)];
    kvd(&recover).await.fails(1, &["passphrase"]);
    cluster.recover(1, AT_ONCE).await.success();
    cluster.run(1).unwrap();
    until_written(&client, "next", "1").await;
    assert_eq!(plaintext_keys(&cluster, 1), [] as [PathBuf; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn keys_of_earlier_releases_are_protected_at_the_first_start() {
    for release in Release::all() {
        let options = with_passphrase(Some(release.program("kvd")));
        let mut cluster = Cluster::start_with(options).await.unwrap();
        let has_plaintext = ["fbba416", "ad48458"].contains(&&*release.0);
        assert_eq!(!plaintext_keys(&cluster, 1).is_empty(), has_plaintext);
        cluster.upgrade();
        for _ in 0..2 {
            cluster.kill_all();
            cluster.repair().unwrap();
            cluster.wait_until_converged().await.unwrap();
            assert_eq!(plaintext_keys(&cluster, 1), [] as [PathBuf; 0]);
        }
        cluster.add_node().await.unwrap();
    }
}
