//! The floating address, in network namespaces.

use holdfast_tests::harness::failover::{FloatingClient, Site, send};
use rustix::process::Signal;

use super::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root, iproute2 and nginx"]
async fn an_ipv4_address_follows_the_service() {
    follows(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root, iproute2, nginx and IPv6"]
async fn an_ipv6_address_follows_the_service() {
    follows(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root, iproute2 and nginx"]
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
