//! The commands for disasters and for a second site are run as written.

use std::{fs, time::Duration};

use holdfast_client::{Client, Role};
use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions, binaries,
        program::{self, kvctl},
        wait,
    },
    recovery,
};

use super::page::{Page, blocks};

const TIMEOUT: Duration = Duration::from_secs(60);

async fn start(nodes: usize) -> (Cluster, Client) {
    let options = ClusterOptions {
        nodes,
        checks_outages: false,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    (cluster, client)
}

/// Runs the commands of a section on the machine of a node, and returns their output.
async fn follow(cluster: &mut Cluster, node: usize, page: &str, section: &str) -> String {
    let page = Page::read(page);
    let mut said = String::new();
    let shell = blocks(page.section(section)).into_iter();
    let lines = shell.filter(|block| block.language == "sh");
    for line in lines.flat_map(|block| block.lines) {
        let line = line.split(" #").next().unwrap().trim_end();
        match line {
            "systemctl stop holdfast" if !cluster.running().contains(&node) => {}
            "systemctl stop holdfast" => cluster.stop(node).unwrap(),
            "systemctl start holdfast" => cluster.run(node).unwrap(),
            _ => {
                let line = line
                    .replace("/var/lib/holdfast", cluster.dir(node).to_str().unwrap())
                    .replace("10.0.0.1:7101", cluster.address(node));
                let mut words = line.split(' ');
                let program = binaries::kvd().with_file_name(words.next().unwrap());
                let mut command = tokio::process::Command::new(program);
                let asks = line.starts_with("kvd recover") && !line.contains("--save");
                command.args(words).args(asks.then_some("--yes"));
                command.current_dir(cluster.folder().path());
                command.env("HOLDFAST_CONTEXT", cluster.context_file());
                said += &program::run(&mut command).await.success();
            }
        }
    }
    said
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn the_runbook_leads_through_each_disaster() {
    let (mut cluster, client) = start(2).await;
    let (context, folder) = (cluster.context_file(), cluster.folder().path().to_owned());
    let shares = recovery::set_up(&context, &folder.join("shares")).await;
    let shares = shares
        .unwrap()
        .into_iter()
        .flat_map(|file| fs::read(file).unwrap());
    fs::write(folder.join("shares.txt"), shares.collect::<Vec<_>>()).unwrap();
    fs::copy(cluster.dir(0).join("tls/ca.crt"), folder.join("ca.crt")).unwrap();
    client.put("shop/mode", "live").await.unwrap();
    let is_live = async || {
        let mode = || async { client.get("shop/mode").await.ok() };
        let found = wait::until("a read", TIMEOUT, mode).await.unwrap();
        assert_eq!(found.unwrap().entry.value, Some("live".into()));
    };
    let page = "docs/guides/recovery.md";

    cluster.kill(1);
    follow(&mut cluster, 0, page, "A node survives").await;
    is_live().await;

    let backup = folder.join("shop.backup");
    let create = ["backup", "create", "--out", backup.to_str().unwrap()];
    kvctl(&context, &create).await.success();
    client.delete("shop/mode").await.unwrap();
    let missing = follow(&mut cluster, 1, page, "A lost node returns").await;
    assert!(missing.contains("shop/mode"), "{missing}");
    follow(&mut cluster, 0, page, "Keys are gone").await;
    is_live().await;

    cluster.destroy_all().unwrap();
    follow(&mut cluster, 0, page, "Only a backup survives").await;
    is_live().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn the_switch_to_the_second_site_and_back_loses_nothing() {
    let (mut cluster, client) = start(1).await;
    cluster.add_node_as(Role::Standby).await.unwrap();
    let writer = client.clone();
    let (stop, mut stopped) = tokio::sync::oneshot::channel::<()>();
    let writing = tokio::spawn(async move {
        let mut count = 0;
        while stopped.try_recv().is_err() {
            writer.put(format!("load/{count}"), "").await.unwrap();
            count += 1;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        count
    });
    let records = follow(
        &mut cluster,
        0,
        "docs/guides/second-site.md",
        "Switch to the second site and back",
    )
    .await;
    assert_eq!(records.matches(" IN SRV ").count(), 2, "{records}");
    stop.send(()).unwrap();
    let count = writing.await.unwrap();
    let stored = client.range_all("load/", Default::default()).await.unwrap();
    assert_eq!(stored.entries.len(), count);
    let members = client.cluster().member_list().await.unwrap().members;
    let roles: Vec<_> = members.iter().map(|member| member.role).collect();
    assert_eq!(roles, [Role::Voter, Role::Standby]);
}
