//! The last good state of settings.

use std::collections::BTreeMap;

use holdfast_server::{
    client::{Config, ConfigError, ReportState, StartPolicy},
    node::Node,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde::Deserialize;

use super::{Shop, offer, replace_build, replica, set_limit, shop, state_files};
use crate::site::{Site, TIMEOUT, start, until};

#[tokio::test]
async fn a_program_restarts_with_the_state_before_a_rejected_change() {
    let site = Site::new(1);
    let node = start(replica(&site, 0)).await;
    let secrets = node.client().secrets();
    secrets.put("shop/password", "hunter2").await.unwrap();
    let config = shop(&node).without_reports().open().await.unwrap();
    for limit in ["1", "2", "3"] {
        assert!(offer(&node, &config, limit).await);
    }
    assert!(!offer(&node, &config, "many").await);
    drop(node);

    let node = start(replica(&site, 0)).await;
    let config = shop(&node).open().await.unwrap();
    assert_eq!(config.load().limit, 3);
    assert_eq!(config.load().password.as_ref().unwrap().expose(), "hunter2");
    let status = config.status();
    assert!(status.rejected.unwrap().revision > status.revision);
    assert_eq!((status.problem, status.cache_problem), (None, None));
    let strict = shop(&node).start(StartPolicy::ServerOnly).open().await;
    assert!(matches!(strict, Err(ConfigError::Field(_))));
    let without_reason = node.client().config::<Shop>("shop/").open().await;
    assert!(without_reason.is_err(), "it has got the cached secret");
    assert!(offer(&node, &config, "4").await);
}

#[tokio::test]
async fn the_same_settings_open_many_times_without_a_problem() {
    let site = Site::new(1);
    let node = start(replica(&site, 0)).await;
    set_limit(&node.client(), "1").await;
    let open = || shop(&node).open();
    let (one, two, three) = tokio::join!(open(), open(), open());
    let revision = set_limit(&node.client(), "2").await;
    for config in [one.unwrap(), two.unwrap(), three.unwrap()] {
        until("the cache", async || config.status().cached >= revision).await;
        assert_eq!(config.status().cache_problem, None);
    }
    for _ in 0..20 {
        open().await.unwrap();
    }
    assert!(state_files(&site).len() <= 4, "{:?}", state_files(&site));
}

#[tokio::test]
async fn an_empty_prefix_starts_with_the_defaults_only_if_that_is_allowed() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let open = |node: &Node| shop(node).allow_empty_start().open();
    let config = open(&node).await.unwrap();
    assert!(!offer(&node, &config, "many").await);
    drop(node);

    let node = start(site.replica(0)).await;
    let config = open(&node).await.unwrap();
    assert!(config.status().rejected.is_some());
    assert!(offer(&node, &config, "5").await);
    node.client().delete("shop/limit").await.unwrap();
    until("the rejection", async || config.status().rejected.is_some()).await;
    node.shutdown().await;

    let node = start(site.replica(0)).await;
    node.ready().await;
    assert_eq!(shop(&node).open().await.unwrap().load().limit, 5);
    let config = open(&node).await.unwrap();
    assert_eq!((config.load().limit, config.status().rejected), (0, None));
}

#[tokio::test]
async fn a_cache_folder_of_the_program_replaces_the_default() {
    let site = Site::new(1);
    let own = site.dir(0).with_file_name("own");
    let open = |node: &Node| shop(node).allow_empty_start().cache(&own).open();
    let node = start(site.replica(0)).await;
    let config = open(&node).await.unwrap();
    assert!(offer(&node, &config, "5").await);
    node.client().delete("shop/limit").await.unwrap();
    drop((config, node));
    let node = start(site.replica(0)).await;
    assert_eq!(open(&node).await.unwrap().load().limit, 5);
    assert!(!site.dir(0).join("client-caches").exists());
}

#[tokio::test]
#[ignore = "nightly: a service must be unhealthy for a minute"]
async fn an_unhealthy_service_returns_to_the_state_that_worked_before_its_restart() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    set_limit(&node.client(), "1").await;
    let config = shop(&node).open().await.unwrap();
    config.report_health(Ok::<_, String>(()));
    until("the healthy state", async || state_files(&site).len() == 2).await;
    assert!(offer(&node, &config, "2").await);
    node.shutdown().await;
    replace_build(&site, 1);

    let node = start(site.replica(0)).await;
    let config = shop(&node).open().await.unwrap();
    config.report_health(Err("overloaded"));
    let mut values = config.subscribe();
    let returned = values.wait_for(|shop| shop.limit == 1);
    tokio::time::timeout(2 * TIMEOUT, returned)
        .await
        .unwrap()
        .unwrap();
}

#[derive(Deserialize)]
struct Small {
    limit: u8,
}

/// The ways in which one program reads the prefix. Each accepts other states.
enum Reader {
    Small(Config<Small>),
    Shop(Config<Shop>),
}

impl Reader {
    async fn open(node: &Node, kind: usize) -> Result<Self, ConfigError> {
        let is_even = |shop: &Shop| shop.limit.is_multiple_of(2).then_some(()).ok_or("odd");
        let builder = match kind {
            0 => {
                let small = node.client().config("shop/").without_reports();
                return small.open().await.map(Self::Small);
            }
            1 => shop(node),
            2 => shop(node).validate(is_even),
            _ => shop(node).role("web"),
        };
        builder.without_reports().open().await.map(Self::Shop)
    }

    /// The limit in use, and whether a newer one was rejected.
    async fn after(&self, revision: u64) -> (u32, bool) {
        match self {
            Self::Small(config) => {
                assert!(config.wait_for(revision, TIMEOUT).await);
                let is_rejected = config.status().rejected.is_some();
                (config.load().limit.into(), is_rejected)
            }
            Self::Shop(config) => {
                assert!(config.wait_for(revision, TIMEOUT).await);
                (config.load().limit, config.status().rejected.is_some())
            }
        }
    }
}

/// Each reader starts again if it has ever run. After a rejection or a clean stop it does not go back.
#[tokio::test]
#[ignore = "nightly: many restarts"]
async fn no_reader_or_build_replaces_the_state_that_another_needs() {
    let chosen = std::env::var("HOLDFAST_SEED").map(|seed| seed.parse().unwrap());
    for seed in chosen.map_or(0..3, |seed| seed..seed + 1) {
        println!("HOLDFAST_SEED={seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let site = Site::new(1);
        let mut node = start(site.replica(0)).await;
        let mut revision = set_limit(&node.client(), "2").await;
        let mut running: Vec<(usize, Reader)> = Vec::new();
        let mut used = BTreeMap::new();
        let mut builds = 0;
        // Its last three digits grow with each step.
        let age = |limit: u32| limit % 1000;
        for step in 2..80 {
            match random.random_range(0..10) {
                0..3 => {
                    let kind = random.random_range(0..4);
                    match Reader::open(&node, kind).await {
                        Ok(reader) => running.push((kind, reader)),
                        Err(error) => assert!(!used.contains_key(&kind), "{kind}: {error}"),
                    }
                }
                3 if !running.is_empty() => {
                    running.remove(random.random_range(0..running.len()));
                }
                3..7 => {
                    let limit = match random.random_range(0..4) {
                        0 => "many".to_owned(),
                        1 => (1000 + 2 * step).to_string(),
                        odd => (2 * step + odd % 2).to_string(),
                    };
                    revision = set_limit(&node.client(), &limit).await;
                }
                7 => {
                    let client = node.client();
                    if client.delete("shop/limit@role:web").await.is_ok() && random.random() {
                        client.put("shop/limit@role:web", "many").await.unwrap();
                    }
                    revision = set_limit(&client, &(2 * step).to_string()).await;
                }
                event => {
                    running.clear();
                    if random.random() {
                        node.shutdown().await;
                    } else {
                        drop(node);
                        used.values_mut()
                            .for_each(|it: &mut (u32, bool)| it.0 *= u32::from(it.1));
                    }
                    if event == 9 && builds < 3 {
                        builds += 1;
                        replace_build(&site, builds);
                    }
                    node = start(site.replica(0)).await;
                    node.ready().await;
                }
            }
            for (kind, reader) in &running {
                let now = reader.after(revision).await;
                let before = used.get(kind).map_or(0, |(limit, _)| *limit);
                assert!(age(now.0) >= age(before), "{kind}: {now:?} after {before}");
            }
            if let Some((kind, reader)) = running.first() {
                used.insert(*kind, reader.after(revision).await);
            }
        }
    }
}

#[tokio::test]
async fn a_new_replica_starts_with_what_an_instance_of_its_type_has_kept() {
    let site = Site::new(3);
    let run = |index| start(replica(&site, index));
    let (first, second, third) = tokio::join!(run(0), run(1), run(2));
    let secrets = first.client().secrets();
    secrets.put("shop/password", "hunter2").await.unwrap();
    set_limit(&first.client(), "1").await;
    let small = |node: &Node| node.client().config::<Small>("shop/").open();
    let kept = small(&first).await.unwrap();
    let beside = shop(&first).open().await.unwrap();
    let wide = shop(&second).open().await.unwrap();
    assert!(!offer(&first, &kept, "1000").await);
    until("the change", async || wide.load().limit == 1000).await;
    assert!(!offer(&second, &wide, "many").await);
    let fleet = first.client().with_timeout(TIMEOUT).fleet();
    until("both rejections", async || {
        let entries = fleet.list("shop/").await.unwrap().entries;
        let is_reported = |revision| {
            let mut reports = entries.iter().map(|entry| &entry.report);
            reports.any(|it| it.state == ReportState::Rejected && it.revision == revision)
        };
        is_reported(kept.status().revision) && is_reported(wide.status().revision)
    })
    .await;

    drop(third);
    site.lose_folder(2);
    replica(&site, 2).replace().await.unwrap();
    let third = run(2).await;
    assert_eq!(small(&third).await.unwrap().load().limit, 1);
    let config = shop(&third).open().await.unwrap();
    assert_eq!(config.load().limit, 1000);

    drop((beside, first, second, third));
    let alone = run(2).await;
    assert_eq!(small(&alone).await.unwrap().load().limit, 1);
    let config = shop(&alone).open().await.unwrap();
    assert_eq!(config.load().password.as_ref().unwrap().expose(), "hunter2");
}

#[tokio::test]
async fn a_replica_that_was_off_takes_the_last_good_change_before_a_rejected_one() {
    let site = Site::new(3);
    let run = |index| start(replica(&site, index));
    let (first, second, third) = tokio::join!(run(0), run(1), run(2));
    set_limit(&first.client(), "1").await;
    let config = shop(&first).open().await.unwrap();
    drop(shop(&third).open().await.unwrap());
    drop(third);
    assert!(offer(&first, &config, "2").await);
    assert!(!offer(&first, &config, "many").await);
    let fleet = second.client().with_timeout(TIMEOUT).fleet();
    until("the report", async || {
        let entries = fleet.list("shop/").await.unwrap().entries;
        (entries.iter()).any(|it| it.report.state == ReportState::Rejected)
    })
    .await;

    let third = replica(&site, 2).start().await.unwrap();
    let config = shop(&third).open().await.unwrap();
    until("the rejection", async || config.status().rejected.is_some()).await;
    assert_eq!(config.load().limit, 2);
}

#[tokio::test]
async fn a_new_replica_starts_with_the_defaults_if_the_first_change_was_rejected() {
    let site = Site::new(2);
    let (first, second) = tokio::join!(start(site.replica(0)), start(site.replica(1)));
    let open = |node: &Node| shop(node).allow_empty_start().open();
    let config = open(&first).await.unwrap();
    assert!(!offer(&first, &config, "many").await);
    let fleet = first.client().with_timeout(TIMEOUT).fleet();
    until("the report", async || {
        let entries = fleet.list("shop/").await.unwrap().entries;
        entries
            .iter()
            .any(|it| it.report.state == ReportState::Rejected)
    })
    .await;
    assert!(shop(&second).open().await.is_err());
    assert!(open(&second).await.unwrap().status().rejected.is_some());
}
