//! A service that runs on one node at a time, with default timings.

mod address;
mod faults;
mod health;
mod last_good;
mod maintenance;
mod mix;
mod readiness;
mod recovery;
mod slew;

use std::{fs, time::Duration};

use holdfast_client::LeaseId;
use holdfast_tests::harness::{
    ClusterOptions, binaries,
    failover::{Site, send},
    http, ports,
    process::is_running,
    program,
};
use rustix::process::Signal;
use serde_json::Value as Json;

use super::until;

/// Agents on loopback, with a cluster of `servers`.
async fn site(servers: usize, candidates: usize, settings: &str) -> Site {
    let options = ClusterOptions {
        nodes: servers,
        ..ClusterOptions::default()
    };
    Site::create(options, candidates, settings).await.unwrap()
}

async fn findings(site: &Site) -> String {
    let status: Json =
        serde_json::from_str(&site.operator.run("status -o json").await.stdout).unwrap();
    let all = status["findings"].as_array().unwrap().iter();
    let of_service = all.filter(|finding| finding["subject"] == "web");
    of_service
        .map(|finding| format!("{} {}\n", finding["id"], finding["description"]))
        .collect()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}

/// Healthy as soon as it has started.
const HEALTH: &str = "[service.health]\nexec = ['sh', '-c', 'grep -q \" $HOLDFAST_FENCING_TOKEN \" @DIR@/../starts']";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_is_recorded_needs_a_right_and_returns_from_a_broken_target() {
    let mut site = site(1, 2, "").await;
    let http: [String; 2] = ports::free().map(|port| format!("127.0.0.1:{port}"));
    for (node, listen) in http.iter().enumerate() {
        let hook = "[service.hook]\nexec = ['sh', '-c', 'echo $HOLDFAST_NODE >>@DIR@/../hooks']";
        let settings = format!("{HEALTH}\n{hook}\n[http]\nlisten = '{listen}'");
        site.configure(node, &settings, "exec sleep 100000")
            .unwrap();
    }
    site.start_all().await.unwrap();
    let operator = site.operator.clone();
    let answers = async || {
        let ask = async |node: usize| {
            http::request(&http[node], "GET", "/services/web", "")
                .await
                .unwrap()
                .0
        };
        [ask(0).await, ask(1).await]
    };
    assert_eq!(answers().await, [200, 503]);

    operator
        .ok("role set web --allow read,write:holdfast/services/web/")
        .await;
    operator
        .ok("role set db --allow read:holdfast/ --allow write:holdfast/services/db/")
        .await;
    let other = operator.create("identity issue bob --role db").await;
    other
        .run("service move web")
        .await
        .fails(1, &["may not write"]);
    let owner = operator.create("identity issue ann --role web").await;
    assert_has(&owner.ok("service list").await, &["web", "running", "n2"]);
    owner
        .run("service move web --to n9")
        .await
        .fails(1, &["one of n1, n2"]);
    owner
        .run("service move shop")
        .await
        .fails(1, &["may not read"]);
    operator
        .run("service pause shop")
        .await
        .fails(1, &["no service shop"]);
    assert_has(
        &owner.ok("service move web --note patches").await,
        &["running on n2"],
    );
    assert_eq!(answers().await, [503, 200]);
    let hooks = || fs::read_to_string(site.cluster.folder().join("hooks")).unwrap_or_default();
    until("the hooks", || hooks() == "n1\nn2\n").await;
    let moved = "moved from n1 to n2: on request (patches)";
    for command in [
        "service status web",
        "history holdfast/services/web/state",
        "audit report --action services",
    ] {
        assert_has(&operator.ok(command).await, &[moved, "ann"]);
    }
    assert_has(&findings(&site).await, &["service-moved", moved]);

    site.agents[0].write("broken", "").unwrap();
    let returned = operator.run("service move web --to n1").await;
    returned.fails(
        1,
        &["move to n1 has failed", "exit status 3", "running on n2"],
    );
    assert_has(&findings(&site).await, &["service-failed"]);
    let listed = operator.ok("service list").await;
    assert!(!listed.contains("n1"), "{listed}");
    operator
        .run("service move web")
        .await
        .fails(1, &["no other node is ready"]);
    let nodes: Vec<_> = site
        .starts()
        .unwrap()
        .iter()
        .map(|start| start.node)
        .collect();
    assert_eq!(nodes, [0, 1, 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_agent_is_refused_and_leaves_the_service_alone() {
    let mut site = site(1, 1, HEALTH).await;
    site.start_all().await.unwrap();
    let mut second = tokio::process::Command::new(binaries::kvagent());
    second
        .args(["run", "--config"])
        .arg(site.agents[0].config());
    program::run(&mut second)
        .await
        .fails(1, &["another kvagent manages"]);
    assert_eq!(site.starts().unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_ordinary_command_frees_a_service_that_runs() {
    let mut site = site(1, 1, HEALTH).await;
    site.start_all().await.unwrap();
    let (operator, client) = (&site.operator, site.cluster.client().await.unwrap());
    let holder = client
        .get("holdfast/services/web/holder")
        .await
        .unwrap()
        .unwrap()
        .entry;
    let before = holder.modified.get() - 1;
    for command in [
        "delete holdfast/services/web/holder",
        "delete holdfast/services/web/state",
        "delete --prefix holdfast/services/web/",
        "put holdfast/services/web/holder n2",
        "put holdfast/services/web/other 1",
        &format!("rollback --prefix holdfast/ --to {before}"),
        &format!(
            "rollback holdfast/services/web/state --to {}",
            holder.modified
        ),
    ] {
        operator
            .run(command)
            .await
            .fails(1, &["holdfast/services/web/"]);
    }
    operator.ok("put h 1").await;
    operator.ok("delete --prefix h*").await;
    let lease: LeaseId = holder.lease.unwrap();
    assert_has(
        &client.revoke_lease(lease).await.unwrap_err().to_string(),
        &["kvctl service move web"],
    );
    assert_eq!(
        site.running_on(0).await.unwrap()["token"],
        holder.modified.get()
    );
    assert_has(&findings(&site).await, &["service-unprotected"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_service_is_restarted_then_moved_once_and_left_alone_while_paused() {
    let mut site = site(1, 2, &format!("restarts = 1\n{HEALTH}")).await;
    site.start_all().await.unwrap();
    let first = site.settled().await.unwrap();
    site.operator.ok("service pause web").await;
    send(first.pid, Signal::KILL);
    site.until("the failure", |status| {
        status["problem"] == "it ended by signal 9"
    })
    .await
    .unwrap();
    site.operator
        .run("service move web")
        .await
        .fails(1, &["is paused"]);
    assert_has(&findings(&site).await, &["service-paused"]);
    assert_eq!(site.starts().unwrap(), [first]);
    site.operator.ok("service resume web").await;

    // The failure during the pause does not count.
    for expected in [0, 0, 1] {
        let start = site.settled().await.unwrap();
        assert_eq!(start.node, expected);
        site.agents[1]
            .write(if expected == 1 { "broken" } else { "other" }, "")
            .unwrap();
        send(start.pid, Signal::KILL);
        until("the end", || !is_running(start.pid)).await;
    }
    let has_given_up =
        |status: &Json| status["events"][0]["event"] == "failed on n2: it ended with exit status 3";
    site.until("the last node to give up", has_given_up)
        .await
        .unwrap();
    assert_has(
        &findings(&site).await,
        &["service-down", "fails on n2", "on n1: it ended by signal 9"],
    );
    fs::remove_file(site.agents[1].join("broken")).unwrap();
    site.running_on(1).await.unwrap();
    assert_eq!(site.starts().unwrap().len(), 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_service_survives_a_restart_of_its_agent_and_ends_in_time_without_one() {
    let mut site = site(1, 2, &format!("grace = '100ms'\n{HEALTH}")).await;
    for agent in &site.agents {
        agent.write("stubborn", "").unwrap();
    }
    site.start_all().await.unwrap();
    let first = site.settled().await.unwrap();
    site.agents[0].process().signal(Signal::TERM);
    assert!(
        site.agents[0]
            .process()
            .wait(super::TIMEOUT)
            .unwrap()
            .success()
    );
    site.start(0).unwrap();
    until("the adoption", || {
        site.agents[0].log().contains("is_adopted=true")
    })
    .await;
    assert_eq!(site.settled().await.unwrap(), first);

    // The agent takes the place of its guard.
    send(site.guard(0).unwrap(), Signal::KILL);
    until("a restart", || site.starts().unwrap().len() == 2).await;
    site.settled().await.unwrap();

    site.agents[0].process().signal(Signal::STOP);
    assert_has(
        &site.running_on(1).await.unwrap()["reason"].to_string(),
        &["the lease of n1 has expired"],
    );
    site.agents[0].process().signal(Signal::CONT);
    let last = site.settled().await.unwrap();
    assert_eq!((last.node, site.starts().unwrap().len()), (1, 3));

    // If the agent is killed together with its guard, the next one ends the service.
    fs::remove_file(site.agents[1].join("stubborn")).unwrap();
    send(last.pid, Signal::KILL);
    until("a restart", || site.starts().unwrap().len() == 4).await;
    let last = site.settled().await.unwrap();
    until("the note", || {
        site.agents[1]
            .read("state/guards/exec:web.processes")
            .contains(&last.pid.to_string())
    })
    .await;
    site.agents[1].kill();
    send(site.guard(1).unwrap(), Signal::KILL);
    site.start(1).unwrap();
    until("the end of the service", || !is_running(last.pid)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_service_outlasts_changes_of_the_leader_but_not_the_quorum() {
    let mut site = site(3, 2, HEALTH).await;
    let lasting = "[[service]]\nname = 'lasting'\nwithout_quorum = 'continue'\n\
                   exec = ['sh', '-c', 'echo $$ >>@DIR@/lasting; exec sleep 100000']";
    site.configure(1, &format!("{HEALTH}\n{lasting}"), "exec sleep 100000")
        .unwrap();
    site.start_all().await.unwrap();
    until("the other service", || {
        site.agents[1].read("lasting").ends_with('\n')
    })
    .await;
    let (first, client) = (
        site.settled().await.unwrap(),
        site.cluster.client().await.unwrap(),
    );
    let leader = site.cluster.leader(&client).await.unwrap();
    site.cluster.pause(leader, Duration::from_secs(4)).await;
    for node in 0..3 {
        site.cluster.stop(node).unwrap();
        site.cluster.run(node).unwrap();
        site.cluster.wait_until_converged().await.unwrap();
    }
    assert_eq!(site.settled().await.unwrap(), first);

    site.cluster.kill_all();
    until("the stop without a quorum", || !is_running(first.pid)).await;
    site.cluster.repair().unwrap();
    assert_eq!(site.settled().await.unwrap().node, 0);
    assert!(is_running(
        site.agents[1].read("lasting").trim().parse().unwrap()
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_late_renewal_does_not_prolong_a_stop() {
    let mut site = site(1, 1, &format!("grace = '5m'\n{HEALTH}")).await;
    site.agents[0].write("stubborn", "").unwrap();
    site.start_all().await.unwrap();
    let first = site.settled().await.unwrap();
    fs::remove_file(site.agents[0].join("stubborn")).unwrap();
    site.agents[0].process().signal(Signal::STOP);
    until("SIGTERM", || !is_running(first.pid)).await;
    site.agents[0].process().signal(Signal::CONT);
    assert_ne!(site.settled().await.unwrap(), first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_moves_back_only_if_its_settings_say_so() {
    let mut site = site(1, 2, &format!("prefer = ['n2']\n{HEALTH}")).await;
    site.start_all().await.unwrap();
    assert_eq!(site.starts().unwrap().len(), 1);
    site.configure(
        0,
        &format!("prefer = ['n2']\nmove_back = '100ms'\n{HEALTH}"),
        "exec sleep 100000",
    )
    .unwrap();
    site.start(0).unwrap();
    assert_has(
        &site.running_on(1).await.unwrap()["reason"].to_string(),
        &["back to a preferred node"],
    );
    assert_eq!(site.starts().unwrap().len(), 2);
}
