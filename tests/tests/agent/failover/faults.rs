//! Seeded faults: nginx never runs on two nodes, and a client of its address is always served again.

use std::time::Duration;

use holdfast_tests::harness::failover::{FloatingClient, Site, node_name, send};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use rustix::process::Signal;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root, iproute2 and nginx"]
async fn two_nodes_and_a_witness_never_overlap() {
    run(2, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root, iproute2 and nginx"]
async fn three_nodes_never_overlap() {
    run(3, 0).await;
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillService,
    KillAgent,
    PauseAgent,
    KillGuard,
    PauseGuard,
    LoseNode,
    Isolate,
    CutFromPeers,
    Move,
    KillAgentDuringMove,
}

async fn run(nodes: usize, witnesses: usize) {
    let seed = std::env::var("HOLDFAST_SEED")
        .map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("HOLDFAST_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let (mut site, address) = Site::with_nginx(nodes, witnesses, false).await.unwrap();
    site.start_all().await.unwrap();
    let client = FloatingClient::start(&address);
    for round in 0..ROUNDS {
        let fault = FAULTS[random.random_range(0..FAULTS.len())];
        // Shorter and longer than a lease.
        let length = Duration::from_millis(random.random_range(0..9_000));
        println!("{nodes} nodes, {round}: {fault:?} for {length:?}");
        inject(&mut site, fault, length, nodes + witnesses).await;
        let start = site.settled().await.unwrap();
        let gap = client
            .gap_until(|node| node == node_name(start.node))
            .await
            .unwrap();
        println!(
            "{nodes} nodes, {round}: gap {gap:.1?}, now on {}",
            node_name(start.node)
        );
        site.operator.ok("service resume web").await;
    }
    site.starts().unwrap();
}

/// Hits the active node, and repairs it after `length`.
async fn inject(site: &mut Site, fault: Fault, length: Duration, members: usize) {
    let active = site.settled().await.unwrap();
    let node = active.node;
    let guard = site.guard(node).unwrap_or(active.pid);
    match fault {
        Fault::KillService => return send(active.pid, Signal::KILL),
        Fault::KillGuard => return send(guard, Signal::KILL),
        // After the last fault, the service may just be on its way.
        Fault::Move => return drop(site.operator.run("service move web").await),
        Fault::KillAgent => site.agents[node].kill(),
        Fault::PauseAgent => site.agents[node].process().signal(Signal::STOP),
        Fault::PauseGuard => send(guard, Signal::STOP),
        Fault::LoseNode => site.lose(node).unwrap(),
        Fault::Isolate => site.cluster.namespaces().connect(node, false).unwrap(),
        Fault::CutFromPeers => {
            for other in (0..members).filter(|other| *other != node) {
                site.cluster.namespaces().cut(node, other).unwrap();
            }
        }
        Fault::KillAgentDuringMove => {
            site.operator.run("service move web --wait 0s").await;
            tokio::time::sleep(length / 100).await;
            site.agents[node].kill();
        }
    }
    tokio::time::sleep(length).await;
    site.cluster.repair().unwrap();
    match fault {
        Fault::KillAgent | Fault::KillAgentDuringMove | Fault::LoseNode => {
            site.start(node).unwrap()
        }
        Fault::PauseAgent => site.agents[node].process().signal(Signal::CONT),
        Fault::PauseGuard => site
            .guard(node)
            .into_iter()
            .for_each(|guard| send(guard, Signal::CONT)),
        _ => {}
    }
}

/// For each of the two clusters.
const ROUNDS: usize = 100;
const FAULTS: [Fault; 10] = [
    Fault::KillService,
    Fault::KillAgent,
    Fault::PauseAgent,
    Fault::KillGuard,
    Fault::PauseGuard,
    Fault::LoseNode,
    Fault::Isolate,
    Fault::CutFromPeers,
    Fault::Move,
    Fault::KillAgentDuringMove,
];
