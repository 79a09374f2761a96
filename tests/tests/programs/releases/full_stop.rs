//! The three folders that `tests/releases/cluster.txt` has written continue their cluster after an upgrade of all nodes.

use std::fs;

use holdfast_core::COMMANDS_VERSION;
use holdfast_tests::releases::Release;

use super::{ca::replace_ca, shell::Shell};

#[tokio::test]
#[ignore = "ci: slow"]
async fn three_nodes_of_each_release_continue_their_cluster() {
    for release in Release::all() {
        let mut shell = start(&release, &["n1", "n2", "n3"]).await;
        shell.succeed("retry kvctl status --wait healthy").await;
        until_version(&mut shell, COMMANDS_VERSION).await;
    }
}

#[tokio::test]
#[ignore = "nightly: slow"]
async fn a_member_that_is_lost_for_good_stops_no_cluster_of_any_release() {
    for release in Release::all() {
        let mut shell = start(&release, &["n2", "n3"]).await;
        // Nobody knows what the lost member runs, but it can return only with a release that has version 5.
        until_version(&mut shell, 5).await;
        shell.succeed("kvctl member remove n1 --yes").await;
        until_version(&mut shell, COMMANDS_VERSION).await;
    }
}

/// Starts these nodes, and checks that they have the members, values and secrets, and take writes.
async fn start(release: &Release, nodes: &[&str]) -> Shell {
    eprintln!("opening {nodes:?} of {release:?}");
    let mut shell = Shell::new(None, None);
    shell.set("DATA", release.recorded("cluster.tar.gz").display());
    shell.succeed("tar -xzf \"$DATA\" --no-same-owner").await;
    shell.succeed("move_nodes").await;
    replace_ca(&["n1", "n2", "n3"].map(|node| shell.folder.join(node)));
    for node in nodes {
        shell.run(&format!("kvd run --dir {node} &")).await;
    }
    shell.succeed("retry kvctl put written later").await;

    let recorded = fs::read_to_string(shell.folder.join("identity")).unwrap();
    assert_eq!(shell.succeed("cluster_identity").await, recorded);
    let values = "command kvctl -o raw get color && command kvctl -o raw secret get password";
    assert_eq!(shell.succeed(values).await.replace('\n', ""), "redhunter2");
    // This command is of cluster version 4.
    shell
        .succeed("kvctl role create once --allow read:once/")
        .await;
    shell
}

async fn until_version(shell: &mut Shell, version: u32) {
    let line = format!("retry prints '\"cluster_version\": {version}' kvctl status");
    shell.succeed(&line).await;
}
