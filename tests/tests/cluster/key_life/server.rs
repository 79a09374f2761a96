//! A cluster of one node in this process, with its backup and its identities.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use holdfast_client::{Client, ClientKey, Context, Role};
use holdfast_server::{Embedded, node::Node};
use holdfast_tests::harness::binaries;
use tokio::runtime::Runtime;

use super::{DAY, NAME, TIMEOUT, new_runtime};

pub(super) struct Server {
    pub(super) folder: PathBuf,
    address: String,
    running: Option<(Node, Runtime)>,
}

impl Server {
    pub(super) fn found(folder: &Path, port: u16) -> Self {
        let mut server = Self {
            folder: folder.to_owned(),
            address: format!("127.0.0.1:{port}"),
            running: None,
        };
        server.start();
        let rules = ["holdfast/transit", "certificates"].map(|folder| {
            format!("allow read,reveal:{folder}/{NAME}/")
                .parse()
                .unwrap()
        });
        let set = server.call(async |client| client.access().set_role(ROLE, rules).await);
        set.unwrap();
        server
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn start(&mut self) {
        let replica = Embedded::new(self.folder.join("node"))
            .name("n1")
            .listen(&self.address)
            .cluster(CLUSTER_SECRET, [&self.address])
            .recovery_secret(RECOVERY_SECRET);
        self.running = Some(launch(replica, true));
    }

    pub(super) fn stop(&mut self) {
        if let Some((node, runtime)) = self.running.take() {
            runtime.block_on(node.shutdown());
        }
    }

    /// Acts as the administrator.
    pub(super) fn call<T>(&self, call: impl AsyncFnOnce(Client) -> T) -> T {
        let (node, runtime) = self.running.as_ref().expect("the node runs");
        runtime.block_on(async { call(node.client().with_timeout(TIMEOUT)).await })
    }

    pub(super) fn learner_token(&self) -> String {
        self.call(async |client| {
            let cluster = client.cluster();
            let created = cluster.create_token(Role::Learner, DAY, None).await;
            created.unwrap().token
        })
    }

    pub(super) fn remove_member(&self, name: &str) {
        self.call(async |client| {
            let members = client.cluster().member_list().await.unwrap().members;
            let member = members.iter().find(|it| it.name == name).unwrap();
            client.cluster().remove(member.id).await.unwrap();
        });
    }

    pub(super) fn back_up(&self) {
        fs::write(self.folder.join("backup"), self.new_backup()).unwrap();
    }

    pub(super) fn new_backup(&self) -> Vec<u8> {
        let made = self.call(async |client| client.backups().create(None).await.unwrap());
        let file = self.folder.join("node/backups").join(made.backup.name);
        fs::read(file).unwrap()
    }

    /// Leaves the node stopped. Only `kvd` can keep the cluster's identity, with which services continue to run.
    pub(super) fn restore(&mut self) {
        self.stop();
        fs::remove_dir_all(self.folder.join("node")).unwrap();
        fs::write(self.folder.join("secret"), RECOVERY_SECRET).unwrap();
        let output = Command::new(binaries::kvd())
            .current_dir(&self.folder)
            .args(["restore", "--keep-identity", "--from", "backup"])
            .args(["--shares-file", "secret", "--dir", "node"])
            .args(["--listen", &self.address])
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// An identity that may use the key, and outlasts every history.
    pub(super) fn issue_identity(&self, name: &str) -> Context {
        let context = self.call(async |client| {
            let (key, access) = (ClientKey::generate(), client.access());
            let issued = access.issue(name, key.request(), Some(365 * DAY)).await;
            let endpoints = vec![self.address.clone()];
            issued
                .unwrap()
                .context(&key, client.cluster_name(), endpoints)
        });
        self.grant(name);
        context
    }

    pub(super) fn grant(&self, name: &str) {
        self.change_grant(name, &[ROLE], &[]);
    }

    pub(super) fn deny(&self, name: &str) {
        self.change_grant(name, &[], &[ROLE]);
    }

    pub(super) fn revoke(&self, name: &str) {
        self.call(async |client| client.access().revoke(identity(name)).await.unwrap());
    }

    pub(super) fn change_grant(&self, name: &str, add: &[&str], remove: &[&str]) {
        self.call(async |client| {
            client
                .access()
                .change_grant(identity(name), add, remove)
                .await
        })
        .unwrap();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

pub(super) fn launch(replica: Embedded, awaits_majority: bool) -> (Node, Runtime) {
    let runtime = new_runtime();
    let starting = runtime.spawn(async { tokio::time::timeout(TIMEOUT, replica.start()).await });
    let node = runtime.block_on(starting).unwrap().unwrap().unwrap();
    if awaits_majority {
        runtime.block_on(node.ready_within(TIMEOUT)).unwrap();
    }
    (node, runtime)
}

fn identity(name: &str) -> String {
    format!("client/{name}")
}

const ROLE: &str = "service";
const CLUSTER_SECRET: &str = "another secret of at least 32 characters";
const RECOVERY_SECRET: &str = "a secret of at least 32 characters, random in reality";
