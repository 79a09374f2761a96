//! The holder of an embedded client's keys is its member, whether the program runs, has a handle open, or has another name.

mod certificates;
mod endings;

use std::time::Duration;

use holdfast_server::{
    Embedded,
    client::{
        ForgetOptions, Report, ReportItem, StartPolicy, Subject,
        transit::{TransitClient, TransitKey, TransitLoader, TransitName},
    },
    node::Node,
};

use crate::site::{RECOVERY_SECRET, Site, TIMEOUT, findings, start, until};

#[tokio::test]
async fn all_handles_of_a_member_are_one_holder_with_a_cache() {
    let site = Site::new(1);
    let [node] = with_key(&site).await;
    let key = open(&node).await;
    assert_eq!(holders(&node).await, [node.name().as_str()]);
    let text = key.encrypt(b"4711", b"").await.unwrap();

    let renamed = loader(&node).instance("renamed").open().await.unwrap();
    renamed.decrypt(&text, b"").await.unwrap();
    until("the report of the use", async || {
        let all = transit(&node).holders(&name()).await.unwrap();
        let items = all.iter().flat_map(|it| &it.report.items);
        Vec::from_iter(items.map(|it| it.name.as_str())) == ["decrypted"]
    })
    .await;
    assert_eq!(holders(&node).await, [node.name().as_str()]);
}

#[tokio::test]
async fn a_member_is_waited_for_while_it_is_off_and_follows_without_a_handle() {
    let site = Site::new(3);
    let [first, _second, third] = with_key(&site).await;
    let member = third.name().to_string();
    drop(open(&third).await);
    drop(third);

    rotate_now(&first).await;
    let why = transit(&first).retire(&name(), 1, "").await.unwrap_err();
    let why = why.to_string();
    assert!(
        why.contains(&format!("{member} of client/embedded")),
        "{why}"
    );
    assert!(why.contains("remove its member"), "{why}");
    assert!(!why.contains("kvctl") && !why.contains(" --"), "{why}");

    let _third = start(replica(&site, 2)).await;
    retire(&first, 1).await;
    transit(&first).rotate(&name(), "").await.unwrap();
    retire(&first, 2).await;
    assert_eq!(holders(&first).await, [member]);
}

#[tokio::test]
async fn a_handle_that_lags_keeps_its_member_from_moving_on() {
    let site = Site::new(1);
    let [node] = with_key(&site).await;
    let loader = loader(&node);
    let (resume, resumed) = std::sync::mpsc::channel::<()>();
    let (opened, is_open) = tokio::sync::oneshot::channel();
    let blocked = std::thread::spawn(move || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build().unwrap();
        let _key = runtime.block_on(loader.open()).unwrap();
        opened.send(()).unwrap();
        resumed.recv().unwrap();
    });
    is_open.await.unwrap();

    rotate_now(&node).await;
    let current = open(&node).await;
    assert_eq!(version(&current).await, 2);
    assert!(transit(&node).retire(&name(), 1, "").await.is_err());
    resume.send(()).unwrap();
    blocked.join().unwrap();
    retire(&node, 1).await;
}

#[tokio::test]
async fn a_handle_never_starts_from_a_cache_that_is_older_than_its_replica() {
    let site = Site::new(2);
    let [first, second] = with_key(&site).await;
    let cached = |node: &Node, cache: &str| loader(node).cache(site.dir(0).with_file_name(cache));
    let policies = [
        StartPolicy::CacheThenServer {
            max_age: Duration::MAX,
        },
        StartPolicy::ServerThenCache {
            wait: Duration::ZERO,
        },
    ];
    for cache in ["a", "b"] {
        cached(&first, cache).open().await.unwrap();
    }
    transit(&first).rotate(&name(), "").await.unwrap();
    retire(&first, 1).await;
    first.shutdown().await;
    drop(second);

    let alone = start(replica(&site, 0)).await;
    for (cache, policy) in ["a", "b"].into_iter().zip(policies) {
        let key = cached(&alone, cache).start(policy).open().await.unwrap();
        assert_eq!(version(&key).await, 2, "{policy:?}");
    }
}

#[tokio::test]
async fn a_member_reports_its_use_of_a_retired_version_without_a_handle() {
    let site = Site::new(3);
    let [first, second, third] = with_key(&site).await;
    drop(open(&third).await);
    third.shutdown().await;
    let fleet = first.client().with_timeout(TIMEOUT).fleet();
    let forgotten = fleet.forget(name().prefix(), ForgetOptions::default());
    forgotten.await.unwrap();
    rotate_now(&first).await;
    retire(&first, 1).await;
    drop((first, second));

    let alone = start(replica(&site, 2)).await;
    assert_eq!(version(&open(&alone).await).await, 1);
    drop(alone);
    let [first, _second, _third] = run(&site).await;
    until("the finding", async || {
        let lost = findings(&first, "key-lost").await;
        lost.contains("version 1 of the key data is retired")
    })
    .await;
}

/// Earlier releases report as `MEMBER/PROGRAM`, and say that they have no cache.
#[tokio::test]
async fn a_member_replaces_its_own_report_of_an_earlier_release() {
    let site = Site::new(3);
    let [first, second, third] = with_key(&site).await;
    let [running, off] = [&second, &third].map(|node| node.name().to_string());
    third.shutdown().await;
    for member in [&running, &off] {
        report_as_earlier_release(&first, member).await;
    }
    let mut expected = [running, format!("{off}/shop")];
    expected.sort();
    until("the new report", async || holders(&first).await == expected).await;

    rotate_now(&first).await;
    assert!(transit(&first).retire(&name(), 1, "").await.is_err());
    let _third = start(replica(&site, 2)).await;
    retire(&first, 1).await;
}

fn name() -> TransitName {
    "data".parse().unwrap()
}

fn replica(site: &Site, index: usize) -> Embedded {
    site.replica(index).recovery_secret(RECOVERY_SECRET)
}

async fn run<const N: usize>(site: &Site) -> [Node; N] {
    let starts = Vec::from_iter((0..N).map(|index| tokio::spawn(start(replica(site, index)))));
    let mut nodes = Vec::new();
    for starting in starts {
        nodes.push(starting.await.unwrap());
    }
    for node in &nodes {
        node.ready_within(TIMEOUT).await.unwrap();
    }
    nodes.try_into().ok().unwrap()
}

/// Every replica has the key, and none is a holder yet.
async fn with_key<const N: usize>(site: &Site) -> [Node; N] {
    let nodes: [Node; N] = run(site).await;
    transit(&nodes[0]).create(&name(), "").await.unwrap();
    for node in &nodes {
        transit(node).get(&name()).await.unwrap();
    }
    nodes
}

fn transit(node: &Node) -> TransitClient {
    node.client().with_timeout(TIMEOUT).transit()
}

fn loader(node: &Node) -> TransitLoader {
    transit(node).key(name(), "test")
}

async fn open(node: &Node) -> TransitKey {
    loader(node).open().await.unwrap()
}

/// The version with which a handle encrypts.
async fn version(key: &TransitKey) -> u32 {
    TransitKey::version_of(&key.encrypt(b"4711", b"").await.unwrap()).unwrap()
}

async fn rotate_now(node: &Node) {
    transit(node).rotate(&name(), "").await.unwrap();
    transit(node).activate(&name(), "").await.unwrap();
}

async fn retire(node: &Node, version: u32) {
    until("the retirement", async || {
        transit(node).retire(&name(), version, "").await.is_ok()
    })
    .await;
}

/// Their instances, sorted.
async fn holders(node: &Node) -> Vec<String> {
    let all = transit(node).holders(&name()).await.unwrap();
    let mut instances = Vec::from_iter(all.into_iter().map(|it| it.instance));
    instances.sort();
    instances
}

async fn report_as_earlier_release(node: &Node, member: &str) {
    let mut report = Report::applied(Subject::config(name().prefix()), 1);
    report.items.push(ReportItem {
        name: "memory-only".to_owned(),
        ..ReportItem::default()
    });
    let reporter = node.client().reporter(format!("{member}/shop"));
    reporter.tell(report);
    assert!(reporter.sent(TIMEOUT).await);
}
