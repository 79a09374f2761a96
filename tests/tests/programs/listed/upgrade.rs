//! The previous release counts a byte order mark and blanks as part of the cluster secret. Its clusters upgrade node by node.

use std::{fs, process::Command};

use holdfast_tests::{
    harness::{Process, program},
    releases::Release,
};

use super::{SECRET, Site, TIMEOUT};

#[tokio::test]
#[ignore = "nightly: builds earlier releases"]
async fn nodes_of_both_releases_admit_each_other_with_a_padded_secret() {
    let site = padded_site();
    // The new node joins old ones.
    let mut nodes = [previous(&site, 0), previous(&site, 1), site.start(2)];
    until_ready(&site).await;

    // An old node joins a mixed cluster. Without an old member, the cluster's version would rise.
    let context = site.context(2).await;
    let name = site.addresses[1].replace(['.', ':'], "-");
    nodes[1].kill();
    let removal = ["member", "remove", &name, "--yes", "--timeout", "60s"];
    program::kvctl(&context, &removal).await.success();
    fs::remove_dir_all(site.folder.join("n1")).unwrap();
    nodes[1] = previous(&site, 1);
    until_ready(&site).await;
    let status = program::kvctl(&context, &["status"]).await.stdout;
    assert!(!status.contains("another cluster secret"), "{status}");

    for node in [0, 1] {
        nodes[node].kill();
        nodes[node] = site.start(node);
        until_ready(&site).await;
    }
    // Every folder has followed, so the secret itself opens it without the recovery secret.
    fs::write(site.folder.join("cluster"), SECRET).unwrap();
    for node in 0..3 {
        site.context(node).await;
    }
}

#[tokio::test]
#[ignore = "nightly: builds earlier releases"]
async fn a_padded_secret_that_the_previous_release_has_barred_admits_nobody() {
    let site = padded_site();
    let alone = site.addresses[0].clone();
    let mut command = previous_command(&site, 0);
    command.env("HOLDFAST_MEMBERS", &alone);
    let mut first = Process::spawn(&mut command, &site.folder.join("n0.log")).unwrap();
    site.until_answers(0, "/readyz", 200).await;
    let context = site.context(0).await;
    let replace = ["ca", "replace", "--yes", "--timeout", "60s"];
    program::kvctl(&context, &replace).await.success();
    site.until_logged(0, "admits no replica").await;
    first.kill();

    let _first = site.start(0);
    fs::write(site.folder.join("clean"), SECRET).unwrap();
    let mut thief = site.command(1);
    thief.args([
        "--advertise",
        &site.addresses[1],
        "--cluster-secret-file",
        "clean",
    ]);
    let refused = program::run_for(&mut thief.into(), TIMEOUT).await;
    refused.fails(1, &["admits no replica"]);
}

fn padded_site() -> Site {
    let site = Site::new();
    fs::write(
        site.folder.join("cluster"),
        format!("\u{feff} {SECRET} \r\n"),
    )
    .unwrap();
    site
}

fn previous_command(site: &Site, node: usize) -> Command {
    let present = site.command(node);
    let mut command = Command::new(Release::previous().program("kvd"));
    command.current_dir(site.folder.path());
    command.envs(
        present
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    command.args(present.get_args());
    command.args(["--advertise", &site.addresses[node]]);
    command
}

fn previous(site: &Site, node: usize) -> Process {
    let log = site.folder.join(format!("n{node}.log"));
    Process::spawn(&mut previous_command(site, node), &log).unwrap()
}

async fn until_ready(site: &Site) {
    for node in 0..3 {
        site.until_answers(node, "/readyz", 200).await;
    }
}
