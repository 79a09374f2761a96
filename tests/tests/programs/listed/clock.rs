//! A new node whose clock is so far ahead that the certificates of its cluster seem to have expired.

use std::{process::Command, time::Duration};

use holdfast_tests::harness::{Process, clock::Clock, program, wait};

use super::{Site, TIMEOUT};

#[tokio::test]
#[ignore = "ci: needs libfaketime"]
async fn a_listed_node_joins_years_ahead_and_a_node_with_a_token_learns_of_its_clock() {
    let site = Site::new();
    let mut clock = Clock::new(&site.folder.join("clock")).unwrap();
    clock.advance(Duration::from_hours(2 * 365 * 24)).unwrap();
    let ahead = |mut command: Command| {
        command.envs(clock.environment.iter().cloned());
        command
    };
    let _others = [0, 1].map(|node| site.start(node));
    let mut command = ahead(site.command(2));
    command.args(["--advertise", &site.addresses[2]]);
    let _ahead = Process::spawn(&mut command, &site.folder.join("n2.log")).unwrap();
    for node in 0..3 {
        site.until_answers(node, "/readyz", 200).await;
    }
    let context = site.context(0).await;
    let is_reported = || async {
        let status = program::kvctl(&context, &["status"]).await.stdout;
        status.contains("730 days ahead").then_some(())
    };
    wait::until("the finding", TIMEOUT, is_reported)
        .await
        .unwrap();

    let token = program::kvctl_json(&context, &["member", "token"]).await;
    let mut join = ahead(site.kvd());
    join.args([
        "join",
        "--dir",
        "guest",
        "--name",
        "guest",
        "--listen",
        "127.0.0.1:1",
    ]);
    join.args(["--token", token["token"].as_str().unwrap()]);
    let refused = program::run_for(&mut join.into(), TIMEOUT).await;
    refused.fails(1, &["clock is", "ahead of the cluster's"]);
}
