//! `pause --maintenance`, `stop` and `start`.

use std::time::Duration;

use holdfast_client::Value;
use holdfast_tests::harness::{
    ClusterOptions,
    failover::{FloatingClient, Site, send},
    process::is_running,
    wait,
};
use rustix::process::Signal;

use super::{HEALTH, assert_has, findings, site, until};
use crate::TIMEOUT;

const STATE: &str = "holdfast/services/web/state";
/// Longer than the default lease.
const LEASE_AND_MORE: Duration = Duration::from_secs(7);

/// Ends the agent, the guard and the service of a node, which tell nobody.
async fn switch_off(site: &mut Site, node: usize) {
    let (guard, service) = (
        site.guard(node).unwrap(),
        site.starts().unwrap().pop().unwrap().pid,
    );
    site.agents[node].kill();
    send(guard, Signal::KILL);
    send(service, Signal::KILL);
    until("the end", || !is_running(guard) && !is_running(service)).await;
}

/// Waits until the leader has ended a lease that is younger and longer than that of a stopped agent.
async fn outlast_lease(site: &Site) {
    let client = site.cluster.client().await.unwrap();
    let lease = client.grant_lease(LEASE_AND_MORE).await.unwrap().id();
    let ended = || async { client.lease_info(lease).await.ok()?.is_none().then_some(()) };
    wait::until("the end of a lease", TIMEOUT, ended)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root, iproute2 and nginx"]
async fn a_service_in_maintenance_keeps_its_address_without_nodes_and_agents() {
    let (mut site, address) = Site::with_nginx(2, 1, false).await.unwrap();
    site.start_all().await.unwrap();
    let (first, operator) = (site.settled().await.unwrap(), site.operator.clone());
    for _ in 0..2 {
        assert_eq!(
            operator.json("service pause web --maintenance").await["maintenance"],
            "disarmed"
        );
    }
    site.cluster.kill_all();
    for agent in &mut site.agents {
        agent.process().signal(Signal::TERM);
        agent.process().wait(TIMEOUT).unwrap();
    }
    site.cluster.repair().unwrap();
    site.start(1).unwrap();
    outlast_lease(&site).await;
    FloatingClient::start(&address)
        .gap_until(|node| node == "n1")
        .await
        .unwrap();
    assert_has(&findings(&site).await, &["service-maintenance"]);

    operator
        .run("service resume web --wait 1s")
        .await
        .fails(3, &["--force"]);
    operator
        .run("service move web")
        .await
        .fails(1, &["may run on n1"]);
    site.start(0).unwrap();
    assert_eq!(site.settled().await.unwrap(), first);

    // The guard is armed again.
    site.agents[0].kill();
    site.running_on(1).await.unwrap();
    assert_eq!(site.starts().unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn only_the_holder_or_force_ends_a_maintenance() {
    let options = ClusterOptions {
        nodes: 1,
        etcd: true,
        ..ClusterOptions::default()
    };
    let mut site = Site::create(options, 2, HEALTH).await.unwrap();
    site.start_all().await.unwrap();
    let (operator, client) = (site.operator.clone(), site.cluster.client().await.unwrap());
    operator.ok("service pause web --maintenance").await;
    switch_off(&mut site, 0).await;

    // What an earlier release writes for a resume.
    let (service, _) = client
        .services()
        .get(&"web".parse().unwrap())
        .await
        .unwrap();
    let mut resumed = serde_json::to_value(&service.state).unwrap();
    resumed.as_object_mut().unwrap().remove("maintenance");
    (resumed["serial"], resumed["is_paused"]) = ((service.state.serial + 1).into(), false.into());
    let refusal = client
        .put(STATE, Value::Json(resumed.to_string()))
        .await
        .unwrap_err();
    assert_has(&refusal.to_string(), &["is in maintenance"]);
    let mut etcd = site.cluster.etcd().unwrap().client().await.unwrap();
    let refusal = etcd
        .put(STATE, resumed.to_string(), None)
        .await
        .unwrap_err();
    assert_has(&refusal.to_string(), &["is in maintenance"]);
    let holder = service.holder.unwrap();
    assert!(
        etcd.lease_revoke(holder.lease.get().cast_signed())
            .await
            .is_err()
    );
    for command in [
        "service move web",
        "delete --prefix holdfast/services/web/",
        "delete holdfast/services/web/holder",
        &format!("rollback {STATE} --to {}", holder.token),
    ] {
        operator.run(command).await.fails(1, &["is in maintenance"]);
    }

    // After a reboot, the holder knows that the service has ended.
    site.start(0).unwrap();
    site.until("the release", |status| status["state"] == "paused")
        .await
        .unwrap();
    assert_has(&findings(&site).await, &["service-down", "runs on no node"]);
    assert_has(&operator.ok("service start web").await, &["running on n1"]);

    operator.ok("service pause web --maintenance").await;
    switch_off(&mut site, 0).await;
    assert_has(
        &operator.ok("service move web --force").await,
        &["running on n2"],
    );
    assert_has(
        &operator.ok("service status web").await,
        &["n1 declared switched off"],
    );
    site.start(0).unwrap();
    assert_eq!(site.settled().await.unwrap().node, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_service_runs_nowhere_until_it_is_started() {
    let mut site = site(1, 2, HEALTH).await;
    site.start_all().await.unwrap();
    let operator = site.operator.clone();
    for before in ["service start web", "service pause web --maintenance"] {
        let last = site.settled().await.unwrap();
        operator.ok(before).await;
        for _ in 0..2 {
            assert_eq!(operator.json("service stop web").await["state"], "stopped");
            assert!(!is_running(last.pid));
        }
        let found = findings(&site).await;
        assert!(
            found.contains("service-stopped") && !found.contains("service-down"),
            "{found}"
        );
        operator
            .run("service move web --force")
            .await
            .fails(1, &["is stopped"]);
        operator
            .run("service pause web --maintenance")
            .await
            .fails(1, &["does not run"]);
        assert_eq!(site.starts().unwrap().pop(), Some(last));
        assert_has(&operator.ok("service start web").await, &["running on n1"]);
    }
    // A holder that is declared switched off, but has an agent, still stops first.
    operator.ok("service pause web --maintenance").await;
    operator.ok("service move web --force").await;
    assert_eq!(site.settled().await.unwrap().node, 1);
}
