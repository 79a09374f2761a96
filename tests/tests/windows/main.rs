//! `kvctl` and `kvagent` for Windows, under Wine and with a cluster on Linux. `.ci/nightly windows` builds them and runs this.
//!
//! Several tools of Wine report success and do nothing, so every result is read back.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod agent;
mod apps;
mod certificates;
mod command_line;
mod node;
mod package;

use std::time::Duration;

use holdfast_tests::{harness::Cluster, operator::Operator, recovery};

use self::node::Node;

const TIMEOUT: Duration = Duration::from_secs(45);

/// A cluster that takes secrets, and its administrator.
async fn cluster(nodes: usize) -> (Cluster, Operator) {
    let cluster = Cluster::of(nodes).await.unwrap();
    let admin = Operator::of(&cluster);
    recovery::set_up(&admin.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    (cluster, admin)
}

/// Enrols the main agent of a node with these settings, and starts its service.
async fn install_agent(node: &Node, admin: &Operator, settings: &str) {
    admin.ok("role set node --allow read,reveal:shop/ --allow read,reveal:certificates/ --allow read,create:escrow/{identity}/").await;
    node.write(r"C:\token.txt", &admin.token("--role node").await);
    let head = format!(
        "node = '{0}'\n[enroll]\ntoken_file = 'token'\nname = '{0}'\n",
        node.name
    );
    node.write(SETTINGS, &(head + settings));
    node.line(r"kvagent install --token-file C:\token.txt")
        .await
        .success();
}

const SETTINGS: &str = r"C:\ProgramData\Holdfast\kvagent.toml";
