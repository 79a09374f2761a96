//! No node takes over with older files than the holder's, and files of a standby disturb nothing.

use holdfast_tests::harness::{binaries, program, wait};
use rustix::process::Signal;
use serde_json::Value as Json;

use super::{HEALTH, assert_has, findings, site, until};
use crate::TIMEOUT;

/// The check waits while `slow` exists, and fails while `refuse` does.
const SET: &str = r#"
[[set]]
name = "app"
folder = "@DIR@/app"
prefixes = ["app/"]
file = [{ path = "app.env", format = "env" }]
check.exec = ["sh", "-c", "cd @DIR@; while [ -e slow ]; do sleep 0.05; done; [ ! -e refuse ]"]
hook.exec = ["sh", "-c", "echo $HOLDFAST_REVISION >>@DIR@/hooks"]
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn no_node_takes_over_with_older_files_than_the_holder() {
    let mut site = site(1, 2, "").await;
    let service = "cp app/current/app.env seen; exec sleep 100000";
    let settings = format!("needs = ['app']\n{HEALTH}\n{SET}");
    for node in 0..2 {
        site.configure(node, &settings, service).unwrap();
    }
    let operator = site.operator.clone();
    site.start(0).unwrap();
    let is_not_ready =
        |node: usize| move |status: &Json| status["candidates"][node]["state"] == "not ready";
    site.until("a node without files", is_not_ready(0))
        .await
        .unwrap();
    assert_has(&findings(&site).await, &["service-down", "n1: "]);
    operator.ok("put app/A old").await;
    operator.ok("put app/B old").await;
    site.start_all().await.unwrap();

    site.agents[1].write("refuse", "").unwrap();
    operator.ok("put app/A new").await;
    site.until("a node with old files", is_not_ready(1))
        .await
        .unwrap();
    operator
        .run("service move web --to n2")
        .await
        .fails(1, &["app is not up to date"]);
    assert_has(
        &findings(&site).await,
        &["service-unprotected", "n2: app is not up to date"],
    );
    until("the hook of the active node", || {
        !site.agents[0].read("hooks").is_empty()
    })
    .await;
    std::fs::remove_file(site.agents[1].join("refuse")).unwrap();
    site.settled().await.unwrap();

    site.agents[1].write("slow", "").unwrap();
    operator.ok("put app/B new").await;
    site.until("a node that installs", is_not_ready(1))
        .await
        .unwrap();
    std::fs::remove_file(site.agents[1].join("slow")).unwrap();

    // It knows of no problem, but lacks a deletion.
    let late = settings.replace("[[set]]", "[[set]]\nsettle = '1h'");
    for (settings, is_late) in [(&late, true), (&settings, false)] {
        site.configure(1, settings, service).unwrap();
        site.agents[1].process().signal(Signal::TERM);
        site.agents[1].process().wait(TIMEOUT).unwrap();
        site.start(1).unwrap();
        site.settled().await.unwrap();
        if is_late {
            operator.ok("delete app/B").await;
            let moved = operator.run("service move web --to n2").await;
            moved.fails(1, &["n2 did not take over", " on n1"]);
        }
    }
    until("the files", || {
        site.agents[1].read("app/current/app.env") == "A=new\n"
    })
    .await;
    assert_eq!(site.agents[1].read("hooks"), "", "a standby runs no hook");
    operator.ok("service move web --to n2").await;
    until("the service", || site.agents[1].read("seen") == "A=new\n").await;
    assert_eq!(
        site.starts()
            .unwrap()
            .iter()
            .filter(|start| start.node == 1)
            .count(),
        1
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn changes_neither_excuse_a_hanging_service_nor_keep_it_down() {
    let mut site = site(1, 2, "").await;
    let health =
        "[service.health]\ninterval = '100ms'\nexec = ['sh', '-c', '[ ! -e @DIR@/hangs ]']";
    let settings = format!("needs = ['app']\nstart_timeout = '3s'\n{health}\n{SET}");
    for node in 0..2 {
        site.configure(node, &settings, "rm -f hangs; exec sleep 100000")
            .unwrap();
    }
    let operator = site.operator.clone();
    operator.ok("put app/A 0").await;
    site.start_all().await.unwrap();
    site.agents[0].write("hangs", "").unwrap();
    let change = std::cell::Cell::new(0);
    let restarted = || async {
        change.set(change.get() + 1);
        operator.ok(&format!("put app/A {}", change.get())).await;
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        (site.starts().unwrap().len() == 2).then_some(())
    };
    wait::until("a restart", TIMEOUT, restarted).await.unwrap();

    let last = site.settled().await.unwrap();
    for agent in &site.agents {
        agent.write("refuse", "").unwrap();
    }
    operator.ok("put app/A rejected").await;
    wait::until("the rejection", TIMEOUT, || {
        operator.finding("client-rejected")
    })
    .await
    .unwrap();
    site.agents[1].process().signal(Signal::TERM);
    site.agents[1].process().wait(TIMEOUT).unwrap();
    site.agents[0].process().signal(Signal::STOP);
    site.until("the end of the lease", |status| status["state"] == "down")
        .await
        .unwrap();
    site.agents[0].process().signal(Signal::CONT);
    assert!(site.running_on(0).await.unwrap()["token"].as_u64().unwrap() > last.token);
}

#[tokio::test]
async fn check_names_what_a_service_lacks() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kvagent.toml");
    for (settings, problem) in [
        (
            "exec = ['true']\nstop_timeout = '4s'",
            "stop_timeout: 4s does not fit into a lease of 6s",
        ),
        (
            "exec = ['true']\nneeds = ['certificate:web']",
            "needs: \"certificate:web\" is no [[set]]",
        ),
        (
            "exec = ['true']\nunit = 'a.service'",
            "exactly one of unit and exec",
        ),
        (
            "exec = ['true']\naddress = '192.0.2.50'",
            "with the length of its network",
        ),
        (
            "exec = ['true']\naddress = '127.0.0.50/24'",
            "fits no interface",
        ),
        (
            "exec = ['true']\naddress = '127.0.0.50/8'",
            "needs CAP_NET_ADMIN and CAP_NET_RAW",
        ),
        (
            "exec = ['true']\nhealth.tcp = '127.0.0.1'",
            "is not HOST:PORT",
        ),
        (
            "exec = ['true']\nhealth = { tcp = '[::1]:80', server_name = 'shop' }",
            "it needs url",
        ),
        (
            "exec = ['true']\naddress = ['127.0.0.50/8', '127.0.0.50/32']",
            "an address twice",
        ),
        (
            "exec = ['no-such-program']",
            "there is no program no-such-program",
        ),
    ] {
        std::fs::write(
            &file,
            format!("node = 'n1'\n[[service]]\nname = 'web'\n{settings}"),
        )
        .unwrap();
        let mut command = tokio::process::Command::new("setpriv");
        command.args(
            rustix::process::geteuid()
                .is_root()
                .then_some("--bounding-set=-net_admin"),
        );
        command
            .arg("--no-new-privs")
            .arg(binaries::kvagent())
            .args(["check", "--config"])
            .arg(&file);
        let ran = program::run(&mut command).await;
        assert!(
            ran.code != Some(0) && ran.stderr.contains(problem),
            "{settings}: {ran:?}"
        );
    }
}
