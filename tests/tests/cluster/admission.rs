//! No command, through whichever API, breaks a record or exceeds the rights of its author.

mod apps;
mod bulk;
mod calls;
mod keys;
mod model;
mod previews;
mod proposals;
mod races;
mod records;
mod removals;
mod rollouts;
mod secrets;
mod upgrade;

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_client::{Client, Context};
use holdfast_tests::{
    harness::{
        Agent, Cluster, ClusterOptions,
        program::{ProgramOutput, kvctl},
        wait,
    },
    recovery,
};
use serde_json::Value as Json;

const TIMEOUT: Duration = Duration::from_secs(120);

/// An identity that runs `kvctl`.
struct User(PathBuf);

impl User {
    fn admin(cluster: &Cluster) -> Self {
        Self(cluster.context_file())
    }

    /// A new identity with a role of its own, such as `--allow read:app/`.
    async fn with(cluster: &Cluster, name: &str, rules: &str) -> Self {
        let (admin, folder) = (Self::admin(cluster), cluster.folder().join(name));
        admin.ok(&format!("role set {name} {rules}")).await;
        admin
            .ok(&format!(
                "identity issue {name} --role {name} --out {}",
                folder.display()
            ))
            .await;
        Self(folder.join(format!("{name}.toml")))
    }

    /// Spaces separate the arguments.
    async fn run(&self, line: &str) -> ProgramOutput {
        kvctl(&self.0, &line.split(' ').collect::<Vec<_>>()).await
    }

    async fn ok(&self, line: &str) -> String {
        self.run(line).await.success().trim().to_owned()
    }

    async fn json(&self, line: &str) -> Json {
        self.run(&format!("-o json {line}")).await.json()
    }

    async fn refused(&self, line: &str, why: &str) {
        let output = self.run(line).await;
        assert!(
            matches!(output.code, Some(1 | 2)) && output.stderr.contains(why),
            "{line}: no {why:?} in {output:?}"
        );
    }

    async fn client(&self) -> Client {
        Client::connect(&Context::load(&self.0).unwrap())
            .await
            .unwrap()
    }

    /// Waits for a finding, and returns it.
    async fn finding(&self, id: &str, subject: &str) -> Json {
        let found = wait::until(format!("{id} of {subject}"), TIMEOUT, || async {
            let status: Json =
                serde_json::from_str(&self.run("-o json status").await.stdout).ok()?;
            let mut all = status["findings"].as_array()?.iter();
            all.find(|finding| finding["id"] == id && finding["subject"] == subject)
                .cloned()
        });
        found.await.unwrap()
    }
}

/// A cluster with the etcd API and secrets.
async fn start(nodes: usize) -> (Cluster, User) {
    let options = ClusterOptions {
        nodes,
        etcd: true,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    let admin = User::admin(&cluster);
    (cluster, admin)
}

/// Writes a file into the cluster's folder, and returns its path.
fn file(cluster: &Cluster, name: &str, text: &str) -> String {
    let path = cluster.folder().join(name);
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// Starts an agent on `node` that writes the keys below `app/` to [`VALUES`], and waits for its report.
async fn agent(cluster: &Cluster, node: &str, more: &str) -> Agent {
    let settings = format!(
        "[[set]]\nname = 'app'\nfolder = 'out'\nprefixes = ['app/']\nsettle = '10ms'\n\
         [[set.file]]\npath = 'values'\nformat = 'json'\n{more}"
    );
    let mut agent = Agent::new(cluster, node, &settings).unwrap();
    let settings = agent
        .read(Path::new("kvagent.toml"))
        .replace("\"n1\"", &format!("{node:?}"));
    agent.write("kvagent.toml", &settings).unwrap();
    agent.start().unwrap();
    let client = cluster.client().await.unwrap();
    let reported = wait::until("the report of the agent", TIMEOUT, || async {
        let mut entries = client.fleet().list("app/").await.ok()?.entries.into_iter();
        entries
            .find(|entry| entry.report.node.as_deref() == Some(node) && entry.report.revision > 0)
    });
    reported.await.unwrap();
    agent
}

async fn until_has(agent: &Agent, text: &str) {
    let has = wait::until_true(format!("{text} at the agent"), TIMEOUT, || {
        agent.read(VALUES).contains(text)
    });
    has.await.unwrap();
}

const VALUES: &str = "out/current/values";
