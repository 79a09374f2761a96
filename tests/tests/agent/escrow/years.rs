//! Agents run for three years and through a replacement of the CA, and nobody looks after them.

use std::time::Duration;

use holdfast_tests::{
    harness::{Cluster, ClusterOptions, clock::Clock, wait},
    operator::Operator,
    recovery,
};
use serde_json::Value as Json;

use super::enrolling;
use crate::TIMEOUT;

const MONTH: Duration = Duration::from_secs(30 * 24 * 60 * 60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs libfaketime"]
async fn agents_keep_their_identities_and_keys_current_for_three_years() {
    let folder = tempfile::tempdir().unwrap();
    let mut clock = Clock::new(&folder.path().join("clock")).unwrap();
    let options = ClusterOptions {
        environment: clock.environment.clone(),
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let admin = Operator::of(&cluster);
    recovery::set_up(&admin.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    admin
        .ok("role set machine --allow read,create:escrow/{identity}/ --allow read:app/")
        .await;
    let token = admin.token("--role machine --uses 2").await;
    let set = "after_reveal = \"4s\"\n[[set]]\nname = \"app\"\nfolder = \"@DIR@/app\"\nprefixes = [\"app/\"]\n\
               [[set.file]]\npath = \"all.json\"\nformat = \"json\"";
    let mut agents =
        ["always-on", "in-a-drawer"].map(|name| enrolling(&cluster, name, &token, set));
    let environment = clock.environment.clone();
    let environment: Vec<_> = environment
        .iter()
        .map(|(name, value)| (*name, &value[..]))
        .collect();
    agents[0].start_with(&environment).unwrap();

    for month in 0..37 {
        // It is off from before its renewal is due until two months after its expiry.
        match month {
            0 | 14 => drop(agents[1].start_with(&environment).unwrap()),
            6 => agents[1].kill(),
            _ => {}
        }
        let value = format!("month-{month}.");
        wait::until("the cluster's time to follow", TIMEOUT, || async {
            clock
                .kvctl(&admin.context, &["put", "app/now", &value])
                .await
                .success();
            let entry: Json = clock
                .kvctl(&admin.context, &["get", "app/now"])
                .await
                .json();
            let at: jiff::Timestamp = entry["at"].as_str()?.parse().ok()?;
            (std::time::SystemTime::try_from(at).ok()? + MONTH / 2 > clock.now).then_some(())
        })
        .await
        .unwrap();
        for agent in &agents[..if (6..14).contains(&month) { 1 } else { 2 }] {
            let is_current = || agent.read("app/current/all.json").contains(&value);
            let waited = wait::until_true("the new value", TIMEOUT, is_current).await;
            waited.unwrap_or_else(|error| panic!("{error} in month {month}: {}", agent.log()));
        }
        if month == 20 {
            clock
                .kvctl(&admin.context, &["ca", "replace", "--yes"])
                .await
                .success();
        }
        if month % 3 == 2 {
            clock.restart_all(&mut cluster).await.unwrap();
        }
        clock.advance(MONTH).unwrap();
    }
    // The agents check their keys again after the last jump.
    wait::until("a clean report", TIMEOUT, || async {
        let report = ["escrow", "report", "--max-age", "270d"];
        let report: Json = clock.kvctl(&admin.context, &report).await.json();
        (report["problems"] == Json::Array(Vec::new())).then_some(())
    })
    .await
    .unwrap();
    for agent in &agents {
        assert!(
            (5..=7).contains(&agent.read("all").lines().count()),
            "{}",
            agent.log()
        );
    }
}
