//! Disasters with 50 working clients of all releases, none of which is touched. Each drill prints its figures.

use std::{
    collections::BTreeSet,
    fs,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_client::{Client, Context, Key, Operation, RangeOptions, Role, Transaction};
use holdfast_tests::{
    harness::{
        Agent, Cluster, ClusterOptions, binaries,
        program::{self, kvctl},
        wait,
    },
    recovery,
    releases::Release,
};
use parking_lot::Mutex;
use tokio::{process::Command, task::JoinSet};

use super::{service_context, text, until_applied, until_superseded, until_written, voters};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn fifty_clients_continue_after_each_disaster() {
    for disaster in [Disaster::Majority, Disaster::Site, Disaster::Everything] {
        drill(disaster).await;
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Disaster {
    /// Two of three voters are lost, and return later.
    Majority,
    /// All voters are lost, and return later.
    Site,
    Everything,
}

/// An acknowledged write.
struct Written {
    client: usize,
    key: String,
    revision: u64,
}

struct Clients {
    written: Arc<Mutex<Vec<Written>>>,
    writers: JoinSet<()>,
    agents: Vec<Agent>,
}

async fn drill(disaster: Disaster) {
    let options = ClusterOptions {
        etcd: true,
        ..voters(3)
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let standby = cluster.add_node_as(Role::Standby).await.unwrap();
    let (admin, folder) = (cluster.context_file(), cluster.folder().path().to_owned());
    let shares = recovery::set_up(&admin, &folder.join("shares")).await;
    let shares = shares
        .unwrap()
        .into_iter()
        .flat_map(|file| fs::read(file).unwrap());
    let (backup, shares_file) = (folder.join("backup"), folder.join("shares.txt"));
    fs::write(&shares_file, shares.collect::<Vec<_>>()).unwrap();
    let client = cluster.client().await.unwrap();
    fill(&client).await;
    until_applied(&cluster, &client, standby).await;
    let clients = Clients::start(&cluster, service_context(&cluster, "shop").await).await;
    clients.until_all_work(&client, 0).await;
    let create = [
        "backup",
        "create",
        "--timeout",
        "1m",
        "--out",
        text(&backup),
    ];
    if disaster == Disaster::Everything {
        kvctl(&admin, &create).await.success();
    }

    let survivor = match disaster {
        Disaster::Majority => cluster.follower(&client).await.unwrap(),
        Disaster::Site => standby,
        Disaster::Everything => 0,
    };
    let lost: Vec<_> = (0..cluster.len())
        .filter(|node| *node != survivor)
        .collect();
    cluster.kill_all();
    let began = Instant::now();
    let (said, before) = if disaster == Disaster::Everything {
        cluster.destroy_all().unwrap();
        let from = [
            "--keep-identity",
            "--from",
            text(&backup),
            "--shares-file",
            text(&shares_file),
        ];
        (cluster.restore(&from).await.unwrap(), "as of revision ")
    } else {
        let said = cluster.recover(survivor, &["--yes"]).await.success();
        cluster.run(survivor).unwrap();
        (said, "up to revision ")
    };
    let command = began.elapsed();
    let had = said.split_once(before).unwrap().1.split([' ', '.']).next();
    let had: u64 = had.unwrap().parse().unwrap();
    clients.until_all_work(&client, had + (1 << 32)).await;
    let took = began.elapsed();

    for &node in lost.iter().filter(|_| disaster != Disaster::Everything) {
        cluster.run(node).unwrap();
    }
    for &node in lost.iter().filter(|_| disaster != Disaster::Everything) {
        until_superseded(&cluster, node).await;
    }
    let returned = until_written(&client, "returned", "").await;
    clients.until_all_work(&client, returned).await;

    let Clients {
        written,
        mut writers,
        ..
    } = clients;
    writers.shutdown().await;
    let stored = client.range_all("load/", RangeOptions::default()).await;
    let stored = stored
        .unwrap()
        .entries
        .into_iter()
        .map(|entry| entry.key.to_string());
    let (stored, written) = (stored.collect::<BTreeSet<_>>(), written.lock());
    let gone = written.iter().filter(|one| !stored.contains(&one.key));
    let gone: Vec<_> = gone.map(|one| one.revision).collect();
    eprintln!(
        "{disaster:?}: command {command:.1?}, all clients work after {took:.1?}, {} of {} writes lost",
        gone.len(),
        written.len()
    );
    let never_arrived = had + 1..had + (1 << 32);
    assert!(
        gone.iter().all(|one| never_arrived.contains(one)),
        "{had}: {gone:?}"
    );
}

async fn fill(client: &Client) {
    for batch in 0..KEYS / 500 {
        let keys = (0..500).map(|number| Key::new(format!("stock/{batch}/{number}")).unwrap());
        let all = keys.fold(Transaction::new(), |all, key| {
            all.then(Operation::put(&key, "v".repeat(100)))
        });
        client.transact(all, "").await.unwrap();
    }
}

impl Clients {
    /// Agents and `kvctl` of this and the previous release, an etcd client, and programs with the SDK.
    async fn start(cluster: &Cluster, context: PathBuf) -> Self {
        let programs = |name| {
            [
                Release::previous().program(name),
                binaries::kvd().with_file_name(name),
            ]
        };
        let mut this = Self {
            written: Arc::default(),
            writers: JoinSet::new(),
            agents: Vec::new(),
        };
        for (number, program) in programs("kvagent")
            .into_iter()
            .flat_map(|one| vec![one; 3])
            .enumerate()
        {
            let mut agent = Agent::new(cluster, &format!("agent{number}"), "").unwrap();
            agent.set(&context, SET).unwrap();
            agent.start_program(&program, &[]).unwrap();
            this.agents.push(agent);
        }
        for program in programs("kvctl") {
            let context = context.clone();
            this.keep_writing(move |key| {
                let mut command = Command::new(&program);
                command.env("HOLDFAST_CONTEXT", &context);
                command.args(["-o", "json", "put", &key, "v"]);
                async move {
                    let said = program::run(&mut command).await.stdout;
                    serde_json::from_str::<serde_json::Value>(&said).ok()?["revision"].as_u64()
                }
            });
        }
        let etcd = cluster.etcd().unwrap().client().await.unwrap().kv_client();
        this.keep_writing(move |key| {
            let mut etcd = etcd.clone();
            async move {
                let answer = etcd.put(key, "v", None).await.ok()?;
                answer.header()?.revision().try_into().ok()
            }
        });
        while this.writers.len() + this.agents.len() < CLIENTS {
            let client = Client::connect(&Context::load(&context).unwrap())
                .await
                .unwrap();
            this.keep_writing(move |key| {
                let client = client.clone();
                async move { Some(client.put(key, "v").await.ok()?.revision.get()) }
            });
        }
        this
    }

    fn keep_writing<F>(&mut self, write: impl Fn(String) -> F + Send + 'static)
    where
        F: Future<Output = Option<u64>> + Send,
    {
        let (client, written) = (self.writers.len(), Arc::clone(&self.written));
        self.writers.spawn(async move {
            for number in 0..u64::MAX {
                let key = format!("load/{client}/{number}");
                let writing = write(key.clone());
                if let Some(revision) = writing.await {
                    written.lock().push(Written {
                        client,
                        key,
                        revision,
                    });
                }
                tokio::time::sleep(PAUSE).await;
            }
        });
    }

    /// Waits until every writer has written after a revision, and every agent has installed a new value.
    async fn until_all_work(&self, client: &Client, after: u64) {
        let value = format!("after{after}");
        until_written(client, "app/mode", &value).await;
        let idle = || {
            let mut idle: BTreeSet<_> = (0..self.writers.len()).collect();
            for one in self
                .written
                .lock()
                .iter()
                .filter(|one| one.revision > after)
            {
                idle.remove(&one.client);
            }
            let agents = self.agents.iter();
            let stale = agents.filter(|agent| !agent.read("app/current/env").contains(&value));
            (idle, stale.map(Agent::log).collect::<Vec<_>>())
        };
        let all_work =
            || matches!(idle(), (writers, agents) if writers.is_empty() && agents.is_empty());
        let waited = wait::until_true("all clients", super::TIMEOUT, all_work).await;
        assert!(waited.is_ok(), "these need a change: {:#?}", idle());
    }
}

const CLIENTS: usize = 50;
const KEYS: usize = 100_000;
const PAUSE: Duration = Duration::from_millis(250);
const SET: &str = r#"
[[set]]
name = "app"
folder = "app"
prefixes = ["app/"]
[[set.file]]
path = "env"
format = "env"
"#;
