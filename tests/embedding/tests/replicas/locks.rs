//! Locks and elections beside the settings of a program, and when its replica stops.

use std::{collections::BTreeMap, time::Duration};

use holdfast_server::{
    client::{
        Client, ConfigError, KeyRange, LockError, LockOptions, PutOptions, RangeOptions, Role,
    },
    node::Node,
};
use serde::Deserialize;

use crate::site::{Site, TIMEOUT, in_time, start, until};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Shop {
    port: Option<u16>,
}

/// No test lasts long enough for such a lease to expire or to be renewed.
const PATIENT: LockOptions = LockOptions {
    ttl: Duration::from_secs(3600),
    wait: None,
};

async fn three_replicas(site: &Site) -> [Node; 3] {
    let [a, b, c] = [0, 1, 2].map(|index| start(site.replica(index)));
    let nodes = <[Node; 3]>::from(tokio::join!(a, b, c));
    let client = nodes[0].client().with_timeout(TIMEOUT);
    until("three voters", async || {
        let members = client.cluster().member_list().await.unwrap().members;
        members.iter().filter(|it| it.role == Role::Voter).count() == 3
    })
    .await;
    nodes
}

async fn contenders(client: &Client, name: &str) -> u64 {
    let range = KeyRange::prefix(format!("{name}/"));
    let client = client.with_timeout(TIMEOUT);
    let page = client.range(range, RangeOptions::default()).await;
    page.unwrap().count
}

#[tokio::test]
async fn settings_do_not_see_the_keys_of_locks_and_elections() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client();
    let open = || client.config::<Shop>("shop/").open();
    client.put("shop/port", 1).await.unwrap();
    let config = open().await.unwrap();
    let changes = config.subscribe();

    let _job = client.lock("shop/job", PATIENT).await.unwrap();
    let _whole = client.lock("shop", PATIENT).await.unwrap();
    let election = client.election("shop/scheduler");
    let leader = election.campaign("here", PATIENT).await.unwrap();
    assert!(config.wait_for(leader.token().get(), TIMEOUT).await);
    let status = config.status();
    assert_eq!(
        (status.revision, status.rejected),
        (leader.token().get(), None)
    );
    assert!(!changes.has_changed().unwrap());
    assert_eq!(open().await.unwrap().load().port, Some(1));

    let mut form = config.form().await.unwrap();
    form.settings["port"] = 2.into();
    let saved = config.save(&form, "").await.unwrap();
    assert_eq!(config.load().port, Some(2));

    // Locks do not make an empty prefix valid.
    client.delete("shop/port").await.unwrap();
    assert!(config.wait_for(saved.revision + 1, TIMEOUT).await);
    let rejected = config.status().rejected.unwrap();
    assert!(matches!(rejected.error, ConfigError::Empty { .. }));
}

#[tokio::test]
async fn an_address_under_the_id_of_its_lease_stays_visible() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client();
    let _lock = client.lock("instances", PATIENT).await.unwrap();
    let lease = client.grant_lease(PATIENT.ttl).await.unwrap();
    let names = [lease.id().to_string(), "named".to_owned()];
    for name in &names {
        let leased = PutOptions {
            lease: Some(lease.id()),
            ..PutOptions::default()
        };
        let key = format!("instances/{name}");
        client.put_with(key, "10.0.0.1", leased).await.unwrap();
    }
    let config = client.config::<BTreeMap<String, String>>("instances/");
    assert!(config.open().await.unwrap().load().keys().eq(&names));
}

#[tokio::test]
async fn a_hold_ends_with_its_key_or_its_lease() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client();

    let guard = client.lock("job", PATIENT).await.unwrap();
    client.delete(guard.key()).await.unwrap();
    in_time(guard.lost()).await;
    assert!(!guard.is_held());
    assert!(matches!(guard.release().await, Err(LockError::Lost { .. })));

    let election = client.election("office");
    let leader = election.campaign("one", PATIENT).await.unwrap();
    leader.proclaim("two").await.unwrap();
    let succession = async {
        until("a second candidate", async || {
            contenders(&client, "office").await == 2
        })
        .await;
        assert!(leader.is_held());
        client.revoke_lease(leader.lease().id()).await.unwrap();
        leader.lost().await;
    };
    let (next, ()) =
        in_time(async { tokio::join!(election.campaign("next", PATIENT), succession) }).await;
    assert!(next.unwrap().is_held());
}

#[tokio::test]
async fn of_two_candidates_that_do_not_wait_one_leads_and_the_other_leaves() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    // With this limit, a loser that waits for it fails the test.
    let client = node.client().with_timeout(2 * TIMEOUT);
    let at_once = LockOptions {
        wait: Some(Duration::ZERO),
        ..PATIENT
    };
    let election = client.election("office");
    for _ in 0..10 {
        let campaign = || election.campaign("me", at_once.clone());
        let leader = match in_time(async { tokio::join!(campaign(), campaign()) }).await {
            (Ok(leader), Err(LockError::Held { .. }))
            | (Err(LockError::Held { .. }), Ok(leader)) => leader,
            results => panic!("{results:?}"),
        };
        assert_eq!(contenders(&client, "office").await, 1);
        leader.resign().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_removes_the_waiters_of_its_client_and_leaves_its_holds() {
    let site = Site::new(3);
    let [stays, _other, stops] = three_replicas(&site).await;
    let (client, leaving) = (stays.client(), stops.client());
    let office = client.election("office");
    let leader = office.campaign("stays", PATIENT).await.unwrap();
    let _held = leaving.lock("job", PATIENT).await.unwrap();
    let standby = leaving.election("office");
    let standby = tokio::spawn(async move { standby.campaign("stops", PATIENT).await });
    // A program often cancels its wait just before it stops its replica.
    let cancelled = tokio::spawn(async move { leaving.lock("office", PATIENT).await });
    until("the waiters", async || {
        contenders(&client, "office").await == 3
    })
    .await;

    cancelled.abort();
    stops.shutdown().await;
    assert!(in_time(standby).await.unwrap().is_err());
    assert_eq!(contenders(&client, "office").await, 1);
    assert_eq!(contenders(&client, "job").await, 1);
    assert!(leader.is_held());
}

#[tokio::test]
#[ignore = "nightly: waits eleven minutes"]
async fn a_waiter_keeps_its_place_beyond_ten_minutes() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client();
    let holder = client.lock("job", PATIENT).await.unwrap();
    let queue = |client: Client| async move { client.lock("job", PATIENT).await.unwrap().token() };
    let early = tokio::spawn(queue(client.clone()));
    // The time itself is the subject: one call waits at most ten minutes.
    tokio::time::sleep(Duration::from_secs(60)).await;
    let late = tokio::spawn(queue(client.clone()));
    tokio::time::sleep(Duration::from_secs(560)).await;
    holder.release().await.unwrap();
    assert!(early.await.unwrap() < late.await.unwrap());
}

#[tokio::test]
async fn a_hold_beyond_the_observed_ones_also_ends_with_its_key() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client().with_timeout(TIMEOUT);
    let mut taking = tokio::task::JoinSet::new();
    for number in 0..512 {
        let (client, name) = (client.clone(), format!("jobs/{number}"));
        taking.spawn(async move { client.lock(&name, PATIENT).await.unwrap() });
    }
    let _others = taking.join_all().await;
    let last = client.lock("last", LockOptions::default()).await.unwrap();
    client.delete(last.key().clone()).await.unwrap();
    in_time(last.lost()).await;
}
