//! Seeded faults: nginx never runs on two nodes, and it is back within [`RETURN_TIME`] while a quorum and one capable
//! candidate exist.

use std::time::Duration;

use holdfast_tests::{
    harness::{
        ClusterOptions,
        failover::{FloatingClient, Site, Start, node_name, send},
        wait,
    },
    nightly,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use rustix::process::Signal;

use crate::TIMEOUT;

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
    /// Restarts the node, then its agent, as the package does.
    Upgrade,
    Pause,
    /// With all nodes and the agent stopped.
    Maintenance,
}

/// What else is wrong during a fault.
#[derive(Clone, Copy, Debug)]
enum Mishap {
    BadValue,
    FullDisk,
    /// Of all nodes, in minutes.
    ClockStep(i64),
    ClockSlew,
}

async fn run(nodes: usize, witnesses: usize) {
    let seed = std::env::var("HOLDFAST_SEED")
        .map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("HOLDFAST_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let options = ClusterOptions {
        nodes,
        witnesses,
        wrong_clocks: true,
        disk_mebibytes: Some(300),
        ..ClusterOptions::default()
    };
    let (mut site, address) = Site::with_nginx_and(options, false, SET).await.unwrap();
    site.agents.iter().for_each(|agent| {
        agent
            .write("site.j2", "sendfile {{ key('site/sendfile') }};")
            .unwrap()
    });
    site.operator.ok("put site/sendfile on").await;
    site.start_all().await.unwrap();
    let client = FloatingClient::start(&address);
    let plain = FAULTS.map(|fault| (fault, None));
    let mixed = MISHAPS.map(|mishap| (Fault::KillAgent, Some(mishap)));
    let mut rounds = [&plain[..], &mixed].concat().repeat(nightly::or(1, 6));
    rounds.shuffle(&mut random);
    for (round, (mut fault, mishap)) in rounds.into_iter().enumerate() {
        // Shorter and longer than a lease, or until the service is back without a repair.
        let length = Duration::from_millis(random.random_range(0..9_000));
        let length = (mishap.is_none() && random.random()).then_some(length);
        if mishap.is_some() {
            fault = FAULTS[random.random_range(0..LOCAL_FAULTS)];
        }
        println!("{nodes} nodes, {round}: {fault:?} for {length:?}, with {mishap:?}");
        set_mishap(&mut site, mishap, true).await;
        inject(&mut site, fault, length, nodes + witnesses).await;
        set_mishap(&mut site, mishap, false).await;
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

async fn set_mishap(site: &mut Site, mishap: Option<Mishap>, is_on: bool) {
    let cluster = &mut site.cluster;
    match mishap {
        None => {}
        Some(Mishap::BadValue) => {
            let value = if is_on { "onn" } else { "on" };
            site.operator
                .ok(&format!("put site/sendfile {value}"))
                .await;
        }
        Some(Mishap::FullDisk) if is_on => {
            let leader = cluster
                .leader(&cluster.client().await.unwrap())
                .await
                .unwrap();
            cluster.disk(leader).fill(0).unwrap();
        }
        Some(Mishap::FullDisk) => {
            for node in 0..cluster.len() {
                drop(std::fs::remove_file(
                    cluster.disk(node).path().join("filler"),
                ));
            }
        }
        Some(Mishap::ClockStep(minutes)) => {
            cluster.set_clocks(minutes * 60 * i64::from(is_on)).unwrap()
        }
        Some(Mishap::ClockSlew) => {
            for node in 0..cluster.len() {
                cluster.stop(node).unwrap();
                cluster
                    .slew_clock(node, is_on.then_some(13.0 / 11.0))
                    .unwrap();
                cluster.run(node).unwrap();
                cluster.wait_until_converged().await.unwrap();
            }
        }
    }
}

/// Waits until the service is healthy after a later start.
async fn until_back(site: &Site, before: Start) {
    let is_back = |status: &serde_json::Value| {
        let last = site.starts().unwrap().pop().unwrap();
        last != before && status["state"] == "running" && status["token"] == last.token
    };
    let back = tokio::time::timeout(RETURN_TIME, site.until("the service", is_back)).await;
    assert!(
        back.is_ok(),
        "{}",
        site.operator.run("service status web").await.stdout
    );
}

/// None of these may interrupt the service.
async fn administer(site: &mut Site, fault: Fault, active: Start, length: Duration) {
    let node = active.node;
    match fault {
        Fault::Pause => drop(site.operator.ok("service pause web").await),
        Fault::Maintenance => {
            site.operator.ok("service pause web --maintenance").await;
            site.cluster.kill_all();
            site.agents[node].kill();
            tokio::time::sleep(length).await;
        }
        _ => site.cluster.stop(node).unwrap(),
    }
    site.cluster.repair().unwrap();
    site.cluster.wait_until_converged().await.unwrap();
    if !matches!(fault, Fault::Maintenance) {
        site.agents[node].process().signal(Signal::TERM);
        wait::until_true("the end of the agent", TIMEOUT, || {
            site.agents[node].process().exited().is_some()
        })
        .await
        .unwrap();
    }
    site.start(node).unwrap();
    site.operator.ok("service resume web").await;
    assert_eq!(site.settled().await.unwrap(), active);
}

/// Hits the active node, and repairs it after `length`, or else when the service is back.
async fn inject(site: &mut Site, fault: Fault, length: Option<Duration>, members: usize) {
    let active = site.settled().await.unwrap();
    let node = active.node;
    let guard = site.guard(node).unwrap_or(active.pid);
    match fault {
        Fault::KillService => send(active.pid, Signal::KILL),
        Fault::KillGuard => send(guard, Signal::KILL),
        Fault::Upgrade | Fault::Pause | Fault::Maintenance => {
            return administer(site, fault, active, length.unwrap_or(RETURN_TIME / 2)).await;
        }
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
            tokio::time::sleep(length.unwrap_or_default() / 100).await;
            site.agents[node].kill();
        }
    }
    match length {
        Some(length) => tokio::time::sleep(length).await,
        None => until_back(site, active).await,
    }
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

const RETURN_TIME: Duration = Duration::from_secs(30);
/// It has no check, so only a start of nginx finds a bad value.
const SET: &str = "needs = ['site']
[[set]]
name = 'site'
folder = 'site'
prefixes = ['site/']
file = [{ path = 'site.conf', template = 'site.j2' }]";
const MISHAPS: [Mishap; 5] = [
    Mishap::BadValue,
    Mishap::FullDisk,
    Mishap::ClockStep(300 * 24 * 60),
    Mishap::ClockStep(-30),
    Mishap::ClockSlew,
];
/// So many of the first faults leave all nodes running, and so a quorum also with a full disk.
const LOCAL_FAULTS: usize = 5;
const FAULTS: [Fault; 13] = [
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
    Fault::Upgrade,
    Fault::Pause,
    Fault::Maintenance,
];
