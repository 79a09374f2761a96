//! The configuration cache: starting without servers, and rejecting files that were tampered with.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_client::{
    Client, Config, ConfigBuilder, ConfigError, Origin, Secret, StartPolicy, Value,
};
use serde::Deserialize;

use crate::{fake::Cluster, wait_until};

const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Deserialize)]
struct Shop {
    name: String,
    password: Secret<String>,
}

fn builder(client: &Client, folder: &Path, key: u8) -> ConfigBuilder<Shop> {
    client
        .config("shop/")
        .check_every(Duration::from_millis(100))
        .reveal("the service starts")
        .cache_with_key(folder, Secret::new([key; 32]))
        .start(StartPolicy::ServerThenCache {
            wait: Duration::from_millis(300),
        })
}

async fn open(client: &Client, folder: &Path) -> Result<Config<Shop>, ConfigError> {
    builder(client, folder, 7).open().await
}

/// Writes a cache and stops all servers.
async fn kept(cluster: &mut Cluster) -> (Client, tempfile::TempDir) {
    let client = cluster.client(|_| {});
    let folder = tempfile::tempdir().unwrap();
    client.put("shop/name", "one").await.unwrap();
    let secrets = client.secrets();
    secrets
        .put("shop/password", "hunter2".to_owned())
        .await
        .unwrap();
    let config = open(&client, folder.path()).await.unwrap();
    marked(folder.path()).await;
    assert_eq!(config.status().cache_problem, None);
    drop(config);
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    (client, folder)
}

/// Waits until the cache was written.
async fn marked(folder: &Path) {
    wait_until("the state is cached", async || {
        file(folder, "mark").is_some()
    })
    .await;
}

fn file(folder: &Path, extension: &str) -> Option<PathBuf> {
    let mut files = fs::read_dir(folder)
        .unwrap()
        .map(|file| file.unwrap().path());
    files.find(|path| path.extension().is_some_and(|found| found == extension))
}

#[tokio::test]
async fn a_service_starts_with_the_cached_state_while_all_servers_are_down() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = kept(&mut cluster).await;
    let config = open(&client, folder.path()).await.unwrap();
    assert_eq!(config.load().name, "one");
    assert_eq!(config.load().password.expose(), "hunter2");
    let status = config.status();
    assert_eq!(status.origin, Origin::Disk);
    assert!(status.age < Duration::from_secs(30), "{status:?}");
    let older = status.age + Duration::from_millis(50);
    wait_until("the age has grown", async || config.status().age > older).await;

    // The servers return with a new state, which is accepted and cached.
    cluster.nodes.iter_mut().for_each(|node| node.restart());
    let written = client.put("shop/name", "two").await.unwrap().revision;
    assert!(
        config
            .wait_for(written.get(), Duration::from_secs(15))
            .await
    );
    assert_eq!(config.load().name, "two");
    assert_eq!(config.status().origin, Origin::Cache);
    let again = client.put("shop/name", "three").await.unwrap().revision;
    assert!(config.wait_for(again.get(), TIMEOUT).await);
    wait_until("the state is cached", async || {
        config.status().cached == again.get()
    })
    .await;
    drop(config);
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    let config = open(&client, folder.path()).await.unwrap();
    assert_eq!(config.load().name, "three");
}

#[tokio::test]
#[ignore = "ci: slow"]
async fn a_damaged_cache_is_rejected_and_replaced() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = kept(&mut cluster).await;
    let cache = file(folder.path(), "cache").unwrap();
    let whole = fs::read(&cache).unwrap();
    let mark = fs::read(file(folder.path(), "mark").unwrap()).unwrap();
    let refused = async |what: &str| match open(&client, folder.path()).await {
        Err(ConfigError::Offline { cache, .. }) => cache,
        other => panic!("{what}: {other:?}"),
    };
    for place in (0..whole.len()).step_by(whole.len() / 23) {
        let mut changed = whole.clone();
        changed[place] ^= 1;
        fs::write(&cache, changed).unwrap();
        refused("a bit was flipped").await;
        fs::write(&cache, &whole[..place]).unwrap();
        refused("the file was truncated").await;
    }
    fs::write(&cache, [&whole[..], b"x"].concat()).unwrap();
    refused("data was appended").await;
    fs::write(&cache, &mark).unwrap();
    refused("the mark is not a cache").await;
    fs::write(&cache, &whole).unwrap();
    fs::remove_file(file(folder.path(), "mark").unwrap()).unwrap();
    refused("without the mark, it may be outdated").await;

    // With a server, the cache is replaced.
    cluster.nodes.iter_mut().for_each(|node| node.restart());
    let config = open(&client, folder.path()).await.unwrap();
    marked(folder.path()).await;
    drop(config);
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    assert_eq!(
        open(&client, folder.path()).await.unwrap().load().name,
        "one"
    );
}

#[tokio::test]
async fn a_restored_older_cache_is_rejected() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = kept(&mut cluster).await;
    let cache = file(folder.path(), "cache").unwrap();
    let older = fs::read(&cache).unwrap();
    cluster.nodes.iter_mut().for_each(|node| node.restart());
    let config = open(&client, folder.path()).await.unwrap();
    wait_until("a newer state is cached", async || {
        fs::read(&cache).unwrap() != older
    })
    .await;
    let mark = file(folder.path(), "mark").unwrap();
    let before = fs::read(&mark).unwrap();
    wait_until("the mark is updated", async || {
        fs::read(&mark).unwrap() != before
    })
    .await;
    drop(config);
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    fs::write(&cache, &older).unwrap();
    let error = open(&client, folder.path()).await.unwrap_err().to_string();
    assert!(error.contains("an older file was restored"), "{error}");
}

#[tokio::test]
async fn a_cache_belongs_to_one_cluster_prefix_and_key() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = kept(&mut cluster).await;
    let other_key = builder(&client, folder.path(), 8).open().await;
    assert!(
        matches!(other_key, Err(ConfigError::Offline { .. })),
        "{other_key:?}"
    );
    // Files of another prefix under the expected name.
    let elsewhere = tempfile::tempdir().unwrap();
    let other = client
        .config::<BTreeMap<String, String>>("mall/")
        .cache_with_key(elsewhere.path(), Secret::new([7; 32]))
        .start(StartPolicy::CacheThenServer { max_age: TIMEOUT });
    let none = tokio::time::timeout(Duration::from_millis(200), other.open()).await;
    assert!(none.is_err(), "there is no state to start with: {none:?}");
    let lock = file(elsewhere.path(), "lock").unwrap();
    for extension in ["cache", "mark"] {
        fs::copy(
            file(folder.path(), extension).unwrap(),
            lock.with_extension(extension),
        )
        .unwrap();
    }
    let moved = client
        .with_timeout(Duration::from_millis(200))
        .config::<BTreeMap<String, String>>("mall/")
        .cache_with_key(elsewhere.path(), Secret::new([7; 32]))
        .open()
        .await;
    assert!(
        matches!(moved, Err(ConfigError::Offline { .. })),
        "{moved:?}"
    );
    // The files must not reveal any content.
    for extension in ["cache", "mark"] {
        let bytes = fs::read(file(folder.path(), extension).unwrap()).unwrap();
        for word in ["hunter2", "shop", "name"] {
            let found = bytes
                .windows(word.len())
                .any(|part| part == word.as_bytes());
            assert!(!found, "{word} in the {extension}");
        }
    }
}

#[tokio::test]
async fn the_start_policy_selects_server_or_cache() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = kept(&mut cluster).await;
    let only = builder(
        &client.with_timeout(Duration::from_millis(200)),
        folder.path(),
        7,
    )
    .start(StartPolicy::ServerOnly)
    .open()
    .await;
    assert!(matches!(only, Err(ConfigError::Read { .. })), "{only:?}");
    let young = builder(&client, folder.path(), 7).start(StartPolicy::CacheThenServer {
        max_age: Duration::from_secs(60),
    });
    assert_eq!(young.open().await.unwrap().load().name, "one");
    let old = builder(
        &client.with_timeout(Duration::from_millis(200)),
        folder.path(),
        7,
    )
    .start(StartPolicy::CacheThenServer {
        max_age: Duration::ZERO,
    });
    let refused = old.open().await.unwrap_err().to_string();
    assert!(refused.contains("more than the allowed 0ns"), "{refused}");
}

/// A new version of the service may require fields that the cached state lacks.
#[tokio::test]
async fn an_outdated_cache_falls_back_to_the_servers() {
    #[derive(Debug, Deserialize)]
    struct Newer {
        currency: String,
    }
    let mut cluster = Cluster::start(1);
    let (client, folder) = kept(&mut cluster).await;
    let newer = || {
        client
            .config::<Newer>("shop/")
            .reveal("the service starts")
            .cache_with_key(folder.path(), Secret::new([7; 32]))
            .start(StartPolicy::CacheThenServer {
                max_age: Duration::from_secs(60),
            })
    };
    cluster.nodes.iter_mut().for_each(|node| node.restart());
    client.put("shop/currency", "EUR").await.unwrap();
    assert_eq!(newer().open().await.unwrap().load().currency, "EUR");
}

/// An invalid state in the cluster must not prevent the start if there is a cache.
#[tokio::test]
async fn an_invalid_state_at_the_start_falls_back_to_the_cache() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = kept(&mut cluster).await;
    cluster.nodes.iter_mut().for_each(|node| node.restart());
    client.put("shop/name", Value::Float(0.5)).await.unwrap();
    let config = open(&client, folder.path()).await.unwrap();
    assert_eq!(config.load().name, "one");
    wait_until("the problem is reported", async || {
        config.status().rejected.is_some()
    })
    .await;
    let error = config.status().rejected.unwrap().error.to_string();
    assert!(
        error.contains("name: expected text, found a number with a point"),
        "{error}"
    );
    let good = client.put("shop/name", "good").await.unwrap().revision;
    assert!(config.wait_for(good.get(), TIMEOUT).await);
    wait_until("the change is accepted", async || {
        config.load().name == "good"
    })
    .await;
}

/// A client whose access was removed must not use cached data.
#[tokio::test]
async fn the_cache_is_not_used_if_access_is_denied() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = kept(&mut cluster).await;
    cluster.nodes.iter_mut().for_each(|node| node.restart());
    cluster.shared.state().denies = true;
    let denied = open(&client, folder.path()).await;
    assert!(
        matches!(denied, Err(ConfigError::Denied { .. })),
        "{denied:?}"
    );
    cluster.shared.state().denies = false;
    let config = open(&client, folder.path()).await.unwrap();
    assert_eq!(config.load().name, "one");
}

/// A failed save is reported and repeated, and the previous cache stays valid.
#[tokio::test]
async fn a_failed_save_keeps_the_old_cache_and_is_retried() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = kept(&mut cluster).await;
    cluster.nodes.iter_mut().for_each(|node| node.restart());
    let config = open(&client, folder.path()).await.unwrap();
    wait_until("the state is cached", async || config.status().cached > 0).await;
    // Make the first write of a save fail.
    let cache = file(folder.path(), "cache").unwrap();
    let blocked = cache.with_extension("cache-new");
    fs::create_dir(&blocked).unwrap();
    let last = client.put("shop/name", "two").await.unwrap().revision;
    wait_until("the problem is reported", async || {
        config.status().cache_problem.is_some()
    })
    .await;
    assert!(config.status().cached < last.get());
    drop(config);
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    let config = open(&client, folder.path()).await.unwrap();
    assert_eq!(config.load().name, "one");

    cluster.nodes.iter_mut().for_each(|node| node.restart());
    wait_until("the change is accepted", async || {
        config.load().name == "two"
    })
    .await;
    wait_until("the problem is reported again", async || {
        config.status().cache_problem.is_some()
    })
    .await;
    fs::remove_dir(&blocked).unwrap();
    wait_until("the save is repeated", async || {
        config.status().cached == last.get()
    })
    .await;
    assert_eq!(config.status().cache_problem, None);
}

#[tokio::test]
async fn a_cache_that_cannot_be_written_prevents_no_start_and_is_reported() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = kept(&mut cluster).await;
    // Unlike a file without permissions, a folder cannot be opened for writing by root either.
    let lock = file(folder.path(), "lock").unwrap();
    fs::remove_file(&lock).unwrap();
    fs::create_dir(&lock).unwrap();
    fs::create_dir(lock.with_extension("cache-new")).unwrap();
    let config = open(&client, folder.path()).await.unwrap();
    assert_eq!(config.load().name, "one");

    cluster.nodes[0].restart();
    wait_until("the cluster knows of the problem", async || {
        let reports = &cluster.shared.state().reports;
        reports
            .iter()
            .any(|it| it.detail.contains("could not be written"))
    })
    .await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_cache_folder_that_cannot_be_created_prevents_no_start() {
    let mut cluster = Cluster::start(1);
    let (client, _) = kept(&mut cluster).await;
    cluster.nodes[0].restart();
    // Not even root can create a folder there.
    let builder = builder(&client, Path::new("/sys/holdfast-cache"), 7);
    let config = builder.start(StartPolicy::default()).open().await.unwrap();
    wait_until("the problem is known", async || {
        config.status().cache_problem.is_some()
    })
    .await;
}
