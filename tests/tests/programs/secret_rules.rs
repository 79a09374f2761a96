//! A secret stays a secret, whichever interface writes it.
//!
//! Each table has a row for every interface. Each of its cells has a prefix of its own in one cluster.

mod conversions;
mod histories;
mod interfaces;
mod plaintext;

use std::{fs, os::unix::net::UnixStream, path::PathBuf, time::Duration};

use holdfast_client::{Client, Entry, HistoryOptions, Key, Value};
use holdfast_tests::{
    harness::{Agent, Cluster, ClusterOptions, http, ports, wait},
    operator::Operator,
};
use serde_json::Value as Json;

use crate::console::safe_defaults::Forms;

/// A cluster with all its interfaces.
struct Site {
    client: Client,
    admin: Operator,
    /// May write below `cells/`, but not read.
    writer: Operator,
    etcd: etcd_client::Client,
    /// A client of the agent's socket.
    local: Client,
    /// Runs on the node `web1`.
    agent: Agent,
    vault_address: String,
    console: Forms,
}

impl Site {
    async fn start() -> Self {
        let options = ClusterOptions {
            nodes: 1,
            etcd: true,
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start_with(options).await.unwrap();
        wait::until_upgraded(&cluster).await.unwrap();
        let console = Forms::on(cluster).await;
        let (cluster, client) = (&console.cluster, console.client.clone());
        let admin = Operator::of(cluster);
        admin.ok("role set writer --allow write:cells/").await;

        let [vault_address] = ports::free().map(|port| format!("127.0.0.1:{port}"));
        let rights = "prefixes = ['cells/']\nreveal = true\nwrite = true";
        let settings = format!(
            "[socket]\npath = 'agent.sock'\n[[socket.allow]]\nuser = {}\n{rights}\n\
             [vault]\nlisten = '{vault_address}'\n[[vault.allow]]\ntoken_file = 'token'\n{rights}\n",
            rustix::process::geteuid().as_raw()
        );
        let mut agent = Agent::on_node(cluster, "agent", "web1", &settings).unwrap();
        agent.start().unwrap();
        let socket = agent.join("agent.sock");
        let is_serving = || async {
            UnixStream::connect(&socket).ok()?;
            let health = http::request_with(&vault_address, "GET", "/v1/sys/health", HOST, "");
            health.await.ok()
        };
        wait::until("the agent", TIMEOUT, is_serving).await.unwrap();
        Self {
            writer: admin.create("identity issue writer --role writer").await,
            etcd: cluster.etcd().unwrap().client().await.unwrap(),
            local: Client::agent(socket).unwrap(),
            client,
            admin,
            agent,
            vault_address,
            console,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.console.cluster.folder().join(name.replace('/', "-"))
    }

    /// Writes a file for a cell, and returns its path.
    fn file(&self, prefix: &str, content: &str) -> String {
        let path = self.path(&format!("{prefix}file.json"));
        fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    /// Calls Vault's API, as in `PUT` and `data/cells/a/`.
    async fn vault(&self, method: &str, path: &str, body: Json) -> Result<Json, String> {
        let headers = format!("{HOST}X-Vault-Token: {}\r\n", self.agent.read("token"));
        let path = format!("/v1/secret/{}", path.trim_end_matches('/'));
        let body = body.to_string();
        let reply = http::request_with(&self.vault_address, method, &path, &headers, &body);
        match reply.await.unwrap() {
            (200..300, body) => Ok(serde_json::from_str(&body).unwrap_or_default()),
            (_, body) => Err(body),
        }
    }

    /// Posts a form to the console. The error is the alert of the page that it returns.
    fn post(&self, page: &str, form: &str) -> Result<(), String> {
        let page = self.console.send_to(page, "x-www-form-urlencoded", form);
        match page.split_once(r#"role="alert">"#) {
            Some((_, alert)) => Err(alert.split("</p>").next().unwrap().to_owned()),
            None => Ok(()),
        }
    }

    async fn entry(&self, key: &Key) -> Option<Entry> {
        Some(self.client.get(key.clone()).await.unwrap()?.entry)
    }

    /// The revision that has written a key; 0 if it does not exist.
    async fn revision(&self, key: &Key) -> u64 {
        self.entry(key).await.map_or(0, |it| it.modified.get())
    }

    async fn stored(&self, key: &Key) -> Stored {
        let value = self.entry(key).await.and_then(|entry| entry.value);
        self.contents(key, value).await
    }

    /// The latest value of a key, even if it has been deleted since.
    async fn last_stored(&self, key: &Key) -> Stored {
        let options = HistoryOptions {
            values: true,
            ..HistoryOptions::default()
        };
        let history = self.client.history(key.clone(), options).await.unwrap();
        let value = history.versions.into_iter().find_map(|it| it.entry.value);
        self.contents(key, value).await
    }

    async fn contents(&self, key: &Key, value: Option<Value>) -> Stored {
        match value {
            None => Stored::Nothing,
            Some(Value::Sealed(_)) => {
                let revealed = self.client.secrets().reveal(key.clone()).await.unwrap();
                Stored::Secret(revealed.secret.text().unwrap().to_owned())
            }
            Some(value) => Stored::Plain(value.printable().unwrap().to_owned()),
        }
    }
}

/// What a key contains.
#[derive(Debug, PartialEq)]
enum Stored {
    Nothing,
    Plain(String),
    Secret(String),
}

fn key(prefix: &str, name: &str) -> Key {
    Key::new(format!("{prefix}{name}")).unwrap()
}

/// Neither its name nor its values look like a password, so only the rules protect it.
const SETTING: &str = "word";
const OVERRIDE: &str = "word@node:web1";
/// The value that each interface writes.
const VALUE: &str = "sesame";
const HOST: &str = "Host: localhost\r\n";
const TIMEOUT: Duration = Duration::from_secs(60);
