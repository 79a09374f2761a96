//! Clients that reach only a load balancer.

use std::{fs, time::Duration};

use holdfast_client::{
    Client, ClientOptions, Consistency, LockOptions, ReadOptions, WatchItem, WatchOptions,
};
use holdfast_tests::harness::{
    Cluster, ClusterOptions,
    fabric::{End, Link},
    wait,
};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
    time::timeout,
};

/// Sends each new connection to one node, past its proxy.
struct Balancer {
    address: String,
    backend: watch::Sender<usize>,
    accepted: watch::Receiver<usize>,
}

impl Balancer {
    async fn start(cluster: &Cluster, node: usize) -> anyhow::Result<Self> {
        let mut backends = Vec::new();
        for node in 0..cluster.len() {
            let settings: toml::Table =
                fs::read_to_string(cluster.dir(node).join("node.toml"))?.parse()?;
            backends.push(settings["listen"].as_str().unwrap().to_owned());
            let cut = Link {
                cut: true,
                ..Link::default()
            };
            cluster.fabric().set(End::Outside, End::Node(node), cut);
        }
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let (backend, chosen) = watch::channel(node);
        let (count, accepted) = watch::channel(0);
        tokio::spawn(async move {
            while let Ok((mut outer, _)) = listener.accept().await {
                let to = backends[*chosen.borrow()].clone();
                count.send_modify(|count| *count += 1);
                tokio::spawn(async move {
                    copy_bidirectional(&mut outer, &mut TcpStream::connect(to).await?).await
                });
            }
        });
        Ok(Self {
            address,
            backend,
            accepted,
        })
    }

    /// A client that has learned the members.
    async fn client(&self, cluster: &Cluster, options: ClientOptions) -> anyhow::Result<Client> {
        let mut context = cluster.context()?;
        context.endpoints = vec![self.address.clone()];
        let client = Client::with_options(&context, options).await?;
        wait::until_true("the members", TIMEOUT, || client.endpoints().len() > 1).await?;
        Ok(client)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_client_waits_for_no_unreachable_member_and_leaves_a_node_without_a_majority()
-> anyhow::Result<()> {
    let options = ClusterOptions {
        checks_outages: false,
        ..ClusterOptions::proxied()
    };
    let cluster = Cluster::start_with(options).await?;
    let lonely = cluster.follower(&cluster.client().await?).await?;
    let others = [(lonely + 1) % 3, (lonely + 2) % 3];
    let balancer = Balancer::start(&cluster, lonely).await?;

    // With these options, a call fails if it waits for a member.
    let patient = ClientOptions {
        hedge_after: TIMEOUT,
        attempt_timeout: TIMEOUT,
        connect_timeout: TIMEOUT,
        ..ClientOptions::default()
    };
    let patient = balancer.client(&cluster, patient).await?;
    for _ in 0..4 {
        patient.put("key", "old").await?;
        patient.get("key").await?;
    }

    let client = || balancer.client(&cluster, ClientOptions::default());
    let reader = client().await?.with_timeout(TIMEOUT);
    let mut watch = client().await?.watch("key", WatchOptions::default());
    watch.established().await?;
    let mut observer = client().await?.election("job").observe();
    assert!(observer.next().await?.is_none());

    let before = *balancer.accepted.borrow();
    cluster.fabric().isolate(lonely, others);
    let repair = async {
        wait::until_true("a new connection", TIMEOUT, || {
            *balancer.accepted.borrow() > before
        })
        .await?;
        let local = ReadOptions {
            consistency: Consistency::Local,
            ..ReadOptions::default()
        };
        assert!(reader.get_with("key", local).await?.is_some());
        balancer.backend.send_replace(others[0]);
        let writer = client().await?;
        writer.put("key", "new").await?;
        let leadership = writer
            .election("job")
            .campaign("new", LockOptions::default())
            .await?;
        assert!(observer.next().await?.is_some());
        anyhow::Ok(leadership)
    };
    let read = async { Ok(reader.get("key").await?) };
    let watched = async {
        while !matches!(watch.next().await?, WatchItem::Events { .. }) {}
        Ok(())
    };
    timeout(TIMEOUT, async { tokio::try_join!(repair, read, watched) }).await??;
    Ok(())
}

const TIMEOUT: Duration = Duration::from_secs(60);
