//! Secrets during failovers, removals and power losses: they open only for those who should, and no rotation stays
//! incomplete.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use holdfast_client::{Client, Context, KeyringStatus};
use holdfast_core::State;
use holdfast_proto::Value;
use holdfast_seal::{Check, Epoch, EpochRecord, Keyring, Kind, Lineage, NodeKey, Unlock, envelope};
use holdfast_tests::{
    harness::{Cluster, ClusterOptions, Folder, cluster::succeed, http, wait},
    recovery,
};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

const TIMEOUT: Duration = Duration::from_secs(60);
const WRITERS: usize = 4;

/// An acknowledged secret.
#[derive(Clone)]
struct Written {
    key: String,
    plaintext: Vec<u8>,
    began: Instant,
}

/// Clients that write new secrets until they are stopped.
struct Writers {
    written: Arc<Mutex<Vec<Written>>>,
    over: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<()>>,
}

impl Writers {
    fn start(client: &Client) -> Self {
        let (written, over) = (Arc::default(), Arc::new(AtomicBool::new(false)));
        let tasks = (0..WRITERS)
            .map(|writer| {
                tokio::spawn(write(
                    client.clone(),
                    writer,
                    Arc::clone(&written),
                    Arc::clone(&over),
                ))
            })
            .collect();
        Self {
            written,
            over,
            tasks,
        }
    }

    /// Waits until `count` more secrets were acknowledged.
    async fn progress(&self, count: usize) {
        let target = self.written.lock().len() + count;
        wait::until_true(format!("{count} more secrets"), TIMEOUT, || {
            self.written.lock().len() >= target
        })
        .await
        .unwrap();
    }

    async fn finish(self) -> Vec<Written> {
        self.over.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.unwrap();
        }
        let written = self.written.lock();
        written.clone()
    }
}

async fn write(
    client: Client,
    writer: usize,
    written: Arc<Mutex<Vec<Written>>>,
    over: Arc<AtomicBool>,
) {
    for number in 0.. {
        if over.load(Ordering::Relaxed) {
            return;
        }
        let key = format!("race/{writer}/{number}");
        let plaintext = format!("plaintext of {key}").into_bytes();
        let began = Instant::now();
        // Refused and unknown writes are not checked.
        if client
            .secrets()
            .put(key.as_str(), plaintext.clone())
            .await
            .is_ok()
        {
            written.lock().push(Written {
                key,
                plaintext,
                began,
            });
        }
    }
}

/// Reveals each secret through each running node and compares it.
async fn all_open(cluster: &Cluster, written: &[Written]) {
    for node in cluster.running() {
        let context = cluster.context_file_through(node).unwrap();
        let client = Client::connect(&Context::load(context).unwrap())
            .await
            .unwrap();
        for one in written {
            let revealed = client.secrets().reveal(one.key.as_str()).await.unwrap();
            let (name, key) = (cluster.name(node), &one.key);
            assert!(
                *revealed.secret.expose() == one.plaintext,
                "{key} at {name}"
            );
        }
    }
}

/// Waits until every holder has confirmed the newest epoch.
async fn all_hold(client: &Client, holders: usize) -> KeyringStatus {
    wait::until("every node to open the keyring", TIMEOUT, || async {
        let status = client.keyring().status().await.ok()?;
        let open = status
            .holders
            .iter()
            .filter(|holder| holder.wrapped && holder.opens);
        (open.count() == holders).then_some(status)
    })
    .await
    .unwrap()
}

/// The newest snapshot in the folder of a node.
fn newest_archive(dir: &Path) -> Option<PathBuf> {
    let files = fs::read_dir(dir.join("data/archive")).ok()?;
    let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    files.retain(|path| path.file_name().is_some_and(|name| name != "FORMAT"));
    files.sort();
    files.pop()
}

/// The state in that snapshot.
fn archived(dir: &Path) -> Option<State> {
    let path = newest_archive(dir)?;
    let contents = holdfast_disk::check(&path, File::open(&path).ok()?).ok()?;
    Some(contents.state)
}

/// Writes until the newest snapshot of a node contains all current data.
async fn archive(cluster: &Cluster, client: &Client, node: usize) -> State {
    let from = client.put("ballast/mark", "x").await.unwrap().revision;
    wait::until("an archive", TIMEOUT, || async {
        client.put("ballast", "x".repeat(16 << 10)).await.ok()?;
        archived(cluster.dir(node)).filter(|state| state.revision() >= from.get())
    })
    .await
    .unwrap()
}

/// The keyring that the key of a node opens in a state: all that an attacker with both can read.
fn opened_by(dir: &Path, name: &str, state: &State) -> Option<Keyring> {
    let own = state
        .members()
        .find(|member| member.name.as_str() == name)?
        .id;
    let file = fs::read(dir.join("keyring/node.key")).unwrap();
    let key = NodeKey::open(&file, &Unlock::File).unwrap();
    let lineage = Lineage::new(&state.cluster()?.lineage)?;
    let check = |bytes: &[u8]| Check::from_bytes(bytes.try_into().unwrap());
    let newest = state.newest_epoch()?;
    let opened = key.open_epoch(
        &lineage,
        Epoch::new(newest.epoch)?,
        own.0,
        &newest.wraps.get(&own)?.wrap,
        &check(&newest.check),
    );
    let records = state.epochs().map(|epoch| EpochRecord {
        epoch: Epoch::new(epoch.epoch).unwrap(),
        check: check(&epoch.check),
        sealed_previous: &epoch.sealed_previous,
    });
    Some(Keyring::open(opened.ok()?, records).unwrap())
}

/// The secrets of a state that a keyring opens, by key.
fn opens(keyring: &Keyring, state: &State) -> BTreeMap<String, Vec<u8>> {
    let wraps = state.wraps_after(None);
    wraps
        .filter_map(|(id, wrap)| {
            let entry = state.get(id.key.as_bytes())?;
            let Value::Sealed(payload) = &entry.value else {
                return None;
            };
            let context = envelope_context(id.key.as_bytes(), entry.meta.version);
            let opened = envelope::open(keyring, &context, payload, &wrap.wrap).ok()?;
            Some((id.key.to_string(), opened.expose().to_vec()))
        })
        .collect()
}

fn envelope_context(key: &[u8], version: u64) -> holdfast_seal::Context<'_> {
    holdfast_seal::Context {
        key,
        version,
        kind: Kind::Secret,
    }
}

/// While secrets are written, the leader is killed, a member is removed, and the leader is killed during the
/// removal. Every acknowledged secret opens on the remaining nodes. The folder of the removed member opens what it
/// held, but nothing written after the removal, also together with newer data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn secrets_written_during_a_removal_open_only_on_remaining_nodes() {
    let options = ClusterOptions {
        nodes: 4,
        settings: vec![("archive_after_bytes", (64 << 10).to_string())],
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    all_hold(&client, 4).await;

    let writers = Writers::start(&client);
    writers.progress(40).await;
    let first = cluster.leader(&client).await.unwrap();
    cluster.kill(first);
    writers.progress(20).await;
    cluster.run(first).unwrap();
    cluster.wait_until_caught_up(&client).await.unwrap();

    let leaving = 3;
    let name = cluster.name(leaving).to_owned();
    let id = cluster.id(&client, leaving).await.unwrap();
    archive(&cluster, &client, leaving).await;
    let remover = client.clone();
    let removal = tokio::spawn(async move {
        // Repeated until it succeeds, as an operator would.
        wait::until("the removal", TIMEOUT, || async {
            remover.cluster().remove(id).await.ok()
        })
        .await
        .unwrap();
        Instant::now()
    });
    let leader = cluster.leader(&client).await.unwrap();
    cluster.kill(leader);
    let removed = removal.await.unwrap();
    // If the leaving node answered, it did not wait until the others continue without its vote.
    let (log, runs) = (cluster.log(leaving), cluster.running().contains(&leaving));
    wait::until_true("the leaving node to notice", TIMEOUT, || {
        let log = fs::read_to_string(&log).unwrap();
        !runs || log.contains("this node was removed from the cluster")
    })
    .await
    .unwrap();
    wait::until("the others to continue", TIMEOUT, || async {
        client.cluster().remove(id).await.ok()
    })
    .await
    .unwrap();
    if cluster.running().contains(&leaving) {
        cluster.kill(leaving);
    }
    let taken = cluster.folder().join("taken");
    let mut copy = std::process::Command::new("cp");
    succeed(copy.arg("-a").arg(cluster.dir(leaving)).arg(&taken)).unwrap();
    cluster.forget_last_node();
    writers.progress(40).await;
    cluster.repair().unwrap();
    writers.progress(20).await;

    let written = writers.finish().await;
    cluster.wait_until_converged().await.unwrap();
    let status = all_hold(&client, 3).await;
    assert!(status.epoch >= 2, "{status:?}");
    all_open(&cluster, &written).await;

    let later: Vec<_> = written.iter().filter(|one| one.began > removed).collect();
    assert!(later.len() >= 40, "{}", later.len());
    let newest = archive(&cluster, &client, 0).await;
    let held = archived(&taken).unwrap();
    let thief = opened_by(&taken, &name, &held).expect("it held a key");
    // Shows that the search works: each keyring opens what it should.
    assert!(opens(&thief, &held).len() >= 20);
    let stayed = opened_by(cluster.dir(0), cluster.name(0), &newest).unwrap();
    let known = opens(&stayed, &newest);
    let stolen = opens(&thief, &newest);
    for one in later {
        assert_eq!(known.get(&one.key), Some(&one.plaintext), "{}", one.key);
        assert!(!stolen.contains_key(&one.key), "{} was taken away", one.key);
    }
    assert!(opened_by(&taken, &name, &newest).is_none());
}

/// All nodes lose power, each with another protector of its key. Nodes restart without help if their protector
/// allows that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn after_a_power_loss_node_keys_open_only_with_their_protector() {
    let credentials = Folder::new().unwrap();
    let credential = credentials.join("holdfast-node-key");
    fs::write(&credential, [0x5e; 32]).unwrap();
    let directory = credentials.path().to_str().unwrap().to_owned();
    let options = ClusterOptions {
        key_protectors: vec!["file", "passphrase", "systemd"],
        environment: vec![
            ("HOLDFAST_PASSPHRASE", "correct horse battery".to_owned()),
            ("CREDENTIALS_DIRECTORY", directory),
        ],
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    let status = all_hold(&client, 3).await;
    let protectors: Vec<_> = status.holders.iter().map(|one| &one.protector).collect();
    assert_eq!(protectors, ["file", "passphrase", "systemd"]);
    assert!(status.holders.iter().all(|one| !one.protects.is_empty()));
    let writers = Writers::start(&client);
    writers.progress(20).await;
    cluster.kill_all();
    cluster.repair().unwrap();
    writers.progress(20).await;
    let written = writers.finish().await;
    cluster.wait_until_converged().await.unwrap();
    all_hold(&client, 3).await;
    all_open(&cluster, &written).await;

    // A node that cannot open its key refuses to start and names what is missing. The others continue.
    cluster.kill_all();
    cluster.set_environment(1, "HOLDFAST_PASSPHRASE", "wrong horse battery");
    fs::write(&credential, [0xe5; 32]).unwrap();
    for (node, word) in [(1, "passphrase"), (2, "credential")] {
        cluster.run(node).unwrap();
        let ended = cluster.process(node).wait(TIMEOUT).unwrap();
        assert!(!ended.success(), "{} started", cluster.name(node));
        let log = fs::read_to_string(cluster.log(node)).unwrap();
        let last = log.lines().last().unwrap_or_default();
        assert!(last.contains(word), "{last}");
        assert!(!last.contains("wrong horse"), "{last}");
        cluster.kill(node);
    }
    fs::write(&credential, [0x5e; 32]).unwrap();
    cluster.run(0).unwrap();
    cluster.run(2).unwrap();
    wait::until("two of three to serve", TIMEOUT, || async {
        client.secrets().reveal(written[0].key.as_str()).await.ok()
    })
    .await
    .unwrap();
    all_open(&cluster, &written).await;
}

/// A rotation continues after a failover and a power loss until no secret uses the older epoch. No secret is lost,
/// and the reported count is always exact.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_key_rotation_continues_under_the_next_leader() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    all_hold(&client, 3).await;
    let writers = Writers::start(&client);
    writers.progress(200).await;
    let written = writers.finish().await;
    let count = client.keyring().status().await.unwrap().secrets;
    assert!(count >= written.len() as u64);

    let leader = cluster.leader(&client).await.unwrap();
    let epoch = client.keyring().rotate("a drill").await.unwrap();
    cluster.kill(leader);
    let unfinished = wait::until("a node that answers", TIMEOUT, || async {
        client.keyring().status().await.ok()
    })
    .await
    .unwrap();
    println!(
        "when the next leader took over, {} of {} were rewrapped",
        unfinished.rewrapped, unfinished.secrets
    );
    assert!(unfinished.epoch >= epoch);
    assert_eq!(unfinished.secrets, count);
    cluster.kill_all();
    cluster.repair().unwrap();
    let status = wait::until("the rotation to end", TIMEOUT, || async {
        let status = client.keyring().status().await.ok()?;
        let total: u64 = status.epochs.iter().map(|epoch| epoch.secrets).sum();
        assert_eq!((status.secrets, total), (count, count), "{status:?}");
        (!status.is_rotating()).then_some(status)
    })
    .await
    .unwrap();
    let newest = status.epochs.iter().find(|one| one.epoch == status.epoch);
    assert_eq!(newest.map(|epoch| epoch.secrets), Some(count));
    cluster.wait_until_converged().await.unwrap();
    all_hold(&client, 3).await;
    let metrics = http::page(cluster.http(0), "/metrics").await.unwrap();
    for line in [
        format!("holdfast_keyring_epoch {}", status.epoch),
        format!("holdfast_keyring_versions {count}"),
        "holdfast_keyring_versions_under_older_epochs 0".to_owned(),
        "holdfast_keyring_opens 1".to_owned(),
    ] {
        assert!(
            metrics.lines().any(|one| one == line),
            "no {line}: {metrics}"
        );
    }
    all_open(&cluster, &written).await;
}
