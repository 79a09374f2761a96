//! New values reach a few instances first. A value that does not work is reverted without an operator.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use holdfast_client::{
    Client, Config, Key, NewRollout, Rollout, RolloutError, RolloutState, Value,
};
use holdfast_model::rollout::SILENT_MS;
use holdfast_tests::harness::{
    Cluster,
    program::{kvctl, kvctl_json},
    wait,
};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::task::JoinSet;

const TIMEOUT: Duration = Duration::from_secs(120);
const INSTANCES: usize = 20;

/// Both fields always have the same value, so that a mixture would be noticed.
#[derive(Clone, Deserialize)]
struct Shop {
    number: u64,
    copy: u64,
}

/// Every pair of number and copy that an instance has used.
type Used = BTreeSet<(u64, u64)>;

/// Service instances that record every configuration they use.
struct Service {
    instances: Vec<Config<Shop>>,
    used: Arc<Mutex<Vec<Used>>>,
    _recorders: JoinSet<()>,
}

impl Service {
    async fn start(client: &Client) -> Self {
        let used = Arc::new(Mutex::new(vec![Used::new(); INSTANCES]));
        let mut recorders = JoinSet::new();
        let mut instances = Vec::new();
        for index in 0..INSTANCES {
            let config = client
                .config::<Shop>("shop/")
                .instance(format!("web{index:02}"))
                // Found at run time only.
                .validate(|shop| match shop.number {
                    13 => Err("13 brings bad luck"),
                    _ => Ok(()),
                });
            let config = config.open().await.unwrap();
            let (mut values, used) = (config.subscribe(), Arc::clone(&used));
            recorders.spawn(async move {
                loop {
                    let shop = values.borrow_and_update().clone();
                    used.lock()[index].insert((shop.number, shop.copy));
                    if values.changed().await.is_err() {
                        return;
                    }
                }
            });
            instances.push(config);
        }
        Self {
            instances,
            used,
            _recorders: recorders,
        }
    }

    fn using(&self, number: u64) -> usize {
        let all = self.instances.iter();
        all.filter(|one| one.load().number == number).count()
    }

    /// How many instances have ever used a value.
    fn ever_used(&self, number: u64) -> usize {
        let used = self.used.lock();
        used.iter()
            .filter(|used| used.contains(&(number, number)))
            .count()
    }

    /// No instance has ever seen a mixture of old and new values.
    fn assert_consistent(&self) {
        for used in &*self.used.lock() {
            assert!(used.iter().all(|(number, copy)| number == copy), "{used:?}");
        }
    }
}

fn key(name: &str) -> Key {
    Key::new(format!("shop/{name}")).unwrap()
}

async fn write(client: &Client, number: i64) {
    let both = holdfast_client::Transaction::new()
        .then(holdfast_client::Operation::put(&key("number"), number))
        .then(holdfast_client::Operation::put(&key("copy"), number));
    client.transact(both, "").await.unwrap();
}

fn rollout(number: i64) -> NewRollout {
    NewRollout {
        prefix: "shop/".to_owned(),
        values: vec![
            (key("number"), Value::Integer(number)),
            (key("copy"), Value::Integer(number)),
        ],
        steps: ["1", "25%", "100%"]
            .map(|step| step.parse().unwrap())
            .to_vec(),
        wait: Duration::from_millis(500),
        note: "a better number".to_owned(),
    }
}

async fn until(client: &Client, what: &str, is: impl Fn(&Rollout) -> bool) -> Rollout {
    wait::until(what, TIMEOUT, || async {
        let rollouts = client.rollouts().list("").await.ok()?;
        rollouts.into_iter().find(|rollout| is(rollout))
    })
    .await
    .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_value_that_fails_at_run_time_reaches_one_instance_and_is_reverted() {
    let cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    write(&client, 1).await;
    let service = Service::start(&client).await;

    client.rollouts().start(rollout(13)).await.unwrap();
    let ended = until(&client, "the end", |one| !one.state.is_active()).await;
    assert_eq!(ended.state, RolloutState::Reverted);
    assert_eq!(ended.instances.len(), 1, "{ended:?}");
    assert!(ended.reason.contains("13 brings bad luck"), "{ended:?}");
    assert_eq!(service.using(1), INSTANCES);
    // Nothing of it remains.
    let left = client.range_all("shop/", Default::default()).await.unwrap();
    assert_eq!(left.entries.len(), 2, "{left:?}");

    // A service that accepts the value and then reports that it does not work.
    client.rollouts().start(rollout(2)).await.unwrap();
    let first = wait::until("the first instance", TIMEOUT, || async {
        let mut all = service.instances.iter();
        all.find(|one| one.load().number == 2)
    });
    first.await.unwrap().report_health(Err("no payments"));
    let ended = until(&client, "the end", |one| {
        one.state == RolloutState::Reverted && one.reason.contains("no payments")
    });
    assert!(ended.await.step < 3);
    wait::until("the old value", TIMEOUT, || async {
        (service.using(1) == INSTANCES).then_some(())
    })
    .await
    .unwrap();
    assert!(service.ever_used(2) < INSTANCES);
    service.assert_consistent();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_rollout_continues_when_the_leader_is_killed_at_each_step() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    write(&client, 1).await;
    let service = Service::start(&client).await;

    client.rollouts().start(rollout(2)).await.unwrap();
    let second = client.rollouts().start(rollout(3)).await.unwrap_err();
    assert!(matches!(second, RolloutError::Active { .. }), "{second}");
    for step in 1..=3 {
        until(&client, "the next step", |one| one.step >= step).await;
        let leader = cluster.leader(&client).await.unwrap();
        cluster.kill(leader);
        cluster.run(leader).unwrap();
    }
    let ended = until(&client, "the end", |one| !one.state.is_active()).await;
    assert_eq!(
        (ended.state, ended.step),
        (RolloutState::Finished, 3),
        "{ended:?}"
    );
    wait::until("the new value", TIMEOUT, || async {
        (service.using(2) == INSTANCES).then_some(())
    })
    .await
    .unwrap();
    service.assert_consistent();

    // One normal revision, by the person who started it.
    let number = client.get("shop/number").await.unwrap().unwrap();
    let copy = client.get("shop/copy").await.unwrap().unwrap();
    assert_eq!(number.entry.modified, copy.entry.modified);
    assert_eq!(number.entry.author, "client/admin");
    assert_eq!(number.entry.note, "a better number");
    let left = client.range_all("shop/", Default::default()).await.unwrap();
    assert_eq!(left.entries.len(), 2, "{left:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_pauses_and_reverts_a_rollout_with_kvctl() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    let context = cluster.context_file();
    write(&client, 1).await;
    let file = cluster.folder().join("new.toml");
    std::fs::write(&file, "number = 2\ncopy = 2\n").unwrap();
    let file = file.to_str().unwrap();
    let start = [
        "rollout", "start", "shop", "--file", file, "--steps", "1,100%", "--wait", "1h",
    ];
    let nobody = kvctl(&context, &start).await;
    nobody.fails(1, &["no running service reports that it reads shop/"]);

    let service = Service::start(&client).await;
    wait::until("the rollout to start", TIMEOUT, || async {
        (kvctl(&context, &start).await.code == Some(0)).then_some(())
    })
    .await
    .unwrap();
    until(&client, "the first step", |one| one.instances.len() == 1).await;
    wait::until("the new value", TIMEOUT, || async {
        (service.using(2) == 1).then_some(())
    })
    .await
    .unwrap();
    kvctl(&context, &["rollout", "pause", "shop"])
        .await
        .success();
    let status = kvctl_json(&context, &["rollout", "status", "shop"]).await;
    assert_eq!(status["state"], "paused");
    let explained = kvctl(&context, &["explain", "shop/number"]).await.success();
    assert!(explained.contains("rollout"), "{explained}");
    kvctl(&context, &["rollout", "resume", "shop"])
        .await
        .success();
    kvctl(&context, &["rollout", "revert", "shop"])
        .await
        .success();
    wait::until("the old value", TIMEOUT, || async {
        (service.using(1) == INSTANCES).then_some(())
    })
    .await
    .unwrap();
    let again = kvctl(&context, &["rollout", "revert", "shop"]).await;
    again.fails(1, &["there is no active rollout for shop"]);
    service.assert_consistent();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: waits twice until an instance is silent"]
async fn the_last_report_of_an_ended_instance_decides_nothing() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    write(&client, 1).await;
    let mut service = Service::start(&client).await;
    wait::until("all reports", TIMEOUT, || async {
        (client.fleet().list("shop/").await.ok()?.entries.len() == INSTANCES).then_some(())
    })
    .await
    .unwrap();
    // It would be the first to be selected.
    service.instances.remove(0);
    client.rollouts().start(rollout(2)).await.unwrap();
    let ended = until(&client, "the end", |one| !one.state.is_active()).await;
    assert_eq!(ended.state, RolloutState::Finished, "{ended:?}");

    // This one reports that it works, and then ends.
    let slower = NewRollout {
        steps: vec!["100%".parse().unwrap()],
        wait: Duration::from_secs(10),
        ..rollout(3)
    };
    client.rollouts().start(slower).await.unwrap();
    until(&client, "the waiting time", |one| one.working_since_ms > 0).await;
    service.instances.remove(0);
    let ended = until(&client, "the end", |one| !one.state.is_active()).await;
    assert_eq!(ended.state, RolloutState::Reverted, "{ended:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: the outage lasts until instances would be silent"]
async fn an_outage_of_the_cluster_neither_reverts_a_rollout_nor_skips_a_step() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    write(&client, 1).await;
    let service = Service::start(&client).await;
    let slower = NewRollout {
        wait: Duration::from_secs(10),
        ..rollout(2)
    };
    client.rollouts().start(slower).await.unwrap();
    until(&client, "the waiting time", |one| one.working_since_ms > 0).await;

    cluster.kill(0);
    cluster.kill(1);
    tokio::time::sleep(Duration::from_millis(SILENT_MS + 5_000)).await;
    cluster.run(0).unwrap();

    let next = until(&client, "a decision", |one| {
        one.step > 1 || !one.state.is_active()
    });
    let next = next.await;
    assert_eq!((next.step, next.instances.len()), (2, 5), "{next:?}");
    let ended = until(&client, "the end", |one| !one.state.is_active()).await;
    assert_eq!(ended.state, RolloutState::Finished, "{ended:?}");
    service.assert_consistent();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: the outage lasts until instances would be silent"]
async fn a_rollout_that_begins_just_after_an_outage_waits_for_its_instances() {
    let mut cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    write(&client, 1).await;
    let service = Service::start(&client).await;
    wait::until("all reports", TIMEOUT, || async {
        (client.fleet().list("shop/").await.ok()?.entries.len() == INSTANCES).then_some(())
    })
    .await
    .unwrap();

    cluster.kill(0);
    // They return only when the rollout has begun.
    drop(service);
    tokio::time::sleep(Duration::from_millis(SILENT_MS + 5_000)).await;
    cluster.run(0).unwrap();
    let client = cluster.client_waiting(TIMEOUT).await.unwrap();
    client.rollouts().start(rollout(2)).await.unwrap();
    // The leader looks at a rollout several times a second.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let service = Service::start(&client).await;

    let ended = until(&client, "the end", |one| !one.state.is_active()).await;
    assert_eq!(
        (ended.state, ended.step),
        (RolloutState::Finished, 3),
        "{ended:?}"
    );
    service.assert_consistent();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_instance_that_overrides_the_keys_under_its_short_name_is_not_the_first() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    write(&client, 1).await;
    client.put("shop/number@node:db7", 7).await.unwrap();
    let mut instances = Vec::new();
    for (instance, node) in [("a", "DB7.corp.example"), ("b", "web1")] {
        let config = client.config::<Shop>("shop/").instance(instance).node(node);
        instances.push(config.open().await.unwrap());
    }
    wait::until("both reports", TIMEOUT, || async {
        (client.fleet().list("shop/").await.ok()?.entries.len() == 2).then_some(())
    })
    .await
    .unwrap();
    let slow = NewRollout {
        wait: TIMEOUT,
        ..rollout(2)
    };
    client.rollouts().start(slow).await.unwrap();
    let begun = until(&client, "the first step", |one| one.step == 1).await;
    assert_eq!(begun.instances, ["b"]);
}
