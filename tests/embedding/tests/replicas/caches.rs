//! The caches that the embedded client keeps in the replica's folder: whatever runs also restarts.

mod files;
mod keys;
mod repairs;
mod settings;
mod tls;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use holdfast_server::{
    Embedded,
    client::{Client, Config, ConfigBuilder, Secret},
    node::Node,
};
use serde::Deserialize;

use crate::site::{RECOVERY_SECRET, Site, TIMEOUT};

#[derive(Deserialize)]
struct Shop {
    #[serde(default)]
    limit: u32,
    password: Option<Secret<String>>,
}

fn replica(site: &Site, index: usize) -> Embedded {
    site.replica(index).recovery_secret(RECOVERY_SECRET)
}

fn shop(node: &Node) -> ConfigBuilder<Shop> {
    node.client().config("shop/").reveal("test")
}

/// Returns the revision.
async fn set_limit(client: &Client, limit: &str) -> u64 {
    let client = client.with_timeout(TIMEOUT);
    let written = client.put("shop/limit", limit).await.unwrap();
    written.revision.get()
}

/// Returns whether the configuration has accepted the limit.
async fn offer<T>(node: &Node, config: &Config<T>, limit: &str) -> bool {
    let revision = set_limit(&node.client(), limit).await;
    assert!(config.wait_for(revision, TIMEOUT).await);
    config.status().rejected.is_none()
}

fn states_folder(site: &Site) -> PathBuf {
    site.dir(0).join("client-caches/states")
}

/// The files with last good states of the first replica.
fn state_files(site: &Site) -> Vec<PathBuf> {
    let files = fs::read_dir(states_folder(site)).into_iter().flatten();
    let paths = files.map(|file| file.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == "state"))
        .collect()
}

/// Gives the states of this build the names that another build would have given them.
fn replace_build(site: &Site, number: u64) {
    for path in state_files(site) {
        let name = path.file_name().unwrap().to_str().unwrap();
        if !name[17..].starts_with("00000000") {
            let renamed = format!("{}{number:016x}{}", &name[..17], &name[33..]);
            fs::rename(&path, path.with_file_name(renamed)).unwrap();
        }
    }
}

fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            all.extend(contents(&path));
        } else if !path.ends_with("reserve") {
            all.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    all
}
