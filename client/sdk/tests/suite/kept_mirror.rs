//! Mirrors with a cache: starting without servers, complete states only, and correct ages.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use holdfast_client::{
    CacheError, Client, KeptMirror, KeptMirrorBuilder, KeptMirrorError, Mirror, Origin, ReadError,
    Secret, StartPolicy, Value,
};

use crate::{
    fake::{Behavior, Cluster},
    wait_until,
};

const TIMEOUT: Duration = Duration::from_secs(15);
/// The cache records its time in whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

fn builder(client: &Client, folder: &Path) -> KeptMirrorBuilder {
    client
        .kept_mirror("shop/", folder)
        .cache_with_key(Secret::new([7; 32]))
        .check_every(Duration::from_millis(100))
        .start(StartPolicy::ServerThenCache {
            wait: Duration::from_millis(300),
        })
}

async fn open(client: &Client, folder: &Path) -> Result<KeptMirror, KeptMirrorError> {
    builder(client, folder).open().await
}

async fn revealing(client: &Client, folder: &Path) -> Result<KeptMirror, KeptMirrorError> {
    builder(client, folder).reveal("files").open().await
}

fn text(mirror: &Mirror, key: &str) -> Option<String> {
    match &mirror.get(key)?.entry.value {
        Some(Value::Text(text)) => Some(text.clone()),
        _ => None,
    }
}

fn secret(mirror: &Mirror, key: &str) -> Option<String> {
    let kept = mirror.secret(key).filter(|kept| kept.is_newest)?;
    Some(kept.secret().text().unwrap().to_owned())
}

/// Waits until the mirror's current state is cached.
async fn until_kept(kept: &KeptMirror) {
    wait_until("the state is cached", async || {
        kept.cache_status().revision >= kept.mirror().view().changed()
    })
    .await;
}

fn file(folder: &Path, extension: &str) -> PathBuf {
    let mut files = fs::read_dir(folder)
        .unwrap()
        .map(|file| file.unwrap().path());
    files
        .find(|path| path.extension().is_some_and(|found| found == extension))
        .unwrap()
}

/// The age with which a start from this cache would begin. It reads a copy, since the cache is in use.
async fn recorded_age(client: &Client, folder: &Path) -> Option<Duration> {
    let copy = tempfile::tempdir().unwrap();
    for file in fs::read_dir(folder).unwrap().flatten() {
        // Files come and go meanwhile.
        fs::copy(file.path(), copy.path().join(file.file_name())).ok()?;
    }
    let max_age = Duration::MAX;
    let from_cache = builder(client, copy.path()).start(StartPolicy::CacheThenServer { max_age });
    let kept = from_cache.reveal("files").open().await.ok()?;
    let age = kept.mirror().age();
    (!kept.mirror().is_confirmed()).then_some(age)
}

fn kill(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().for_each(|node| node.kill());
}

fn restart(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().for_each(|node| node.restart());
}

/// Writes a cache with a secret and stops all servers.
async fn cached_then_offline(cluster: &mut Cluster) -> (Client, tempfile::TempDir) {
    let client = cluster.client(|_| {});
    let folder = tempfile::tempdir().unwrap();
    client.put("shop/name", "one").await.unwrap();
    let secrets = client.secrets();
    secrets
        .put("shop/password", "hunter2".to_owned())
        .await
        .unwrap();
    let kept = revealing(&client, folder.path()).await.unwrap();
    assert_eq!(kept.mirror().origin(), Origin::Cache);
    until_kept(&kept).await;
    drop(kept);
    kill(cluster);
    (client, folder)
}

#[tokio::test]
async fn a_mirror_starts_from_the_cache_and_catches_up() {
    let mut cluster = Cluster::start(2);
    let (client, folder) = cached_then_offline(&mut cluster).await;
    let kept = revealing(&client, folder.path()).await.unwrap();
    let mirror = kept.mirror();
    assert_eq!(text(mirror, "shop/name").unwrap(), "one");
    assert_eq!(secret(mirror, "shop/password").unwrap(), "hunter2");
    assert_eq!(mirror.origin(), Origin::Disk);
    assert!(!mirror.is_confirmed());
    let age = mirror.age();
    assert!(age < Duration::from_secs(30), "{age:?}");
    wait_until("the age has grown", async || {
        mirror.age() > age + Duration::from_millis(50)
    })
    .await;

    restart(&mut cluster);
    let written = client.put("shop/name", "two").await.unwrap().revision.get();
    assert!(mirror.wait_for(written, TIMEOUT).await);
    assert_eq!(text(mirror, "shop/name").unwrap(), "two");
    assert_eq!(mirror.origin(), Origin::Cache);
    wait_until("the age is small again", async || {
        mirror.is_confirmed() && mirror.age() < Duration::from_secs(1)
    })
    .await;
    let secrets = client.secrets();
    let newest = secrets.put("shop/password", "hunter3".to_owned()).await;
    let newest = newest.unwrap().revision.get();
    wait_until("the new secret is cached", async || {
        kept.cache_status().revision >= newest
    })
    .await;
    drop(kept);
    kill(&mut cluster);
    let kept = revealing(&client, folder.path()).await.unwrap();
    assert_eq!(text(kept.mirror(), "shop/name").unwrap(), "two");
    assert_eq!(secret(kept.mirror(), "shop/password").unwrap(), "hunter3");
    let reveals = cluster.shared.state().reveals.len();
    assert_eq!(reveals, 2, "cached secrets are not revealed again");
}

/// The state did not change during the outage: the servers confirm it, and the cache records this.
#[tokio::test]
async fn a_confirmed_state_updates_the_age_in_the_cache() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = cached_then_offline(&mut cluster).await;
    let kept = revealing(&client, folder.path()).await.unwrap();
    assert!(!kept.mirror().is_confirmed());

    restart(&mut cluster);
    let restarted = Instant::now();
    // The state may be written before it is confirmed, so only the recorded age shows that the cache has both.
    wait_until("the cache records a confirmation", async || {
        let age = recorded_age(&client, folder.path()).await;
        age.is_some_and(|age| age + ROUNDING < restarted.elapsed())
    })
    .await;
    drop(kept);
    kill(&mut cluster);
    let kept = revealing(&client, folder.path()).await.unwrap();
    assert_eq!(kept.mirror().origin(), Origin::Disk);
    let age = kept.mirror().age();
    assert!(age < restarted.elapsed(), "{age:?}");
}

#[tokio::test]
async fn an_empty_prefix_is_cached_too() {
    let mut cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let folder = tempfile::tempdir().unwrap();
    client.put("shop/name", "one").await.unwrap();
    let kept = open(&client, folder.path()).await.unwrap();
    until_kept(&kept).await;
    let gone = {
        let mut state = cluster.shared.state();
        state.delete(&"shop/name".into());
        state.revision
    };
    cluster.shared.changed.send_replace(gone);
    wait_until("the key has disappeared", async || {
        kept.mirror().read().is_empty()
    })
    .await;
    until_kept(&kept).await;
    drop(kept);
    kill(&mut cluster);
    let kept = open(&client, folder.path()).await.unwrap();
    assert!(kept.mirror().read().is_empty());
    assert_eq!(kept.mirror().origin(), Origin::Disk);
}

#[tokio::test]
async fn an_incomplete_state_is_never_cached() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = cached_then_offline(&mut cluster).await;
    restart(&mut cluster);
    let kept = revealing(&client, folder.path()).await.unwrap();
    until_kept(&kept).await;
    let before = kept.cache_status().revision;
    cluster.shared.state().reveals_hang = true;
    client.put("shop/name", "two").await.unwrap();
    wait_until("the first change is cached", async || {
        kept.cache_status().revision > before
    })
    .await;
    let closed_since = Instant::now();
    let secrets = client.secrets();
    let newest = secrets.put("shop/password", "hunter3".to_owned()).await;
    let newest = newest.unwrap().revision.get();
    assert!(kept.mirror().wait_for(newest, TIMEOUT).await);
    while closed_since.elapsed() < Duration::from_millis(2_500) {
        assert!(
            kept.cache_status().revision < newest,
            "an incomplete state was cached"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    wait_until("the age of the mirror is small", async || {
        kept.mirror().age() < Duration::from_secs(1)
    })
    .await;
    drop(kept);
    kill(&mut cluster);
    let kept = revealing(&client, folder.path()).await.unwrap();
    assert_eq!(text(kept.mirror(), "shop/name").unwrap(), "two");
    assert_eq!(secret(kept.mirror(), "shop/password").unwrap(), "hunter2");
    assert!(kept.mirror().age() >= closed_since.elapsed() - Duration::from_millis(100));

    cluster.shared.state().reveals_hang = false;
    restart(&mut cluster);
    wait_until("the new secret is revealed", async || {
        secret(kept.mirror(), "shop/password").is_some_and(|secret| secret == "hunter3")
    })
    .await;
    until_kept(&kept).await;
}

#[tokio::test]
async fn a_damaged_or_restored_cache_is_rejected_reported_and_replaced() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = cached_then_offline(&mut cluster).await;
    let cache = file(folder.path(), "cache");
    let older = fs::read(&cache).unwrap();
    let refused = async |what: &str| match revealing(&client, folder.path()).await {
        Err(KeptMirrorError::Offline { cache, .. }) => cache.to_string(),
        other => panic!("{what}: {other:?}"),
    };
    for place in (0..older.len()).step_by(older.len() / 11) {
        let mut changed = older.clone();
        changed[place] ^= 1;
        fs::write(&cache, changed).unwrap();
        let why = refused("a bit was flipped").await;
        assert!(why.contains("is invalid"), "{why}");
    }

    // With a server, the problem is reported and the cache replaced.
    restart(&mut cluster);
    client.put("shop/name", "two").await.unwrap();
    let kept = revealing(&client, folder.path()).await.unwrap();
    assert_eq!(text(kept.mirror(), "shop/name").unwrap(), "two");
    wait_until("the cache is replaced", async || {
        let status = kept.cache_status();
        let told = status.refused.is_some_and(|why| why.contains("is invalid"));
        assert!(told || status.revision > 0, "the problem was not reported");
        status.revision > 0
    })
    .await;
    assert_eq!(kept.cache_status().refused, None);
    drop(kept);
    kill(&mut cluster);
    fs::write(&cache, &older).unwrap();
    let why = refused("an older file was restored").await;
    assert!(why.contains("an older file was restored"), "{why}");
    // The content of another file.
    fs::write(&cache, fs::read(file(folder.path(), "mark")).unwrap()).unwrap();
    refused("the mark is not a cache").await;

    restart(&mut cluster);
    let kept = revealing(&client, folder.path()).await.unwrap();
    until_kept(&kept).await;
    drop(kept);
    kill(&mut cluster);
    let kept = revealing(&client, folder.path()).await.unwrap();
    assert_eq!(text(kept.mirror(), "shop/name").unwrap(), "two");
    assert_eq!(kept.cache_status().refused, None);
}

#[tokio::test]
async fn the_mirror_cache_is_not_used_if_access_is_denied() {
    let mut cluster = Cluster::start(1);
    let (client, folder) = cached_then_offline(&mut cluster).await;
    restart(&mut cluster);
    client
        .secrets()
        .put("shop/password", "hunter3".to_owned())
        .await
        .unwrap();
    cluster.shared.state().denies = true;
    let denied = revealing(&client, folder.path()).await;
    let is_denied = matches!(denied, Err(KeptMirrorError::Read(ReadError::Denied { .. })));
    assert!(is_denied, "{denied:?}");
    kill(&mut cluster);
    let offline = revealing(&client, folder.path()).await.unwrap_err();
    assert!(
        offline.to_string().contains("has denied access"),
        "{offline}"
    );
    restart(&mut cluster);
    cluster.shared.state().denies = false;
    let kept = revealing(&client, folder.path()).await.unwrap();
    assert_eq!(secret(kept.mirror(), "shop/password").unwrap(), "hunter3");
}

#[tokio::test]
async fn opening_fails_without_cache_and_server() {
    let mut cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let folder = tempfile::tempdir().unwrap();
    client.put("shop/name", "one").await.unwrap();
    kill(&mut cluster);
    let error = open(&client, folder.path()).await.unwrap_err();
    let is_unreachable = matches!(error, KeptMirrorError::Read(ReadError::Unreachable { .. }));
    assert!(is_unreachable, "{error}");
    restart(&mut cluster);
    wait_until("the mirror can be opened", async || {
        open(&client, folder.path()).await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn two_mirrors_cannot_share_a_cache() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let folder = tempfile::tempdir().unwrap();
    let first = open(&client, folder.path()).await.unwrap();
    let second = open(&client, folder.path()).await.unwrap_err();
    assert!(matches!(second, KeptMirrorError::Cache(_)), "{second}");
    assert!(second.to_string().contains("another process"), "{second}");
    drop(first);
    open(&client, folder.path()).await.unwrap();
    // A client created from a channel has no key.
    let none = client.kept_mirror("shop/", folder.path()).open().await;
    let none = none.unwrap_err().to_string();
    assert!(none.contains("no private key"), "{none}");
}

/// A cache must belong to one cluster, otherwise another cluster's data could be used.
#[tokio::test]
async fn a_cache_requires_a_known_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let client = Client::agent(folder.path().join("agent.sock")).unwrap();
    let refused = open(&client, folder.path()).await.unwrap_err();
    let is_nameless = matches!(refused, KeptMirrorError::Cache(CacheError::NoCluster));
    assert!(is_nameless, "{refused}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn until_kept_waits_for_the_first_save() {
    let mut cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let folder = tempfile::tempdir().unwrap();
    client.put("shop/name", "one").await.unwrap();
    let kept = open(&client, folder.path()).await.unwrap();
    kept.until_kept().await;
    assert!(kept.cache_status().revision > 0, "{kept:?}");
    drop(kept);
    kill(&mut cluster);
    let kept = open(&client, folder.path()).await.unwrap();
    assert_eq!(text(kept.mirror(), "shop/name").unwrap(), "one");
    // Returns at once.
    kept.until_kept().await;
}

/// A partitioned node has an older state than the cache, which must not replace it.
#[tokio::test]
async fn a_partitioned_node_does_not_replace_a_newer_cached_state() {
    let mut cluster = Cluster::start(1);
    let (_, folder) = cached_then_offline(&mut cluster).await;
    // A node of the same cluster that has missed the latest changes.
    let behind = Cluster::start(1);
    behind.shared.write("shop/name", "old");
    behind.set_all(Behavior::Partitioned);
    let client = behind.client(|_| {});
    let kept = revealing(&client, folder.path()).await.unwrap();
    let mirror = kept.mirror();
    let until_then = Instant::now() + Duration::from_secs(1);
    while Instant::now() < until_then {
        assert_eq!(text(mirror, "shop/name").unwrap(), "one");
        assert_eq!(mirror.origin(), Origin::Disk);
        assert!(!mirror.is_confirmed());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(kept.cache_status().revision, 0, "no new state is cached");
    // The mirror continues once the node has caught up.
    let began_at = mirror.revision();
    while behind.shared.state().revision < began_at {
        behind.shared.write("shop/name", "caught up");
    }
    wait_until("the mirror has caught up", async || {
        text(mirror, "shop/name").unwrap() == "caught up"
    })
    .await;
    assert!(!mirror.is_confirmed(), "no majority has confirmed it");
    behind.set_all(Behavior::Normal);
    wait_until("a majority has confirmed it", async || {
        mirror.is_confirmed()
    })
    .await;
}

/// A cluster that was recreated under the same name is older permanently, as a majority confirms.
#[tokio::test]
async fn an_older_state_is_accepted_if_a_majority_confirms_it() {
    let mut cluster = Cluster::start(1);
    let (_, folder) = cached_then_offline(&mut cluster).await;
    let anew = Cluster::start(1);
    anew.shared.write("shop/name", "anew");
    anew.set_all(Behavior::Partitioned);
    let client = anew.client(|_| {});
    let kept = revealing(&client, folder.path()).await.unwrap();
    assert_eq!(text(kept.mirror(), "shop/name").unwrap(), "one");
    anew.set_all(Behavior::Normal);
    wait_until("the change is accepted", async || {
        text(kept.mirror(), "shop/name").unwrap() == "anew"
    })
    .await;
    assert_eq!(kept.mirror().revision(), 1);
    assert_eq!(kept.mirror().read().len(), 1);
    until_kept(&kept).await;
}
