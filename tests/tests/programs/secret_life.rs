//! Secrets that expire, and what someone who leaves still has.

mod expiry;
mod histories;
mod leaver;
mod upgrade;

use std::time::Duration;

use holdfast_client::{Client, Context};
use holdfast_tests::{
    harness::{
        Cluster,
        program::{ProgramOutput, kvctl_with_input},
        wait,
    },
    operator::Operator,
    recovery,
};
use serde_json::Value as Json;

async fn start() -> (Cluster, Operator, Client) {
    let cluster = Cluster::of(1).await.unwrap();
    let (admin, client) = (Operator::of(&cluster), cluster.client().await.unwrap());
    let shares = cluster.folder().join("shares");
    recovery::set_up(&admin.context, &shares).await.unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    (cluster, admin, client)
}

async fn client_of(operator: &Operator) -> Client {
    let context = Context::load(&operator.context).unwrap();
    Client::connect(&context).await.unwrap()
}

/// Runs `secret put` with a key and options.
async fn put(operator: &Operator, arguments: &str, secret: &str) -> ProgramOutput {
    let line = format!("secret put {arguments} -");
    let arguments = Vec::from_iter(line.split(' '));
    kvctl_with_input(&operator.context, &arguments, secret.as_bytes()).await
}

/// One field of each entry of `secret list`.
async fn listed(operator: &Operator, arguments: &str, field: &str) -> Vec<Json> {
    let list = operator.json(&format!("secret list {arguments}")).await;
    let entries = list["entries"].as_array().unwrap().iter();
    entries.map(|entry| entry[field].clone()).collect()
}

const TIMEOUT: Duration = Duration::from_secs(60);
