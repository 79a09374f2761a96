//! The floating address, in network namespaces.

use holdfast_tests::harness::{
    ClusterOptions, Network,
    cluster::succeed,
    failover::{FLOATING, FloatingClient, Site, send},
};
use rustix::process::Signal;

use super::{HEALTH, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root, iproute2 and nginx"]
async fn an_ipv4_address_follows_the_service() {
    follows(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root, iproute2, nginx and IPv6"]
async fn an_ipv6_address_follows_the_service() {
    follows(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root, iproute2 and nginx"]
async fn an_interface_that_is_set_up_again_keeps_its_own_address() {
    let (mut site, address) = Site::with_nginx(2, 1, false).await.unwrap();
    site.start_all().await.unwrap();
    let namespaces = site.cluster.namespaces();
    let own = namespaces.address(0);
    let script = format!(
        "device=$(ip -o -4 addr show to {own} | cut -d' ' -f2); ip -4 addr flush dev $device; sleep 1; \
         ip addr add {own}/24 dev $device"
    );
    let mut command = namespaces.command(0, "sh".as_ref());
    assert!(command.args(["-ec", &script]).status().unwrap().success());
    site.settled().await.unwrap();
    site.operator.ok("service move web --to n2").await;
    assert!(
        namespaces.has_address(0, &own).unwrap() && !namespaces.has_address(0, &address).unwrap()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root, iproute2 and IPv6"]
async fn several_addresses_move_together_and_none_becomes_the_source() {
    let mut site = in_namespaces(2).await;
    let namespaces = site.cluster.namespaces();
    let (four, six) = (
        namespaces.address(FLOATING),
        namespaces.address_v6(FLOATING),
    );
    let settings = format!("address = ['{four}/24', '{six}/64']\n{HEALTH}");
    for node in 0..2 {
        site.configure(node, &settings, "exec sleep 100000")
            .unwrap();
    }
    site.start_all().await.unwrap();
    let namespaces = site.cluster.namespaces();
    let has = |node| [&four, &six].map(|address| namespaces.has_address(node, address).unwrap());
    assert_eq!([has(0), has(1)], [[true; 2], [false; 2]]);

    let own = namespaces.address(0);
    let blip = format!(
        "echo 1 >/proc/sys/net/ipv4/conf/eth0/promote_secondaries; ip addr del {own}/24 dev eth0; \
         ip addr add {own}/24 dev eth0; ip route add 198.51.100.0/24 dev eth0"
    );
    on_first_node(&site, &blip);
    let is_source = |own: &str, to: &str| {
        on_first_node(&site, &format!("ip route get {to}")).contains(&format!("src {own} "))
    };
    assert!(is_source(&own, &namespaces.address(1)));
    assert!(is_source(
        &namespaces.address_v6(0),
        &namespaces.address_v6(1)
    ));
    until("the source for other networks", || {
        has(0) == [true; 2] && is_source(&own, "198.51.100.1")
    })
    .await;

    site.operator.ok("service move web").await;
    assert_eq!([has(0), has(1)], [[false; 2], [true; 2]]);
}

/// A server and an agent in each namespace.
pub(super) async fn in_namespaces(nodes: usize) -> Site {
    let options = ClusterOptions {
        nodes,
        network: Network::Namespaces,
        ..ClusterOptions::default()
    };
    Site::create(options, nodes, "").await.unwrap()
}

/// Runs a script in the namespace of the first node.
pub(super) fn on_first_node(site: &Site, script: &str) -> String {
    let mut command = site.cluster.namespaces().command(0, "sh".as_ref());
    succeed(command.args(["-ec", script])).unwrap()
}

async fn follows(is_ipv6: bool) {
    let (mut site, address) = Site::with_nginx(2, 1, is_ipv6).await.unwrap();
    site.start_all().await.unwrap();
    let client = FloatingClient::start(&address);
    client.gap_until(|node| node == "n1").await.unwrap();
    let has_address = |site: &Site, node| {
        site.cluster
            .namespaces()
            .has_address(node, &address)
            .unwrap()
    };
    let neighbour = || {
        let shown = std::process::Command::new("ip")
            .args(["neigh", "show", &address])
            .output();
        let shown = String::from_utf8(shown.unwrap().stdout).unwrap();
        shown
            .split(' ')
            .skip_while(|word| *word != "lladdr")
            .nth(1)
            .unwrap()
            .to_owned()
    };
    // Without requests, only an announcement changes what the client knows.
    drop(client);
    let before = neighbour();
    site.operator.ok("service move web").await;
    assert!(!has_address(&site, 0) && has_address(&site, 1));
    until("the announcement", || neighbour() != before).await;
    FloatingClient::start(&address)
        .gap_until(|node| node == "n2")
        .await
        .unwrap();

    // Nobody is left to remove the address but the kernel.
    let guard = site.guard(1).unwrap();
    site.agents[1].kill();
    send(guard, Signal::KILL);
    send(site.starts().unwrap()[1].pid, Signal::TERM);
    until("the takeover", || has_address(&site, 0)).await;
    assert!(!has_address(&site, 1));
    FloatingClient::start(&address)
        .gap_until(|node| node == "n1")
        .await
        .unwrap();
}
