//! The API for clients of Vault, and named keys.

mod clients;
mod deletion;
mod differential;
mod disposable;
mod kv;
mod links;
mod lists;
mod logins;
pub(crate) mod lost_history;
mod lost_keys;
mod placeholders;
mod polling;
mod rights;
mod transit;
mod transit_keys;

use std::{fs, os::unix::fs::MetadataExt as _, process::Command};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_tests::{
    harness::{Agent, Cluster, binaries, http, ports, wait},
    operator::Operator,
    recovery,
};
use serde_json::{Value as Json, json};
use tokio::net::TcpStream;

use super::TIMEOUT;

/// An address with a token.
#[derive(Clone)]
struct Caller {
    address: String,
    token: String,
}

impl Caller {
    /// `line` is a method and a path below `/v1/`.
    async fn call(&self, line: &str, body: Json) -> (u16, Json) {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        self.raw(line, "Host: localhost\r\n", &body).await.unwrap()
    }

    async fn raw(&self, line: &str, headers: &str, body: &str) -> anyhow::Result<(u16, Json)> {
        let (method, path) = line.split_once(' ').unwrap();
        let headers = format!("{headers}X-Vault-Token: {}\r\n", self.token);
        let (status, body) = http::request_with(
            &self.address,
            method,
            &format!("/v1/{path}"),
            &headers,
            body,
        )
        .await?;
        Ok((status, serde_json::from_str(&body).unwrap_or_default()))
    }

    /// The `data` of a success.
    async fn ok(&self, line: &str, body: Json) -> Json {
        let (status, mut answer) = self.call(line, body).await;
        assert!(status / 100 == 2, "{line}: {status} {answer}");
        answer.get_mut("data").map(Json::take).unwrap_or_default()
    }

    async fn fails(&self, line: &str, body: Json, status: u16, words: &str) {
        let answer = self.call(line, body).await;
        assert!(
            answer.0 == status && answer.1["errors"].to_string().contains(words),
            "{line}: {answer:?}"
        );
    }

    async fn fields(&self, path: &str) -> Json {
        self.ok(&format!("GET secret/data/{path}"), Json::Null)
            .await["data"]
            .take()
    }

    async fn encrypt(&self, plaintext: &str) -> String {
        let body = json!({ "plaintext": BASE64_STANDARD.encode(plaintext) });
        self.ok("POST transit/encrypt/billing-data", body).await["ciphertext"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    async fn decrypt(&self, ciphertext: &str) -> String {
        let data = self
            .ok(
                "POST transit/decrypt/billing-data",
                json!({ "ciphertext": ciphertext }),
            )
            .await;
        String::from_utf8(
            BASE64_STANDARD
                .decode(data["plaintext"].as_str().unwrap())
                .unwrap(),
        )
        .unwrap()
    }
}

/// An agent that serves the API.
struct Served {
    agent: Agent,
    address: String,
}

impl Served {
    async fn on(cluster: &Cluster, node: &str) -> Self {
        Self::with(cluster, node, "").await
    }

    /// With further tables in its settings.
    async fn with(cluster: &Cluster, node: &str, tables: &str) -> Self {
        Self::with_settings(cluster, node, &format!("{TOKENS}{tables}")).await
    }

    /// With these settings after `listen`.
    async fn with_settings(cluster: &Cluster, node: &str, rest: &str) -> Self {
        let [address] = ports::free().map(|port| format!("127.0.0.1:{port}"));
        let settings = format!("[vault]\nlisten = '{address}'\n{rest}");
        let agent = Agent::on_node(cluster, &format!("agent-{node}"), node, &settings).unwrap();
        let mut this = Self { agent, address };
        this.start().await;
        this
    }

    /// Kills one that runs.
    async fn start(&mut self) {
        self.agent.start().unwrap();
        let (address, token) = (self.address.clone(), String::new());
        let anyone = Caller { address, token };
        let answers = || async {
            anyone
                .raw("GET sys/health", "Host: localhost\r\n", "")
                .await
                .ok()
        };
        wait::until("the API", TIMEOUT, answers).await.unwrap();
    }

    fn caller(&self, name: &str) -> Caller {
        Caller {
            address: self.address.clone(),
            token: self.agent.read(format!("{name}.token")),
        }
    }
}

const TOKENS: &str = "
[[vault.allow]]
token_file = 'billing.token'
prefixes = ['billing/']
reveal = true
write = true
transit = ['billing-data']

[[vault.allow]]
token_file = 'viewer.token'
prefixes = ['billing/']
";

/// With the key `billing-data`, and a parameter and a secret in `billing/db`.
async fn prepared(nodes: usize) -> (Cluster, Operator) {
    prepare(Cluster::of(nodes).await.unwrap()).await
}

async fn prepare(cluster: Cluster) -> (Cluster, Operator) {
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    let client = cluster.client().await.unwrap();
    let put = || async {
        client
            .secrets()
            .put("billing/db/password", PASSWORD.to_owned())
            .await
            .ok()
    };
    wait::until("a secret to be taken", TIMEOUT, put)
        .await
        .unwrap();
    let operator = Operator::of(&cluster);
    operator.ok("context refresh").await;
    operator.ok("put billing/db/pool 20 --type integer").await;
    operator.ok("transit create billing-data").await;
    (cluster, operator)
}

const PASSWORD: &str = "correct horse";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_token_gets_what_its_entry_allows() {
    let (cluster, operator) = prepared(1).await;
    operator.ok("put billing/ui/colour red").await;
    let mut served = Served::on(&cluster, "n1").await;
    let (billing, viewer, none) = (
        served.caller("billing"),
        served.caller("viewer"),
        Json::Null,
    );
    let file = served.agent.join("billing.token");
    assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o600);

    let read = "GET secret/data/billing/db";
    served
        .caller("missing")
        .fails(read, none.clone(), 403, "permission denied")
        .await;
    assert_eq!(
        viewer.fields("billing/ui").await,
        json!({ "colour": "red" })
    );
    viewer.fails(read, none.clone(), 403, "reveal = true").await;
    viewer
        .fails(
            "PUT secret/data/billing/ui",
            json!({ "data": { "colour": "blue" } }),
            403,
            "write = true",
        )
        .await;
    viewer
        .fails(
            "POST transit/encrypt/billing-data",
            json!({ "plaintext": "" }),
            403,
            "transit",
        )
        .await;
    for (path, words) in [
        ("shop/db", "needs a prefix"),
        ("holdfast/transit/billing-data/versions", "a named key"),
    ] {
        billing
            .fails(&format!("GET secret/data/{path}"), none.clone(), 403, words)
            .await;
    }
    for line in [
        "GET database/creds/app",
        "GET transit/export/encryption-key/billing-data",
        "POST auth/userpass/login/ann",
    ] {
        billing.fails(line, none.clone(), 405, "unsupported").await;
    }
    for headers in [
        "Host: localhost\r\nOrigin: https://shop.example\r\n",
        "Host: shop.example\r\n",
    ] {
        assert_eq!(billing.raw(read, headers, "").await.unwrap().0, 403);
    }
    let (status, answer) = billing
        .raw(
            "PUT secret/data/billing/db",
            "Host: localhost\r\n",
            "{\"data\": hunter2",
        )
        .await
        .unwrap();
    assert!(
        status == 400 && !answer.to_string().contains("hunter2"),
        "{answer}"
    );
    let large = json!({ "plaintext": "A".repeat(8 * 1024 * 1024 - 15) });
    billing
        .fails("POST transit/encrypt/billing-data", large, 413, "8 MiB")
        .await;

    assert_eq!(
        billing.ok("GET auth/token/lookup-self", none.clone()).await["id"],
        billing.token
    );
    billing
        .ok("POST auth/token/revoke-self", none.clone())
        .await;
    // Another spelling of the same file.
    let settings = served
        .agent
        .read(served.agent.config())
        .replace("'billing.token", "'../agent-n1/billing.token");
    fs::write(served.agent.config(), settings).unwrap();
    served.start().await;
    assert_eq!(billing.fields("billing/db").await["password"], PASSWORD);
    assert!(
        operator
            .ok("audit report --action secrets")
            .await
            .contains("billing.token")
    );
    fs::remove_file(&file).unwrap();
    served.start().await;
    billing.fails(read, none, 403, "permission denied").await;

    fs::write(file, "of another program").unwrap();
    served.start().await;
    assert_eq!(
        served.agent.read("billing.token.replaced"),
        "of another program"
    );
    assert_eq!(
        served.caller("billing").fields("billing/db").await["pool"],
        20
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_connections_neither_grow_without_limit_nor_lock_others_out() {
    let (cluster, _) = prepared(1).await;
    let mut served = Served::on(&cluster, "n1").await;
    let mut silent = Vec::new();
    for _ in 0..600 {
        silent.push(TcpStream::connect(&served.address).await.unwrap());
    }
    assert_eq!(
        served.caller("billing").fields("billing/db").await["pool"],
        20
    );
    let descriptors = fs::read_dir(format!("/proc/{}/fd", served.agent.process().pid()));
    assert!(descriptors.unwrap().count() < silent.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_reaches_its_token_under_the_umask_of_the_packaged_unit() {
    let cluster = Cluster::of(1).await.unwrap();
    let [port] = ports::free();
    let tokens = TOKENS.replace("billing.token", "tokens/billing/token");
    let settings = format!("[vault]\nlisten = '127.0.0.1:{port}'\n{tokens}");
    let mut agent = Agent::on_node(&cluster, "agent", "n1", &settings).unwrap();
    let mut shell = Command::new("sh");
    shell
        .args(["-c", "umask 077; exec \"$@\"", "sh"])
        .arg(binaries::kvagent());
    agent.start_command(shell, &[]).unwrap();

    let mode = |path: &str| Some(fs::metadata(agent.join(path)).ok()?.mode() & 0o777);
    let token = || async { mode("tokens/billing/token") };
    assert_eq!(
        wait::until("the token", TIMEOUT, token).await.unwrap(),
        0o600
    );
    assert_eq!(["tokens", "tokens/billing"].map(mode), [Some(0o755); 2]);
    let cache = || async { mode("state/cache") };
    assert_eq!(
        wait::until("the cache", TIMEOUT, cache).await.unwrap(),
        0o700
    );
    assert_eq!(mode("state"), Some(0o755));
}
