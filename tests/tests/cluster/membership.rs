//! Nodes join, fall behind, are removed and replaced under load.

use std::{path::Path, time::Duration};

use holdfast_client::{Client, Context, NodeId, Role};
use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions,
        program::{kvctl, kvctl_with_input},
        wait,
    },
    load::LoadOptions,
    recovery,
    scenario::{self, Scene},
};

async fn id_of(scene: &Scene, name: &str) -> anyhow::Result<NodeId> {
    let members = scene.client.cluster().member_list().await?.members;
    let member = members.into_iter().find(|member| member.name == name);
    member
        .map(|member| member.id)
        .ok_or_else(|| anyhow::anyhow!("no member {name}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_node_joins_under_load_and_the_leader_can_be_removed() {
    scenario::run(
        ClusterOptions::default(),
        LoadOptions::default(),
        async |scene| {
            scene.fault("a fourth node joins");
            let fourth = scene.cluster.add_node().await?;
            scene.load.progress(100).await?;
            let name = scene.cluster.name(fourth).to_owned();
            let id = id_of(scene, &name).await?;
            scene.client.cluster().transfer_leader(Some(id)).await?;
            scene.load.progress(50).await?;
            scene.fault("the fourth node leads, and is removed");
            scene.client.cluster().remove(id).await?;
            scene.load.progress(100).await?;
            let folder = scene.cluster.dir(fourth).to_owned();
            scene.cluster.forget_last_node();
            Ok(std::fs::remove_dir_all(folder)?)
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_node_that_lost_its_disk_is_replaced_under_a_new_id() {
    scenario::run(
        ClusterOptions::default(),
        LoadOptions::default(),
        async |scene| {
            let last = scene.cluster.len() - 1;
            let name = scene.cluster.name(last).to_owned();
            let old = id_of(scene, &name).await?;
            scene.fault(format!("the disk of {name} is gone"));
            scene.cluster.kill(last);
            std::fs::remove_dir_all(scene.cluster.dir(last))?;
            scene.load.progress(100).await?;
            scene.client.cluster().remove(old).await?;
            scene.cluster.forget_last_node();
            let place = scene.cluster.add_node().await?;
            let new = id_of(scene, &name).await?;
            anyhow::ensure!(new > old, "{name} came back as {new:?}, it was {old:?}");
            scene.fault(format!("{name} is back, at place {place}, as {new:?}"));
            Ok(())
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_node_behind_the_truncated_log_gets_a_snapshot() {
    let settings = vec![("archive_after_bytes", (64 << 10).to_string())];
    let options = ClusterOptions {
        settings,
        ..ClusterOptions::default()
    };
    scenario::run(options, LoadOptions::default(), async |scene| {
        let follower = scene.cluster.follower(&scene.client).await?;
        scene.kill_and_cut_log(follower).await?;
        scene.cluster.run(follower)?;
        scene.cluster.wait_until_caught_up(&scene.client).await
    })
    .await;
}

/// Only voters hold the CA key, which admits nodes. A promoted learner gets it from another voter and can then
/// admit nodes alone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promoted_learner_admits_nodes_when_all_others_are_gone() {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    let learner = cluster.add_node_as(Role::Learner).await.unwrap();
    let key = cluster.dir(learner).join("tls/ca.key");
    let through = cluster.context_file_through(learner).unwrap();
    assert!(!key.exists(), "a learner was trusted with the key");

    let id = cluster.id(&client, learner).await.unwrap();
    client.cluster().promote(id).await.unwrap();
    wait::until_true("the key to come", TIMEOUT, || key.exists())
        .await
        .unwrap();
    client.cluster().transfer_leader(Some(id)).await.unwrap();
    let first = cluster.id(&client, 0).await.unwrap();
    client.cluster().remove(first).await.unwrap();
    cluster.kill(0);

    let alone = Client::connect(&Context::load(&through).unwrap())
        .await
        .unwrap();
    let members = alone.cluster().member_list().await.unwrap().members;
    assert_eq!(members.len(), 1, "{members:?}");
    let third = cluster.add_node().await.unwrap();
    let members = alone.cluster().member_list().await.unwrap().members;
    let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
    assert_eq!(names, [cluster.name(learner), cluster.name(third)]);
    assert!(cluster.dir(third).join("tls/ca.key").exists());
}

const TIMEOUT: Duration = Duration::from_secs(30);

/// Repeating a removal completes it and returns the original report.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_removal_returns_the_same_report() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let context = cluster.context_file();
    let last = cluster.len() - 1;
    let first_id = cluster.id(&client, 0).await.unwrap();
    client
        .cluster()
        .transfer_leader(Some(first_id))
        .await
        .unwrap();
    let name = cluster.name(last).to_owned();
    let id = cluster.id(&client, last).await.unwrap();
    client.put("a", "1").await.unwrap();
    all_hold_keys(&context, cluster.folder().path()).await;
    put_secret(&context, "db/password", "one").await;
    put_secret(&context, "db/other", "two").await;
    let own = holders(&context).await;
    assert!(own.contains(&id.0), "{name} holds the first epoch: {own:?}");
    cluster.kill(last);
    let arguments = ["-o", "json", "member", "remove", &name, "--yes"];
    let first: serde_json::Value = kvctl(&context, &arguments).await.json();
    assert_eq!(first["id"], id.0);
    assert_eq!(first["member"]["name"], *name);
    assert_eq!(first["held_authority"], true);
    for told in ["removed_at", "heard_at"] {
        assert!(first[told].is_string(), "{told} of {first}");
    }
    assert_eq!(
        (&first["newest_held"], &first["epoch"]),
        (&1.into(), &2.into())
    );
    let keys = |removal: &serde_json::Value| -> Vec<String> {
        let secrets = removal["secrets"].as_array().unwrap();
        let named = secrets
            .iter()
            .map(|one| one["key"].as_str().unwrap().to_owned());
        named.collect()
    };
    assert_eq!(keys(&first), ["db/other", "db/password"]);
    assert!(!holders(&context).await.contains(&id.0));
    // The removed node could not read later secrets. Another leader returns the same report.
    put_secret(&context, "db/password", "three").await;
    put_secret(&context, "later", "four").await;
    client.cluster().transfer_leader(None).await.unwrap();
    let second: serde_json::Value = kvctl(&context, &arguments).await.json();
    assert_eq!(keys(&second), keys(&first));
    let changed = |place: usize| second["secrets"][place]["changed_since"].clone();
    assert_eq!((changed(0), changed(1)), (false.into(), true.into()));
    for told in ["removed_at", "heard_at", "revision", "newest_held", "epoch"] {
        assert_eq!(first[told], second[told], "{told}");
    }
    let text = second.to_string();
    assert!(!text.contains("three"), "a report holds no value");
    let said = kvctl(&context, &["member", "remove", &name, "--yes"])
        .await
        .success();
    assert!(
        said.contains("cluster CA") && said.contains("Last contact"),
        "{said}"
    );
    let unknown = kvctl(&context, &["member", "remove", "n9", "--yes"]).await;
    unknown.fails(1, &["no member has the name or id n9"]);
}

/// The leader is killed as soon as the removal is recorded, before the next keyring epoch starts. The author of
/// that epoch shows whether the kill came in time; if not, another member is removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_removal_interrupted_by_a_failover_is_completed() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let context = cluster.context_file();
    all_hold_keys(&context, cluster.folder().path()).await;
    put_secret(&context, "db/kept", "one").await;
    put_secret(&context, "db/shredded", "two").await;
    for attempt in 1..=ATTEMPTS {
        let removed = cluster.add_node().await.unwrap();
        let (name, id) = (
            cluster.name(removed).to_owned(),
            cluster.id(&client, removed).await.unwrap(),
        );
        wait::until("the new node to hold the epoch", TIMEOUT, || async {
            holders(&context).await.contains(&id.0).then_some(())
        })
        .await
        .unwrap();
        if attempt == 1 {
            let destroy = ["secret", "destroy", "db/shredded", "--yes"];
            kvctl(&context, &destroy).await.success();
        }
        let leader = lead_other_than(&cluster, &client, removed).await;
        let follower = (0..3).find(|node| *node != leader).unwrap();
        let through = cluster.context_file_through(follower).unwrap();
        let looking = Client::connect(&Context::load(&through).unwrap())
            .await
            .unwrap();
        let asked = tokio::spawn({
            let (through, name) = (through.clone(), name.clone());
            async move {
                let remove = [
                    "-o",
                    "json",
                    "--timeout",
                    "40s",
                    "member",
                    "remove",
                    &name,
                    "--yes",
                ];
                kvctl(&through, &remove).await
            }
        });
        // The state of this node, without asking the leader.
        wait::until("the removal to be recorded", TIMEOUT, || async {
            let status = looking.cluster().status().await.ok()?;
            let mut members = status.members.iter();
            members.all(|one| one.member.id != id).then_some(())
        })
        .await
        .unwrap();
        let killed = cluster.name(leader).to_owned();
        cluster.kill(leader);

        let told: serde_json::Value = asked.await.unwrap().json();
        let again: serde_json::Value = kvctl(
            &through,
            &["-o", "json", "member", "remove", &name, "--yes"],
        )
        .await
        .json();
        for part in ["removed_at", "heard_at", "revision", "newest_held", "epoch"] {
            assert_eq!(told[part], again[part], "{part}");
        }
        let keys = |list: &serde_json::Value| -> Vec<String> {
            let named = list.as_array().unwrap().iter();
            named
                .map(|one| one["key"].as_str().unwrap().to_owned())
                .collect()
        };
        assert_eq!(told["id"], id.0);
        assert_eq!(keys(&told["secrets"]), ["db/kept"]);
        assert_eq!(keys(&told["destroyed"]), ["db/shredded"]);
        let epoch = told["epoch"].as_u64().unwrap();
        assert!(epoch > told["newest_held"].as_u64().unwrap(), "{told}");
        let keyring = client.keyring().status().await.unwrap();
        let newest = keyring.epochs.last().unwrap();
        assert_eq!(newest.epoch, epoch, "one removal, one epoch");
        assert!(!newest.holders.contains(&id), "{newest:?}");
        let members = looking.cluster().member_list().await.unwrap().members;
        assert!(members.iter().all(|member| member.id != id), "{members:?}");
        let ended_by_another = newest.author != format!("node/{killed}");
        cluster.run(leader).unwrap();
        cluster.kill(removed);
        std::fs::remove_dir_all(cluster.dir(removed)).unwrap();
        cluster.forget_last_node();
        cluster.wait_until_converged().await.unwrap();
        if ended_by_another {
            return;
        }
    }
    panic!("{ATTEMPTS} leaders ended a removal before they were killed");
}

/// The leader of four voters dies between the two steps of a removal. The other two need the vote of the removed
/// node, which only votes for a log as long as its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_voter_with_the_longest_log_completes_its_removal() {
    let options = ClusterOptions {
        nodes: 4,
        slow_syncs: true,
        ..ClusterOptions::proxied()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    let [slow, behind, removed] = [1, 2, 3].map(|step| (leader + step) % 4);
    let id = cluster.id(&client, removed).await.unwrap();
    let [at_leader, at_slow] = [leader, slow].map(|node| cluster.client_of(node).unwrap());

    // Each step of the change now waits for the slow disk.
    cluster.fabric().isolate(behind, [leader]);
    cluster.syncs().delay(slow, Duration::from_secs(1)).unwrap();
    let removing = tokio::spawn({
        let at_leader = at_leader.clone();
        async move { at_leader.cluster().remove(id).await }
    });
    wait::until("the removal to be recorded", TIMEOUT, || async {
        let members = at_slow.cluster().status().await.ok()?.members;
        members.iter().all(|one| one.member.id != id).then_some(())
    })
    .await
    .unwrap();
    cluster.fabric().isolate(slow, [leader]);
    let only_on_the_removed = at_leader.put("unknown", "outcome");
    drop(tokio::time::timeout(Duration::from_millis(300), only_on_the_removed).await);
    cluster.kill(leader);
    removing.abort();
    cluster.syncs().heal(slow).unwrap();

    wait::until("a write", TIMEOUT, || async {
        at_slow.put("after", "the removal").await.ok()
    })
    .await
    .unwrap();
    at_slow.cluster().remove(id).await.unwrap();
    cluster.kill(removed);
    at_slow.put("without", "its vote").await.unwrap();
}

/// `kvctl` asks the leader. Its successor drops it before it has heard that its removal is committed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_leader_with_a_slow_disk_is_removed_and_another_node_reports() {
    let options = ClusterOptions {
        slow_syncs: true,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    let name = cluster.name(leader);
    cluster.wait_until_caught_up(&client).await.unwrap();

    let delay = Duration::from_millis(100);
    cluster.syncs().delay(leader, delay).unwrap();
    let arguments = ["-o", "json", "member", "remove", name, "--yes"];
    let report: serde_json::Value = kvctl(&cluster.context_file(), &arguments).await.json();
    assert_eq!(report["member"]["name"], name);
    assert!(report["removed_at"].is_string(), "{report}");
}

/// Makes one of the first three nodes the leader that is not `goes`.
async fn lead_other_than(cluster: &Cluster, client: &Client, goes: usize) -> usize {
    let leader = cluster.leader(client).await.unwrap();
    if leader != goes {
        return leader;
    }
    let first = cluster.id(client, 0).await.unwrap();
    client.cluster().transfer_leader(Some(first)).await.unwrap();
    0
}

/// Whether another leader has to end a removal depends on the timing.
const ATTEMPTS: usize = 20;

/// Sets up the recovery key, so that secrets are accepted.
async fn all_hold_keys(context: &Path, folder: &Path) {
    recovery::set_up(context, &folder.join("shares"))
        .await
        .unwrap();
    // Each node publishes its key and then gets the epoch.
    wait::until(
        "three nodes to hold it",
        Duration::from_secs(30),
        || async { (holders(context).await.len() == 3).then_some(()) },
    )
    .await
    .unwrap();
}

async fn put_secret(context: &Path, key: &str, value: &str) {
    kvctl_with_input(context, &["secret", "put", key, "-"], value.as_bytes())
        .await
        .success();
}

/// The members that hold the newest epoch.
async fn holders(context: &Path) -> Vec<u64> {
    let status: serde_json::Value = kvctl(context, &["-o", "json", "keyring", "status"])
        .await
        .json();
    let holders = status["holders"].as_array().unwrap();
    let wrapped = holders.iter().filter(|holder| holder["wrapped"] == true);
    wrapped
        .map(|holder| holder["member"].as_u64().unwrap())
        .collect()
}
