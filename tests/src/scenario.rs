//! Faults under load: starts a cluster and clients, injects a fault, and checks the recorded history.
//!
//! `HOLDFAST_SOAK=MINUTES` repeats each fault for that time, and at least once. `HOLDFAST_SEED=SEED` repeats the random choices of
//! an earlier run, but not its timing.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use holdfast_client::Client;
use rand::{SeedableRng as _, rngs::StdRng};

use crate::{
    harness::{Cluster, ClusterOptions},
    history::{History, Recorder},
    load::{Load, LoadOptions},
};

/// A cluster under load.
pub struct Scene {
    /// The processes and their network.
    pub cluster: Cluster,
    /// The running clients.
    pub load: Load,
    /// A client for the test itself.
    pub client: Client,
    /// For choices that the seed repeats.
    pub random: StdRng,
    /// A scenario clears this if a soak run needs a new cluster to repeat it.
    pub is_repeatable: bool,
}

impl Scene {
    /// Records the fault in the history and prints it.
    pub fn fault(&self, what: impl Into<String>) {
        let what = what.into();
        println!("{what}");
        self.load.fault(what);
    }

    /// The index of the leader.
    pub async fn leader(&self) -> anyhow::Result<usize> {
        self.cluster.leader(&self.client).await
    }

    /// The index of a follower.
    pub async fn follower(&self) -> anyhow::Result<usize> {
        self.cluster.follower(&self.client).await
    }

    /// All nodes but one.
    pub fn others(&self, node: usize) -> Vec<usize> {
        let all = 0..self.cluster.len();
        all.filter(|other| *other != node).collect()
    }

    /// Kills a node and starts it again after `writes` more acknowledged writes.
    pub async fn kill_and_run(&mut self, node: usize, writes: usize) -> anyhow::Result<()> {
        self.fault(format!("SIGKILL of node {node}"));
        self.cluster.kill(node);
        self.load.progress(writes).await?;
        self.cluster.run(node)
    }

    /// Kills a follower, and writes until it can only catch up by a snapshot. Needs a small `archive_after_bytes`.
    pub async fn kill_and_cut_log(&mut self, follower: usize) -> anyhow::Result<()> {
        // A second round would overwrite the ballast, and the history would exceed its limit.
        self.is_repeatable = false;
        let cluster = self.client.cluster();
        let was = cluster.status_local(self.cluster.address(follower)).await?;
        self.fault(format!("node {follower} is away while the log is cut"));
        self.cluster.kill(follower);
        let leader = self.leader().await?;
        let (mut first, mut number) = (0, 0);
        while first <= was.log_last {
            // Large values trigger snapshots soon. New keys, so that no history is dropped.
            for _ in 0..8 {
                number += 1;
                let key = format!("ballast/{number}");
                self.client.put(key, "x".repeat(512 << 10)).await?;
            }
            first = cluster
                .status_local(self.cluster.address(leader))
                .await?
                .log_first;
        }
        Ok(())
    }

    /// As [`Scene::kill_and_run`], with SIGSTOP and SIGCONT.
    pub async fn freeze_and_thaw(&mut self, node: usize, writes: usize) -> anyhow::Result<()> {
        self.fault(format!("SIGSTOP of node {node}"));
        self.cluster.freeze(node);
        self.load.progress(writes).await?;
        self.fault("SIGCONT");
        self.cluster.thaw(node);
        Ok(())
    }

    /// As [`Scene::kill_and_run`], but isolates the node from its peers.
    pub async fn cut_off_and_heal(&mut self, node: usize, writes: usize) -> anyhow::Result<()> {
        self.fault(format!("node {node} cut off from its peers"));
        self.cluster.fabric().isolate(node, self.others(node));
        self.load.progress(writes).await?;
        self.fault("healed");
        self.cluster.fabric().heal();
        Ok(())
    }

    /// Kills all nodes at once, starts them again, and waits for `writes` acknowledged writes.
    pub async fn kill_and_run_all(&mut self, writes: usize) -> anyhow::Result<()> {
        self.fault("SIGKILL of all nodes");
        self.cluster.kill_all();
        for node in 0..self.cluster.len() {
            self.cluster.run(node)?;
        }
        self.load.progress(writes).await
    }
}

/// Runs `act` under load, once or for the soak time, and checks the history. If the nodes serve the etcd API,
/// the load uses that.
///
/// Panics if a guarantee was violated, with the seed and the folder of history and logs.
pub async fn run(
    options: ClusterOptions,
    load: LoadOptions,
    mut act: impl AsyncFnMut(&mut Scene) -> anyhow::Result<()>,
) -> History {
    let began = Instant::now();
    loop {
        let seed = seed();
        // A panic drops the cluster while unwinding, so its folder stays.
        let (cluster, outcome) = run_once(options.clone(), load.clone(), seed, &mut act).await;
        match outcome {
            Ok(history) if began.elapsed() >= soak() => return history,
            Ok(_) => {}
            Err(error) => {
                let folder = cluster.folder().path().display();
                panic!("seed {seed} (HOLDFAST_SEED), evidence in {folder}: {error:#}")
            }
        }
    }
}

/// As [`run`], but returns an error instead of panicking.
pub async fn attempt(
    options: ClusterOptions,
    load: LoadOptions,
    mut act: impl AsyncFnMut(&mut Scene) -> anyhow::Result<()>,
) -> anyhow::Result<History> {
    run_once(options, load, seed(), &mut act).await.1
}

async fn run_once(
    options: ClusterOptions,
    load: LoadOptions,
    seed: u64,
    act: &mut impl AsyncFnMut(&mut Scene) -> anyhow::Result<()>,
) -> (Cluster, anyhow::Result<History>) {
    let options = ClusterOptions { seed, ..options };
    let cluster = Cluster::start_with(options)
        .await
        .expect("the cluster starts");
    cluster.check_outages();
    let started = async {
        let recorder = Recorder::create(&cluster.folder().join("history.jsonl"))?;
        let load = LoadOptions { seed, ..load };
        let etcd = cluster.etcd().ok();
        let load = Load::start(&cluster.context()?, etcd, recorder, load);
        anyhow::Ok((load, cluster.client().await?))
    };
    let (load, client) = match started.await {
        Ok(started) => started,
        Err(error) => return (cluster, Err(error)),
    };
    let mut scene = Scene {
        cluster,
        load,
        client,
        random: StdRng::seed_from_u64(seed),
        is_repeatable: !soak().is_zero(),
    };
    let ran = async {
        scene
            .load
            .progress(WARM_UP_WRITES)
            .await
            .context("before the fault")?;
        let began = Instant::now();
        for round in 1.. {
            act(&mut scene).await?;
            scene
                .load
                .progress(WARM_UP_WRITES)
                .await
                .context("after the fault")?;
            // The checker needs the complete history of each key, which is kept for a limited time.
            if !scene.is_repeatable || (round > 1 && began.elapsed() >= soak().min(MAX_LENGTH)) {
                break;
            }
        }
        scene.cluster.wait_until_caught_up(&scene.client).await
    }
    .await;
    let Scene {
        mut cluster, load, ..
    } = scene;
    // The history is checked also after a failure, because it may show the cause.
    let repaired = cluster.repair();
    let checked = match repaired {
        Ok(()) => load.finish_and_check().await,
        Err(error) => Err(error),
    };
    // Nodes can only converge when the load has ended.
    let checked = match (&ran, checked) {
        (Ok(()), Ok(history)) => cluster.wait_until_converged().await.map(|()| history),
        (_, checked) => checked,
    };
    let outcome = match (ran, checked) {
        (Ok(()), checked) => checked,
        (Err(error), Ok(_)) => Err(error),
        (Err(error), Err(checked)) => Err(error.context(format!("and {checked:#}"))),
    };
    (cluster, outcome)
}

/// For how long each fault is repeated.
pub fn soak() -> Duration {
    let minutes = std::env::var("HOLDFAST_SOAK")
        .ok()
        .and_then(|text| text.parse::<f64>().ok());
    Duration::from_secs_f64(minutes.unwrap_or(0.0).max(0.0) * 60.0)
}

/// The seed of this run.
pub fn seed() -> u64 {
    let given = std::env::var("HOLDFAST_SEED").ok();
    given
        .and_then(|text| text.parse().ok())
        .unwrap_or_else(|| rand::random_range(0..1_000_000))
}

/// After this time, a soak run starts a new cluster.
const MAX_LENGTH: Duration = Duration::from_secs(60);
/// Number of acknowledged writes before and after a fault.
const WARM_UP_WRITES: usize = 60;
