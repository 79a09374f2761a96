//! A node reports whether a majority of the voters responds now, not whether it did at the last election.

use std::{os::unix::net::UnixDatagram, time::Duration};

use holdfast_tests::harness::{Cluster, http::page, wait};

pub(crate) async fn until_page_contains(address: &str, path: &str, wanted: &str) {
    let what = format!("{wanted:?} in {path}");
    wait::until(what, Duration::from_secs(30), || async {
        let page = page(address, path).await.ok()?;
        page.contains(wanted).then_some(())
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn the_loss_of_the_majority_is_reported_until_it_returns() {
    let mut cluster = Cluster::start().await.unwrap();
    let survivor = cluster.http(0).to_owned();
    until_page_contains(&survivor, "/readyz", "200 OK").await;
    for node in [1, 2] {
        cluster.kill(node);
    }
    until_page_contains(&survivor, "/readyz", "503 ").await;
    until_page_contains(&survivor, "/metrics", "holdfast_raft_has_leader 0").await;
    until_page_contains(&survivor, "/healthz", "200 OK").await;

    // Alone after a restart, it tells systemd at once that it has started, and what it waits for.
    let path = cluster.folder().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(30)))
        .unwrap();
    cluster.kill(0);
    cluster.set_environment(0, "NOTIFY_SOCKET", path.to_str().unwrap());
    cluster.run(0).unwrap();
    let receive = || {
        let mut bytes = [0; 1_024];
        let length = socket.recv(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes[..length]).into_owned()
    };
    assert!(receive().contains("READY=1"));
    assert!(receive().contains("STATUS=waiting: no leader"));

    cluster.run(1).unwrap();
    until_page_contains(&survivor, "/readyz", "200 OK").await;
    until_page_contains(&survivor, "/metrics", "holdfast_raft_has_leader 1").await;
    while !receive().contains("STATUS=n1 serves") {}
}
