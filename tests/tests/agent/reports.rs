//! The fleet lists what runs, and whatever keeps a service from reading is a finding.

use std::{collections::BTreeMap, fs};

use holdfast_client::{Client, FleetEntry, Rollout};
use holdfast_tests::{
    harness::{Agent, binaries, ports, program, wait},
    operator::Operator,
};
use tokio::process::Command;

use crate::{TIMEOUT, one_node};

/// Waits until the findings contain a text, or do not.
pub(crate) async fn finding(operator: &Operator, text: &str, exists: bool) {
    let findings = async || operator.run("check -o json").await.stdout;
    let found = wait::until(text, TIMEOUT, || async {
        (findings().await.contains(text) == exists).then_some(())
    });
    assert!(found.await.is_ok(), "{text}: {}", findings().await);
}

async fn fleet_of(client: &Client, size: usize) -> Vec<FleetEntry> {
    let listed = wait::until("the reports", TIMEOUT, || async {
        Some(client.fleet().list("").await.ok()?.entries).filter(|all| all.len() == size)
    });
    listed.await.unwrap()
}

pub(crate) fn set(name: &str) -> String {
    format!(
        "[[set]]\nname = '{name}'\nfolder = '{name}'\nprefixes = ['app/']\nfile = [{{ path = 'all', format = 'json' }}]\n"
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_finished_job_leaves_the_fleet_and_a_failed_service_stays() {
    let (cluster, client) = one_node().await;
    client.put("app/port", 80).await.unwrap();
    let exec = async |instance: &str, on_change: &str, code: i32| {
        let mut command = Command::new(binaries::kvagent());
        command
            .current_dir(cluster.folder().join(""))
            .env("HOLDFAST_CONTEXT", cluster.context_file());
        command.args([
            "exec",
            "--prefix=app/",
            "--instance",
            instance,
            "--on-change",
            on_change,
        ]);
        let script =
            format!("until [ -e end ]; do kill -0 $PPID || break; sleep 0.1; done; exit {code}");
        let ran = program::run(command.args(["--", "sh", "-c", &script])).await;
        assert_eq!(ran.code, Some(code), "{ran:?}");
    };
    let ending = async {
        for entry in fleet_of(&client, 3).await {
            let takes_part = entry.report.items.iter().any(|it| it.name == Rollout::ITEM);
            assert_eq!(takes_part, entry.instance != "job");
        }
        fs::write(cluster.folder().join("end"), "").unwrap();
    };
    tokio::join!(
        exec("job", "nothing", 1),
        exec("stopped", "restart", 0),
        exec("failed", "restart", 1),
        ending
    );
    assert_eq!(fleet_of(&client, 1).await[0].instance, "failed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_set_leaves_the_fleet() {
    let (cluster, client) = one_node().await;
    client.put("app/port", 80).await.unwrap();
    let mut agent = Agent::new(&cluster, "agent", &(set("old") + &set("new"))).unwrap();
    agent.start().unwrap();
    fleet_of(&client, 2).await;
    agent.set(&cluster.context_file(), &set("new")).unwrap();
    agent.start().unwrap();
    assert_eq!(
        fleet_of(&client, 1).await[0].report.subject.set_name(),
        Some("new")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_denied_prefix_is_a_finding_until_it_is_allowed() {
    let (cluster, client) = one_node().await;
    client.put("app/port", 80).await.unwrap();
    let admin = Operator::of(&cluster);
    admin.ok("role set web --allow read:app/").await;
    let web = admin.create("identity issue web --role web").await;
    let [port] = ports::free();
    let vault = |more: &str| {
        format!(
            "{}[vault]\nlisten = '127.0.0.1:{port}'\nallow = [{{ token_file = 'token', prefixes = ['app/', 'db/']{more} }}]",
            set("app")
        )
    };
    let mut agent = Agent::new(&cluster, "agent", "").unwrap();
    agent
        .set(&web.context, &vault(", transit = ['cards']"))
        .unwrap();
    agent.start().unwrap();
    finding(&admin, "has no copy of", true).await;
    finding(&admin, "cannot use the named key cards", true).await;
    admin.ok("grant add web reader").await;
    agent.set(&web.context, &vault("")).unwrap();
    agent.start().unwrap();
    finding(&admin, "client-troubled", false).await;

    admin.ok("grant remove web reader").await;
    finding(&admin, "cannot serve all of", true).await;
    // Now it cannot report at all.
    admin.ok("grant remove web web").await;
    finding(&admin, "may not read any key", true).await;
    finding(&admin, "may not read this prefix", true).await;
    admin.ok("grant add web reader").await;
    finding(&admin, "client-troubled", false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn what_would_prevent_a_start_without_servers_is_a_finding() {
    let (cluster, client) = one_node().await;
    client.put("app/port", 80).await.unwrap();
    let mut agent = Agent::new(&cluster, "agent", &set("app")).unwrap();
    agent.start().unwrap();
    let config = client
        .config::<BTreeMap<String, u16>>("app/")
        .instance("sdk");
    let _config = config.cache(agent.join("sdk")).open().await.unwrap();
    fleet_of(&client, 2).await;
    for cache in ["sdk", "state/cache"].map(|name| agent.join(name)) {
        fs::rename(&cache, cache.with_extension("away")).unwrap();
        fs::write(cache, "").unwrap();
    }
    client.put("app/port", 81).await.unwrap();
    agent.set(&cluster.context_file(), "[[sett]]").unwrap();
    let admin = Operator::of(&cluster);
    finding(&admin, "sdk (client/admin) reports", true).await;
    finding(&admin, "for a start without servers", true).await;
    finding(&admin, "would not start again", true).await;

    fs::remove_file(agent.join("state/cache")).unwrap();
    agent.set(&cluster.context_file(), &set("app")).unwrap();
    agent.start().unwrap();
    fleet_of(&client, 2).await;
}
