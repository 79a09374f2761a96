//! Three nodes of each, with version 2 of the key-value engine, a named key and an audit log.

use std::{fs, net::SocketAddr, process::Command, time::Duration};

use anyhow::Context as _;
use holdfast_tests::{
    harness::{Agent, Cluster, Folder, Process, ports, wait},
    operator::Operator,
    recovery,
};
use serde_json::{Value as Json, json};

/// A connection with a token.
pub(super) struct Api {
    client: ureq::Agent,
    address: SocketAddr,
    token: String,
}

impl Api {
    fn new(port: u16, token: &str) -> Self {
        Self {
            client: ureq::Agent::config_builder().proxy(None).build().into(),
            address: ([127, 0, 0, 1], port).into(),
            token: token.to_owned(),
        }
    }

    /// Another connection.
    pub(super) fn connect(&self) -> Self {
        Self::new(self.address.port(), &self.token)
    }

    /// `GET` without a body, otherwise `POST`. Blocks.
    pub(super) fn send(&self, path: &str, body: &Json) -> anyhow::Result<String> {
        let url = format!("http://{}/v1/{path}", self.address);
        let response = match body {
            Json::Null => self.client.get(&url).header(TOKEN, &self.token).call(),
            body => self
                .client
                .post(&url)
                .header(TOKEN, &self.token)
                .send(body.to_string()),
        };
        Ok(response.context(url)?.body_mut().read_to_string()?)
    }

    /// Repeats a request until it succeeds.
    async fn insist(&self, path: &str, body: Json) -> anyhow::Result<Json> {
        let answer = wait::until(path, TIMEOUT, || async { self.send(path, &body).ok() }).await?;
        Ok(serde_json::from_str(&answer).unwrap_or_default())
    }
}

pub(super) async fn holdfast() -> anyhow::Result<(Api, Cluster, Agent)> {
    let cluster = Cluster::start().await?;
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares")).await?;
    Operator::of(&cluster)
        .ok("transit create billing-data")
        .await;
    let [port] = ports::free();
    let mut agent = Agent::new(
        &cluster,
        "agent",
        &format!("[vault]\nlisten = '127.0.0.1:{port}'\n{ALLOW}"),
    )?;
    agent.start()?;
    Api::new(port, "").insist("sys/health", Json::Null).await?;
    Ok((Api::new(port, &agent.read("billing.token")), cluster, agent))
}

/// Returns the API of the active node, so that no request is forwarded.
pub(super) async fn vault(folder: &Folder) -> anyhow::Result<(Api, Vec<Process>)> {
    let (mut nodes, mut apis) = (Vec::new(), Vec::new());
    for node in ["n1", "n2", "n3"] {
        let ([port, peers], home) = (ports::free(), folder.join(node));
        let [address, peers] = [port, peers].map(|port| format!("127.0.0.1:{port}"));
        let settings = json!({
            "disable_mlock": true, "api_addr": format!("http://{address}"), "cluster_addr": format!("https://{peers}"),
            "listener": { "tcp": { "address": address, "cluster_address": peers, "tls_disable": true } },
            "storage": { "raft": { "path": home, "node_id": node } },
        });
        fs::create_dir(&home)?;
        fs::write(home.join("vault.json"), settings.to_string())?;
        let mut command = Command::new("vault");
        command
            .args(["server", "-config"])
            .arg(home.join("vault.json"));
        nodes.push(Process::spawn(&mut command, &home.join("log"))?);
        apis.push(Api::new(port, ""));
    }
    let created = apis[0]
        .insist(
            "sys/init",
            json!({ "secret_shares": 1, "secret_threshold": 1 }),
        )
        .await?;
    let unseal = json!({ "key": created["keys"][0] });
    let mut active = apis.remove(0);
    active.insist("sys/unseal", unseal.clone()).await?;
    active.insist("sys/health", Json::Null).await?;
    for api in &apis {
        api.insist(
            "sys/storage/raft/join",
            json!({ "leader_api_addr": format!("http://{}", active.address) }),
        )
        .await?;
        api.insist("sys/unseal", unseal.clone()).await?;
    }
    active.token = created["root_token"]
        .as_str()
        .context("no token")?
        .to_owned();
    for (path, body) in [
        (
            "sys/audit/file",
            json!({ "type": "file", "options": { "file_path": folder.join("audit.log") } }),
        ),
        (
            "sys/mounts/secret",
            json!({ "type": "kv", "options": { "version": "2" } }),
        ),
        ("sys/mounts/transit", json!({ "type": "transit" })),
        ("transit/keys/billing-data", json!({})),
        ("secret/config", Json::Null),
    ] {
        active.insist(path, body).await?;
    }
    wait::until_true("three voters of Vault", TIMEOUT, || {
        let members = active.send("sys/storage/raft/configuration", &Json::Null);
        members.is_ok_and(|members| members.matches("\"voter\":true").count() == 3)
    })
    .await?;
    Ok((active, nodes))
}

const ALLOW: &str = "[[vault.allow]]
token_file = 'billing.token'
prefixes = ['billing/']
reveal = true
write = true
transit = ['billing-data']";
const TOKEN: &str = "X-Vault-Token";
const TIMEOUT: Duration = Duration::from_secs(60);
