//! The socket of the agent: access for services and operators of its node.

mod allowed;
mod denied;
mod lasting;
mod offline;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_client::{Client, ClientOptions, Context};
use holdfast_tests::{
    harness::{
        Agent, Cluster, ClusterOptions, binaries,
        program::{self, ProgramOutput},
        wait,
    },
    recovery,
};

const TIMEOUT: Duration = Duration::from_secs(30);

async fn cluster_of(nodes: usize) -> (Cluster, Client) {
    let options = ClusterOptions {
        nodes,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    (cluster, client)
}

/// Sets up the recovery key if needed, and writes a secret.
async fn put_secret(cluster: &Cluster, operator: &Client, key: &str, secret: &str) -> u64 {
    let shares = cluster.folder().join("shares");
    if !shares.exists() {
        recovery::set_up(&cluster.context_file(), &shares)
            .await
            .unwrap();
    }
    let secrets = operator.secrets();
    let written = wait::until("a secret to be taken", TIMEOUT, || async {
        secrets.put(key, secret.to_owned()).await.ok()
    });
    written.await.unwrap().revision.get()
}

fn own_uid() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// Settings that allow the user who runs the test.
fn allow(rest: &str) -> String {
    format!("[[socket.allow]]\nuser = {}\n{rest}\n", own_uid())
}

/// A running agent with a socket and the addresses of all nodes.
async fn agent(cluster: &Cluster, name: &str, entries: &[String]) -> Agent {
    let context = cluster.context().unwrap();
    let of = |file: &str| cluster.context_file().with_file_name(file);
    let text = Context::file_text(
        &context.cluster,
        &context.endpoints,
        of("ca.crt"),
        of("admin.crt"),
        of("admin.key"),
    );
    let path = cluster.folder().join(format!("{name}.toml"));
    std::fs::write(&path, text).unwrap();
    agent_as(cluster, name, &path, entries).await
}

/// As [`agent`], with another context.
async fn agent_as(cluster: &Cluster, name: &str, context: &Path, entries: &[String]) -> Agent {
    let settings = format!("[socket]\npath = \"agent.sock\"\n{}", entries.concat());
    let mut agent = Agent::new(cluster, name, &settings).unwrap();
    agent.set(context, &settings).unwrap();
    start(&mut agent).await;
    agent
}

/// A context with its own certificate for the role `node`, with these rules.
async fn node_context(cluster: &Cluster, allowed: &[&str]) -> PathBuf {
    set_role(cluster, allowed).await;
    let folder = cluster.folder().join("node");
    let out = folder.to_str().unwrap();
    let issue = ["identity", "issue", "node", "--role", "node", "--out", out];
    let ran = program::kvctl(&cluster.context_file(), &issue).await;
    ran.success();
    folder.join("node.toml")
}

/// Replaces the rules of the role `node`.
async fn set_role(cluster: &Cluster, allowed: &[&str]) {
    let rules = allowed.iter().flat_map(|rule| ["--allow", rule]);
    let role: Vec<&str> = ["role", "set", "node"].into_iter().chain(rules).collect();
    let ran = program::kvctl(&cluster.context_file(), &role).await;
    ran.success();
}

async fn start(agent: &mut Agent) {
    agent.start().unwrap();
    let path = socket(agent);
    let connects = || std::os::unix::net::UnixStream::connect(&path).is_ok();
    wait::until_true("the agent's socket", TIMEOUT, connects)
        .await
        .unwrap_or_else(|error| panic!("{error}: {}", agent.log()));
}

fn socket(agent: &Agent) -> PathBuf {
    agent.join("agent.sock")
}

/// A client that uses the agent.
fn service(agent: &Agent) -> Client {
    Client::agent(socket(agent)).unwrap()
}

/// A client that uses the agent, with a short timeout.
fn hasty(agent: &Agent) -> Client {
    let options = ClientOptions {
        request_timeout: Duration::from_secs(2),
        ..ClientOptions::default()
    };
    Client::lazy(&Context::through_agent("", socket(agent)), options).unwrap()
}

/// Runs `kvctl` through the agent.
async fn kvctl(agent: &Agent, arguments: &[&str]) -> ProgramOutput {
    let mut command = tokio::process::Command::new(binaries::kvctl());
    command
        .env_remove("HOLDFAST_CONTEXT")
        .arg("--agent")
        .arg(socket(agent))
        .args(arguments);
    program::run(&mut command).await
}
