//! What the tests of third-party applications share: the cluster, their identity, and Debian's Python.

use std::{path::Path, process::Command, time::Duration};

use holdfast_tests::{
    etcd::Endpoints,
    harness::{Cluster, ClusterOptions, program::kvctl, wait},
};

/// How an application connects to the etcd API.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Tls,
    Plaintext,
}

/// Three nodes that serve the etcd API.
pub(crate) struct Store {
    pub(crate) cluster: Cluster,
    pub(crate) transport: Transport,
    pub(crate) endpoints: Endpoints,
}

impl Store {
    pub(crate) async fn start(transport: Transport) -> Self {
        let plaintext = transport == Transport::Plaintext;
        let options = ClusterOptions {
            etcd: true,
            settings: vec![("etcd_plaintext", plaintext.to_string())],
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start_with(options).await.unwrap();
        let mut endpoints = cluster.etcd().unwrap();
        if plaintext {
            endpoints.certificates = None;
            for url in &mut endpoints.urls {
                *url = url.replace("https:", "http:");
            }
        }
        Self {
            cluster,
            transport,
            endpoints,
        }
    }

    /// Creates an identity with a role of one rule. Writes `ca.crt`, `NAME.crt` and `NAME.key` to `folder`.
    pub(crate) async fn issue(&self, name: &str, role: &str, rule: &str, folder: &Path) {
        let context = self
            .cluster
            .context_file_through(self.cluster.running()[0])
            .unwrap();
        let rules = ["role", "set", role, "--allow", rule];
        kvctl(&context, &rules).await.success();
        let folder = folder.to_str().unwrap();
        let identity = ["identity", "issue", name, "--role", role, "--out", folder];
        kvctl(&context, &identity).await.success();
    }

    /// Makes `node` the leader, kills it, and waits for the next leader.
    pub(crate) async fn kill_as_leader(&mut self, node: usize) {
        let context = self.cluster.context_file();
        let client = self.cluster.client().await.unwrap();
        let leads = || async {
            kvctl(
                &context,
                &["member", "transfer-leader", self.cluster.name(node)],
            )
            .await;
            (self.cluster.leader(&client).await.ok()? == node).then_some(())
        };
        wait::until("the transfer of leadership", TIMEOUT, leads)
            .await
            .unwrap();
        self.cluster.kill(node);
        let is_replaced =
            || async { (self.cluster.leader(&client).await.ok()? != node).then_some(()) };
        wait::until("the next leader", TIMEOUT, is_replaced)
            .await
            .unwrap();
    }

    /// The revision that created `key`, or none if the key does not exist.
    pub(crate) async fn create_revision(&self, key: &str) -> Option<i64> {
        let read = || async {
            let node = self.cluster.running()[0];
            let mut client = self.endpoints.client_of(node).await.ok()?;
            client.get(key, None).await.ok()
        };
        let response = wait::until(key, TIMEOUT, read).await.unwrap();
        response.kvs().first().map(|entry| entry.create_revision())
    }
}

/// Debian's Python, without the proxies, CA bundles and database settings of the developer's environment.
pub(crate) fn python() -> Command {
    let mut command = Command::new("/usr/bin/python3");
    command
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .env("LC_ALL", "C.UTF-8");
    command
}

/// Runs a script of this folder.
pub(crate) fn script(path: &str) -> Command {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/etcd");
    let mut command = python();
    command.arg(folder.join(path));
    command
}

/// Long enough for a lease to expire or a database to start on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
