//! Scheduled and requested backups.

use std::{
    fs,
    path::PathBuf,
    process::Command,
    time::{Duration, SystemTime},
};

use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions, http,
        program::{kvctl, kvd},
        wait,
    },
    operator::Operator,
    recovery,
};

use super::{TIMEOUT, kvctl_json, text};

async fn cluster_that_makes_one_a_second() -> Cluster {
    let options = ClusterOptions {
        settings: vec![("backup", "{ every_seconds = 1, keep = 2 }".to_owned())],
        ..ClusterOptions::default()
    };
    Cluster::start_with(options).await.unwrap()
}

/// The backups of a node, the newest first.
fn backups(cluster: &Cluster, node: usize) -> Vec<PathBuf> {
    let entries = fs::read_dir(cluster.dir(node).join("backups"));
    let entries = entries.into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|end| end == "backup"));
    files.sort_unstable_by(|a, b| b.cmp(a));
    files
}

/// Returns a file that gets a line with the path of each backup that the first node copies.
fn log_copies(cluster: &Cluster) -> PathBuf {
    let log = cluster.folder().join("copied");
    let commands = format!(
        "[away]\nexec = ['sh', '-c', 'echo \"$HOLDFAST_BACKUP\" >>{}']",
        text(&log)
    );
    fs::write(cluster.dir(0).join("backup-commands.toml"), commands).unwrap();
    log
}

/// Waits until the first node has made and copied one more backup, and adds it to `made`.
async fn copies_another(cluster: &Cluster, made: &mut Vec<PathBuf>) {
    let copied = || async {
        let newest = backups(cluster, 0).into_iter().next()?;
        let last = fs::read_to_string(cluster.dir(0).join("backup-copied")).ok()?;
        (!made.contains(&newest) && text(&newest).contains(last.trim())).then_some(newest)
    };
    // A node looks at its start, and then once a minute.
    let newest = wait::until("a backup", Duration::from_secs(60) + TIMEOUT, copied).await;
    made.push(newest.unwrap());
}

/// Waits until a node has made `more` new backups.
async fn makes(cluster: &Cluster, node: usize, more: usize) {
    let mut seen = backups(cluster, node);
    let before = seen.len();
    wait::until("backups to be made", TIMEOUT, || {
        for file in backups(cluster, node) {
            if !seen.contains(&file) {
                seen.push(file);
            }
        }
        std::future::ready((seen.len() >= before + more).then_some(()))
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn every_member_makes_and_prunes_backups_also_after_a_failover() {
    let mut cluster = cluster_that_makes_one_a_second().await;
    let (context, client) = (cluster.context_file(), cluster.client().await.unwrap());
    client.put("a", "1").await.unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    let follower = cluster.follower(&client).await.unwrap();
    makes(&cluster, leader, 4).await;
    let few = || (backups(&cluster, leader).len() <= 2).then_some(());
    wait::until("old ones to go", TIMEOUT, || std::future::ready(few()))
        .await
        .unwrap();
    makes(&cluster, follower, 1).await;

    // Requested backups are not deleted automatically.
    let name = cluster.name(leader).to_owned();
    let made = kvctl_json(&context, &["backup", "create", "--node", &name]).await;
    let asked_for = made["name"].as_str().unwrap();
    makes(&cluster, leader, 3).await;
    let listed = kvctl_json(&context, &["backup", "list"]).await;
    let listed = listed["backups"].as_array().unwrap();
    let it = listed.iter().find(|one| one["name"] == asked_for).unwrap();
    assert_eq!(it["scheduled"], false, "{it}");
    assert!(listed.iter().any(|one| one["scheduled"] == true));

    // Through another node.
    let elsewhere = cluster.context_file_through(follower).unwrap();
    for check in ["verify", "drill"] {
        let found = kvctl_json(&elsewhere, &["backup", check, asked_for]).await;
        assert_eq!(found["state_hash"], made["state_hash"], "{found}");
        assert_eq!(found["keys"], 1, "{found}");
    }
    let left = fs::read_dir(cluster.dir(leader).join("backups")).unwrap();
    let left: Vec<_> = left.map(|entry| entry.unwrap().path()).collect();
    let scratch = left.iter().filter(|path| path.is_dir()).count();
    assert_eq!(scratch, 0, "a drill left something: {left:?}");
    let copy = cluster.folder().join("copy.backup");
    let fetch = ["backup", "fetch", asked_for, "--out", text(&copy)];
    kvctl_json(&elsewhere, &fetch).await;
    kvctl(&elsewhere, &fetch).await.fails(1, &["exists"]);
    kvd(&["verify-backup", text(&copy)]).await.success();

    let path = cluster.dir(leader).join("backups").join(asked_for);
    assert_eq!(fs::read(&copy).unwrap(), fs::read(&path).unwrap());
    let mut changed = fs::read(&path).unwrap();
    let middle = changed.len() / 2;
    changed[middle] ^= 1;
    fs::write(&path, changed).unwrap();
    kvctl(&elsewhere, &["backup", "verify", asked_for])
        .await
        .fails(1, &["was changed after it was signed"]);
    kvctl(&elsewhere, &["backup", "verify", "../../node.toml"])
        .await
        .fails(1, &["there is no backup"]);

    cluster.kill(leader);
    let next = cluster.leader(&client).await.unwrap();
    makes(&cluster, next, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_are_tested_and_copied_away_and_a_failed_copy_is_reported() {
    let options = ClusterOptions {
        nodes: 1,
        settings: vec![("backup", "{ every_seconds = 1 }".to_owned())],
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let away = cluster.folder().join("away");
    let commands = format!(
        "[away]\nexec = ['sh', '-c', 'cp \"$HOLDFAST_BACKUP\" {}/']",
        text(&away)
    );
    fs::write(cluster.dir(0).join("backup-commands.toml"), commands).unwrap();
    let client = cluster.client().await.unwrap();
    client.put("a", "1").await.unwrap();
    let until_reported = async |expected: bool| {
        let matches = || async {
            let findings = client.cluster().health().await.ok()?.findings;
            let mut failed = findings.iter().filter(|it| it.id == "backup-failed");
            (failed.any(|it| it.description.contains("not copied")) == expected).then_some(())
        };
        wait::until("the finding", TIMEOUT, matches).await.unwrap();
    };
    until_reported(true).await;
    let missed = backups(&cluster, 0).swap_remove(0);
    assert!(cluster.dir(0).join("backup-drilled").exists());
    fs::create_dir(&away).unwrap();
    until_reported(false).await;
    let copy = away.join(missed.file_name().unwrap());
    kvd(&["verify-backup", text(&copy)]).await.success();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_backup_is_reported_until_one_succeeds() {
    let cluster = cluster_that_makes_one_a_second().await;
    let (context, client) = (cluster.context_file(), cluster.client().await.unwrap());
    client.put("a", "1").await.unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    makes(&cluster, leader, 1).await;
    // The folder of backups cannot be written.
    let folder = cluster.dir(leader).join("backups");
    let away = cluster.dir(leader).join("away");
    fs::rename(&folder, &away).unwrap();
    fs::write(&folder, "no folder").unwrap();
    let elsewhere = cluster.follower(&client).await.unwrap();
    let elsewhere = cluster.context_file_through(elsewhere).unwrap();
    let problems = async || kvctl_json(&elsewhere, &["status"]).await["problems"].to_string();
    wait::until("the problem to be told", TIMEOUT, || async {
        let told = problems().await;
        let is_told = told.contains("the scheduled backup failed");
        assert!(!told.contains(text(&folder)), "a path is told: {told}");
        is_told.then_some(())
    })
    .await
    .unwrap();
    kvctl(
        &context,
        &["backup", "create", "--node", cluster.name(leader)],
    )
    .await
    .fails(1, &["backup folder"]);

    fs::remove_file(&folder).unwrap();
    fs::rename(&away, &folder).unwrap();
    wait::until("the problem to go", TIMEOUT, || async {
        let gone = !problems().await.contains("backup");
        gone.then_some(())
    })
    .await
    .unwrap();
    makes(&cluster, leader, 1).await;
    let status = kvctl_json(&context, &["status"]).await;
    let members = status["members"].as_array().unwrap();
    let name = cluster.name(leader);
    let member = members.iter().find(|one| one["name"] == name).unwrap();
    assert!(member["backup_at"].is_string(), "{member}");
    let metrics = http::page(cluster.http(leader), "/metrics").await.unwrap();
    for metric in [
        "holdfast_backup_newest_timestamp_seconds",
        "holdfast_backups_total{result=\"made\"}",
        "holdfast_backups_total{result=\"failed\"}",
    ] {
        let line = metrics.lines().find(|line| line.starts_with(metric));
        let line = line.unwrap_or_else(|| panic!("there is no {metric}: {metrics}"));
        assert!(!line.ends_with(" 0"), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn new_encryption_keys_are_backed_up_at_once_and_displace_no_older_backup() {
    let mut cluster = Cluster::of(1).await.unwrap();
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    let log = log_copies(&cluster);
    let (operator, mut made) = (Operator::of(&cluster), Vec::new());
    for command in [
        "transit create orders",
        "certificate issue rows --purpose encryption --algorithm p256",
    ] {
        operator.ok(command).await;
        cluster.kill(0);
        cluster.run(0).unwrap();
        copies_another(&cluster, &mut made).await;
    }
    for _ in [2, 3] {
        operator.ok("transit rotate orders --now").await;
    }
    // The first backup has this version too.
    operator
        .ok("secret destroy holdfast/transit/orders/versions/1 --yes")
        .await;
    copies_another(&cluster, &mut made).await;
    assert_eq!(backups(&cluster, 0), [made[2].clone(), made[0].clone()]);
    // The last backup now has the only copy of this version.
    operator
        .ok("secret destroy holdfast/transit/orders/versions/2 --yes")
        .await;
    operator.ok("transit rotate orders --now").await;
    copies_another(&cluster, &mut made).await;
    assert!(made[2].exists());
    let copied = fs::read_to_string(log).unwrap();
    assert_eq!(copied.lines().map(PathBuf::from).collect::<Vec<_>>(), made);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn withdrawals_are_backed_up_at_once_and_the_backup_before_a_destruction_stays() {
    let mut cluster = Cluster::of(1).await.unwrap();
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    log_copies(&cluster);
    let (operator, mut made) = (Operator::of(&cluster), Vec::new());
    operator.ok("put a 1").await;
    operator.ok("grant add laptop reader revealer").await;
    cluster.kill(0);
    cluster.run(0).unwrap();
    copies_another(&cluster, &mut made).await;
    operator.ok("secret generate password").await;
    operator.ok("grant remove laptop revealer").await;
    cluster.kill(0);
    cluster.run(0).unwrap();
    copies_another(&cluster, &mut made).await;
    operator.ok("secret destroy password --yes").await;
    copies_another(&cluster, &mut made).await;
    assert!(made.iter().all(|backup| backup.exists()), "{made:?}");
    operator.ok("grant remove laptop reader").await;
    copies_another(&cluster, &mut made).await;
    made.remove(2);
    made.reverse();
    assert_eq!(backups(&cluster, 0), made);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn after_a_revert_a_new_key_is_backed_up_and_the_backup_of_the_lost_one_stays() {
    let mut cluster = Cluster::of(1).await.unwrap();
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    log_copies(&cluster);
    let (operator, mut made) = (Operator::of(&cluster), Vec::new());
    let (node, snapshot) = (cluster.dir(0).to_owned(), cluster.folder().join("snapshot"));
    operator.ok("transit create orders").await;
    cluster.kill(0);
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&node, &snapshot])
            .status()
            .unwrap()
            .success()
    );
    cluster.run(0).unwrap();
    copies_another(&cluster, &mut made).await;
    operator.ok("transit create lost").await;
    cluster.kill(0);
    cluster.run(0).unwrap();
    copies_another(&cluster, &mut made).await;

    // As if the backups were on another disk. Without their summary, the next start would make a backup in any case.
    cluster.kill(0);
    for name in ["backups", "backup-summary"] {
        fs::rename(node.join(name), snapshot.join(name)).unwrap();
    }
    fs::remove_dir_all(&node).unwrap();
    fs::rename(&snapshot, &node).unwrap();
    cluster.run(0).unwrap();
    cluster.wait_until_converged().await.unwrap();
    operator.ok("transit create new").await;
    cluster.kill(0);
    cluster.run(0).unwrap();
    copies_another(&cluster, &mut made).await;
    made.reverse();
    assert_eq!(backups(&cluster, 0), made);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn backups_are_kept_and_copied_after_the_clock_was_set_back() {
    let options = ClusterOptions {
        nodes: 1,
        settings: vec![("backup", "{ every_seconds = 1, keep = 2 }".to_owned())],
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let log = log_copies(&cluster);
    Operator::of(&cluster).ok("put a 1").await;
    for ahead in ["86400", "0"] {
        cluster.kill(0);
        cluster.set_environment(0, "HOLDFAST_CLOCK_AHEAD_S", ahead);
        fs::write(&log, "").unwrap();
        cluster.run(0).unwrap();
        let copied =
            || async { (fs::read_to_string(&log).ok()?.lines().count() >= 5).then_some(()) };
        wait::until("five copies", TIMEOUT, copied).await.unwrap();
    }
    let metrics = http::page(cluster.http(0), "/metrics").await.unwrap();
    let newest = metrics
        .lines()
        .find_map(|line| line.strip_prefix("holdfast_backup_newest_timestamp_seconds "));
    let newest = Duration::from_secs_f64(newest.unwrap().parse().unwrap());
    assert!(newest < SystemTime::UNIX_EPOCH.elapsed().unwrap() + TIMEOUT);
}
