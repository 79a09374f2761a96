//! `kvagent` with a real cluster.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod apps;
mod certificates;
mod copies;
#[cfg(debug_assertions)]
mod crash;
mod escrow;
mod examples;
mod exec;
mod failover;
mod formats;
mod health;
mod hooks;
mod last_good;
mod members;
mod nginx;
mod odd_keys;
mod offline;
mod readers;
mod reload;
mod render;
mod reports;
mod reverted;
mod rollouts;
mod sets;
mod socket;
mod vault;
mod volumes;
mod watched;

use std::time::Duration;

use holdfast_client::{Client, Key, Operation, Transaction, Value};
use holdfast_tests::harness::{Cluster, ClusterOptions, wait};

const TIMEOUT: Duration = Duration::from_secs(30);

async fn one_node() -> (Cluster, Client) {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    (cluster, client)
}

/// Writes all values in one revision.
async fn put(client: &Client, values: &[(&str, &str)]) -> u64 {
    let mut transaction = Transaction::new();
    for (key, value) in values {
        let key = Key::try_from(*key).unwrap();
        let put = Operation::put(&key, Value::Text((*value).to_owned()));
        transaction = transaction.then(put);
    }
    client.transact(transaction, "").await.unwrap().revision
}

/// Waits for a condition.
async fn until(what: &str, is_so: impl FnMut() -> bool) {
    wait::until_true(what, TIMEOUT, is_so).await.unwrap();
}
