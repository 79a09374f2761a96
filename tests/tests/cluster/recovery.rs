//! A cluster continues from any surviving node or a backup, and its clients keep their files.

mod drills;
mod from_backup;
mod protected_keys;
mod second_site;
mod survivor;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_client::Client;
use holdfast_tests::harness::{Cluster, ClusterOptions, program::kvctl, wait};

/// Long enough for debug builds on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The arguments of a recovery that grants locks at once.
const AT_ONCE: &[&str] = &["--yes", "--lock-delay", "0s"];

fn voters(nodes: usize) -> ClusterOptions {
    ClusterOptions {
        nodes,
        checks_outages: false,
        ..ClusterOptions::default()
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

async fn value(client: &Client, key: &str) -> Option<String> {
    let found = client.get(key).await.unwrap()?;
    Some(found.entry.value?.as_str()?.to_owned())
}

async fn until_written(client: &Client, key: &str, value: &str) -> u64 {
    let written = || async { Some(client.put(key, value).await.ok()?.revision.get()) };
    wait::until("a write", TIMEOUT, written).await.unwrap()
}

/// Waits until a node has applied all that was written, and has completed its first start: only then can it be recovered.
async fn until_applied(cluster: &Cluster, client: &Client, node: usize) {
    let revision = client.put("applied", "").await.unwrap().revision.get();
    let has_it = || async {
        let status = client.cluster().status_local(cluster.address(node)).await;
        let has_started = cluster.dir(node).join("data/started").exists();
        (status.ok()?.revision >= revision && has_started).then_some(())
    };
    wait::until("the node", TIMEOUT, has_it).await.unwrap();
}

async fn until_superseded(cluster: &Cluster, node: usize) {
    let stopped = || cluster.dir(node).join("data/fenced").exists();
    wait::until_true("the old node to stop", TIMEOUT, stopped)
        .await
        .unwrap();
}

async fn findings(client: &Client) -> Vec<String> {
    let findings = client.cluster().health().await.unwrap().findings;
    findings.into_iter().map(|finding| finding.id).collect()
}

/// The context of a service that may write and reveal, outside the folders of the nodes.
async fn service_context(cluster: &Cluster, name: &str) -> PathBuf {
    let (admin, out) = (cluster.context_file(), cluster.folder().join(name));
    let issue = ["identity", "issue", name, "--role", "operator", "--out"];
    kvctl(&admin, &[&issue[..], &[text(&out)]].concat())
        .await
        .success();
    let grant = ["grant", "add", name, "revealer"];
    kvctl(&admin, &grant).await.success();
    out.join(format!("{name}.toml"))
}

/// All files below a folder.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            all.extend(files(&path))
        } else {
            all.extend(fs::read(&path).ok().map(|bytes| (path, bytes)))
        }
    }
    all
}
