//! One Patroni process with its PostgreSQL server.

use std::{
    fs::{self, File, Permissions},
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Child, Stdio},
    time::Duration,
};

use holdfast_tests::harness::{
    http, ports,
    program::{self, ProgramOutput},
    wait,
};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::application::{Store, TIMEOUT, Transport, python, script};

/// Dropping it ends all its processes.
pub(super) struct Member {
    name: &'static str,
    folder: PathBuf,
    port: u16,
    api_port: u16,
    password: String,
    /// Not a harness `Process`: SIGKILL would keep it from stopping PostgreSQL.
    supervisor: Option<Child>,
}

impl Member {
    /// Writes its settings and certificates to a new folder.
    pub(super) async fn new(name: &'static str, store: &Store, password: &str) -> Self {
        let parent = store.cluster.folder();
        // Under root, Patroni runs as another user.
        fs::set_permissions(parent.path(), Permissions::from_mode(0o711)).unwrap();
        let folder = parent.join(name);
        fs::create_dir(&folder).unwrap();
        let [port, api_port] = ports::free();
        let etcd3 = etcd3_settings(name, store, &folder).await;
        let settings = include_str!("patroni.yml")
            .replace("{name}", name)
            .replace("{etcd3}", &etcd3.to_string())
            .replace("{port}", &port.to_string())
            .replace("{api_port}", &api_port.to_string())
            .replace("{password}", password)
            .replace("{programs}", postgresql().unwrap().to_str().unwrap())
            .replace("{folder}", folder.to_str().unwrap());
        fs::write(folder.join(SETTINGS), settings).unwrap();
        Self {
            name,
            folder,
            port,
            api_port,
            password: password.to_owned(),
            supervisor: None,
        }
    }

    pub(super) fn start(&mut self) {
        let log = File::options().create(true).append(true).open(self.log());
        let log = log.unwrap();
        let mut command = script("patroni/supervisor.py");
        command
            .arg(&self.folder)
            .args(["/usr/bin/patroni", SETTINGS])
            // Ctrl-c must end only the test, so that the supervisor cleans up.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.supervisor = Some(command.spawn().unwrap());
    }

    /// Ends Patroni and PostgreSQL at once. The leader key stays until its lease expires.
    pub(super) fn crash(&mut self) {
        if let Some(mut supervisor) = self.supervisor.take() {
            drop(supervisor.stdin.take());
            supervisor.wait().unwrap();
        }
    }

    /// Waits until it streams from `primary`, and the primary's Patroni sees it on its own timeline.
    pub(super) async fn wait_until_replica_of(&self, primary: &Self) {
        let follows = || async {
            // Each poll costs Patroni a query.
            tokio::time::sleep(Duration::from_millis(250)).await;
            self.api("/replica").await?;
            let status = primary.api("/primary").await?;
            let cluster = primary.api("/cluster").await?;
            let mut members = cluster["members"].as_array()?.iter();
            let member = members.find(|member| member["name"] == self.name)?;
            let streams = status["replication"][0]["state"] == "streaming";
            (streams && member["timeline"] == status["timeline"]).then_some(())
        };
        let what = format!("{} to follow {}", self.name, primary.name);
        wait::until(what, TIMEOUT, follows).await.unwrap();
    }

    /// Waits until Patroni has renewed the lease of its leader key `count` more times.
    pub(super) async fn wait_for_renewals(&self, count: usize) {
        let renewals = || {
            let log = fs::read_to_string(self.log()).unwrap();
            log.matches("the leader with the lock").count()
        };
        let total = renewals() + count;
        wait::until_true("renewals", TIMEOUT, || renewals() >= total)
            .await
            .unwrap();
    }

    /// The index of the Holdfast node that Patroni uses.
    pub(super) fn node(&self, store: &Store) -> usize {
        let log = fs::read_to_string(self.log()).unwrap();
        let (_, selected) = log.rsplit_once("Selected new etcd server ").unwrap();
        let mut urls = store.endpoints.urls.iter();
        urls.position(|url| selected.starts_with(url)).unwrap()
    }

    pub(super) async fn patronictl(&self, arguments: &[&str]) -> ProgramOutput {
        let mut command = Command::from(python());
        command
            .args(["/usr/bin/patronictl", "-c"])
            .arg(self.folder.join(SETTINGS));
        program::run_for(command.args(arguments), TIMEOUT).await
    }

    pub(super) async fn sql(&self, statement: &str) -> ProgramOutput {
        let mut command = Command::new(postgresql().unwrap().join("psql"));
        command.env_clear().args(["-X", "-c", statement]);
        program::run_for(command.arg(self.connection_string()), TIMEOUT).await
    }

    pub(super) fn connection_string(&self) -> String {
        let Self { password, port, .. } = self;
        format!("postgresql://postgres:{password}@127.0.0.1:{port}/postgres")
    }

    /// A page of Patroni's REST API, if its status is 200.
    async fn api(&self, path: &str) -> Option<Value> {
        let address = format!("127.0.0.1:{}", self.api_port);
        let request = tokio::time::timeout(TIMEOUT, http::request(&address, "GET", path, ""));
        let (status, body) = request.await.ok()?.ok()?;
        serde_json::from_str(&body).ok().filter(|_| status == 200)
    }

    fn log(&self) -> PathBuf {
        self.folder.with_extension("log")
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.crash();
    }
}

/// The role, identity and settings of `docs/guides/patroni.md`.
async fn etcd3_settings(name: &str, store: &Store, folder: &Path) -> Value {
    let urls = store.endpoints.urls.iter();
    let hosts: Vec<&str> = urls.map(|url| url.split_once("://").unwrap().1).collect();
    if store.transport == Transport::Plaintext {
        return json!({ "hosts": hosts });
    }
    let folder = folder.join("holdfast");
    store
        .issue(name, "patroni", "read,write,delete:/service/main/", &folder)
        .await;
    json!({
        "hosts": hosts,
        "protocol": "https",
        "cacert": folder.join("ca.crt"),
        "cert": folder.join(format!("{name}.crt")),
        "key": folder.join(format!("{name}.key")),
    })
}

/// The folder with the programs of the newest PostgreSQL server.
fn postgresql() -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let folders = versions.map(|version| version.path().join("bin"));
    folders
        .filter(|folder| folder.join("postgres").exists())
        .max()
}

const SETTINGS: &str = "patroni.yml";
