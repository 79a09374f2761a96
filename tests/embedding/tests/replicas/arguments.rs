//! No argument is ignored silently, and a program learns when its replica is of no more use.

use std::time::Duration;

use holdfast_server::client::{NewRecovery, Role, admin::Severity};

use crate::site::{
    OTHER_SECRET, RECOVERY_SECRET, SECRET, Site, TIMEOUT, findings, in_time, start, until,
};

#[tokio::test]
async fn ignored_arguments_are_findings_and_a_call_replaces_the_recovery_key() {
    let site = Site::new(1);
    let node = start(site.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    node.client()
        .secrets()
        .put("password", "hunter2")
        .await
        .unwrap();
    assert_eq!(findings(&node, "argument-ignored").await, "");
    node.shutdown().await;

    let replica = site.replica(0).recovery_secret(OTHER_SECRET);
    let node = start(replica.clone().name("other")).await;
    assert!(findings(&node, "argument-ignored").await.contains("`name`"));
    assert_ne!(findings(&node, "recovery-secret-differs").await, "");
    let replace = || in_time(replica.replace_recovery_key(&node));
    let (one, other) = tokio::join!(replace(), replace());
    one.and(other).unwrap();
    assert_eq!(findings(&node, "recovery-secret-differs").await, "");

    let made = node.client().backups().create(None).await.unwrap();
    let backup = node.dir().backups().join(made.backup.name);
    let elsewhere = Site::new(1);
    let with = |secret| elsewhere.replica(0).recovery_secret(secret);
    assert!(with(RECOVERY_SECRET).restore(&backup).await.is_err());
    with(OTHER_SECRET).restore(&backup).await.unwrap();
}

#[tokio::test]
async fn every_replica_reports_the_wrong_recovery_secret_of_one_as_critical() {
    let site = Site::new(2);
    let run = |index, secret| start(site.replica(index).recovery_secret(secret));
    let (first, second) = tokio::join!(run(0, RECOVERY_SECRET), run(1, RECOVERY_SECRET));
    second.shutdown().await;
    let second = run(1, OTHER_SECRET).await;
    for node in [&first, &second] {
        let cluster = node.client().cluster();
        until("the finding", async || {
            let mut all = cluster.health().await.unwrap().findings;
            all.retain(|it| it.id == "recovery-secret-differs");
            let found = all.iter().map(|it| (it.subject.as_str(), it.severity));
            found.eq([(second.name().as_str(), Severity::Critical)])
        })
        .await;
        assert_eq!(findings(node, "argument-ignored").await, "");
    }
}

#[tokio::test]
async fn a_start_does_not_undo_the_replacement_of_a_leaked_recovery_secret() {
    let site = Site::new(1);
    let replica = site.replica(0).recovery_secret(RECOVERY_SECRET);
    let node = start(replica.clone()).await;
    let stored = |node: &holdfast_server::Node| {
        node.replica()
            .store()
            .read(|state| state.recovery().cloned())
            .unwrap()
    };
    let other = Site::new(1);
    let other = stored(&start(other.replica(0).recovery_secret(OTHER_SECRET)).await);
    let unverified = NewRecovery {
        set: other.set.clone(),
        public_key: other.public_key.clone(),
        shares: 1,
        threshold: 1,
        replaces: Some(stored(&node).set.clone()),
    };
    node.client()
        .keyring()
        .init_recovery(unverified)
        .await
        .unwrap();
    node.shutdown().await;
    let node = start(replica).await;
    assert_eq!(stored(&node).set, other.set);
    assert!(
        findings(&node, "recovery-secret-differs")
            .await
            .contains("does not open the new backups")
    );
}

#[tokio::test]
async fn replacing_replicas_found_despite_a_newline_and_a_removed_one_ends() {
    let site = Site::new(2);
    let run = async |index, end| {
        let replica = site
            .replica(index)
            .cluster(format!("{SECRET}{end}"), &site.addresses);
        in_time(replica.replace()).await.unwrap();
        start(replica).await
    };
    let (first, second) = tokio::join!(run(0, "\n"), run(1, ""));
    let client = first.client().with_timeout(TIMEOUT);
    client.put("color", "red").await.unwrap();
    assert!(second.is_new_cluster().await);

    // The removal needs the vote of the removed replica.
    let (cluster, id) = (client.cluster(), second.replica().id());
    let ending = async move { in_time(second.wait()).await };
    let (removed, stopped) = tokio::join!(cluster.remove(id), ending);
    removed.unwrap();
    assert!(stopped.why.contains("was removed"), "{stopped}");
    client.put("color", "blue").await.unwrap();
}

#[tokio::test]
#[ignore = "nightly: many starts"]
async fn a_replacement_spares_a_member_that_has_joined_with_a_token() {
    let site = Site::new(5);
    let listing = |index, list: [usize; 3]| {
        site.replica(index)
            .cluster(SECRET, list.map(|it| &site.addresses[it]))
    };
    let run = |index| start(listing(index, [0, 1, 2]));
    let (first, second, third) = tokio::join!(run(0), run(1), run(2));
    let token = first
        .client()
        .cluster()
        .create_token(Role::Voter, Duration::ZERO, None)
        .await;
    // Even its name is like that of a listed replica.
    let name = site.addresses[3].replace(['.', ':'], "-");
    let guest = start(site.replica(3).name(&name).join(token.unwrap().token)).await;
    guest.ready_within(TIMEOUT).await.unwrap();
    drop((first, second));

    let run = |index| start(listing(index, [0, 1, 4]));
    let _others = tokio::join!(run(0), run(1));
    in_time(listing(4, [0, 1, 4]).replace()).await.unwrap();
    let new = run(4).await;
    let (guest_id, third_id) = (guest.replica().id(), third.replica().id());
    drop(guest);
    until("advice about both", async || {
        let advice = findings(&new, "member-unlisted").await;
        advice.contains(&name) && advice.contains(third.name().as_str())
    })
    .await;
    drop(third);
    until("the removal", async || {
        !new.replica().status().voters.contains(&third_id)
    })
    .await;
    assert!(new.replica().status().voters.contains(&guest_id));
    let advice = findings(&new, "node-down").await;
    assert!(
        advice.contains("restart") && !advice.contains("systemctl"),
        "{advice}"
    );
}
