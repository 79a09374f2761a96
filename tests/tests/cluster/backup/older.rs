//! Backups of earlier versions can be restored.
//!
//! The data is in `tests/releases/prerelease`; `tests/releases/README.md` describes its files.

use std::fs;

use holdfast_tests::{
    harness::{Cluster, ClusterOptions, program::kvctl, wait},
    releases,
};

use super::{TIMEOUT, kvctl_json, text};

const FILE: &str = "golden.backup";
const SHARES: &str = "shares.txt";
const AUTHORITY: &str = "ca.crt";
/// What `etcdctl snapshot save` received from versions without backups for it.
const ETCD_SNAPSHOT: &str = "etcd.snapshot";

async fn of_one() -> Cluster {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    Cluster::start_with(options).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_of_earlier_versions_are_restored_with_history_and_secrets() {
    let mut cluster = of_one().await;
    let mut count = 0;
    for version in fs::read_dir(releases::prerelease_folder()).unwrap() {
        let version = version.unwrap().path();
        let file = |name| text(&version.join(name)).to_owned();
        let (from, shares, authority) = (file(FILE), file(SHARES), file(AUTHORITY));
        let arguments = ["--from", &from, "--shares-file", &shares];
        cluster.destroy_all().unwrap();
        let arguments = [&arguments[..], &["--authority", &authority]].concat();
        cluster.restore(&arguments).await.unwrap();
        let context = cluster.context_file();
        let history = kvctl_json(&context, &["history", "app/mode"]).await;
        let versions = history["versions"].as_array().unwrap();
        let values: Vec<_> = versions.iter().map(|one| &one["value"]).collect();
        assert_eq!(values, ["second", "first"], "{}", version.display());
        let opened = wait::until("the secret to open", TIMEOUT, || async {
            let get = ["-o", "raw", "secret", "get", "app/password"];
            let ran = kvctl(&context, &get).await;
            (ran.code == Some(0)).then_some(ran.stdout)
        });
        assert_eq!(opened.await.unwrap(), "golden", "{}", version.display());

        let snapshot = version.join(ETCD_SNAPSHOT);
        if snapshot.exists() {
            cluster.destroy_all().unwrap();
            let signed = ["--from", text(&snapshot), "--authority", &authority];
            let refused = cluster.restore(&signed).await.unwrap_err().to_string();
            assert!(refused.contains("leave out the CA"), "{refused}");
            cluster.restore(&signed[..2]).await.unwrap();
            let found = kvctl_json(&cluster.context_file(), &["get", "app/mode"]).await;
            assert_eq!(found["value"], "second", "{}", version.display());
        }
        count += 1;
    }
    assert!(count > 0, "there is no prerelease backup");
}
