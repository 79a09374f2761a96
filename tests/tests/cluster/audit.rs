//! Audit records survive their node, say what happened, and can be searched and forwarded.

use std::{fs, os::unix::fs::FileExt as _, path::Path, time::Duration};

use holdfast_client::{AuditFrom, Consistency, NodeId};
use holdfast_tests::{
    harness::{Cluster, ports, program::kvctl, wait},
    operator::Operator,
    recovery,
};
use serde_json::Value as Json;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    net::{TcpListener, UdpSocket},
    time::timeout,
};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster with the secret `app/s`, its administrator, and the files of its recovery shares.
async fn start(nodes: usize) -> (Cluster, Operator, Vec<std::path::PathBuf>) {
    let cluster = Cluster::of(nodes).await.unwrap();
    let admin = Operator::of(&cluster);
    let shares = recovery::set_up(&admin.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    admin.ok("secret generate app/s").await;
    (cluster, admin, shares)
}

async fn reveal_at(cluster: &Cluster, node: usize, reason: &str) {
    let options = holdfast_client::RevealOptions {
        reason: reason.to_owned(),
        ..Default::default()
    };
    let secrets = cluster.client_of(node).unwrap().secrets();
    secrets.reveal_with("app/s", options).await.unwrap();
}

/// Reveals at the third node, which needs no majority for it.
async fn reveal_alone(cluster: &Cluster, reason: &str) {
    wait::until("a reveal", TIMEOUT, || async {
        let options = holdfast_client::RevealOptions {
            consistency: Consistency::Local,
            reason: reason.to_owned(),
            ..Default::default()
        };
        let secrets = cluster.client_of(2).unwrap().secrets();
        secrets.reveal_with("app/s", options).await.ok()
    })
    .await
    .unwrap();
}

/// Waits until the newest record of the third node is anchored.
async fn anchored(admin: &Operator) {
    wait::until("an anchor", TIMEOUT, || async {
        let verified = admin.json("audit verify --node n3").await["members"][0].clone();
        (verified["anchored"] == verified["last"]).then_some(())
    })
    .await
    .unwrap();
}

async fn is_reported(cluster: &Cluster, node: usize, reason: &str) -> Option<()> {
    let audit = cluster.client_of(node).unwrap().audit();
    let mut search = audit.search(Default::default()).await.ok()?;
    while let Some(records) = search.next().await.ok()? {
        if records.iter().any(|record| record.reason == reason) {
            return Some(());
        }
    }
    None
}

/// Waits until a node finds a record with this reason.
async fn reported(cluster: &Cluster, node: usize, reason: &str) {
    let found = wait::until(reason, TIMEOUT, || is_reported(cluster, node, reason));
    found.await.unwrap();
}

/// A field of each record of a report.
fn column<'a>(report: &'a Json, field: &str) -> Vec<&'a str> {
    let records = report["records"].as_array().unwrap().iter();
    records
        .map(|record| record[field].as_str().unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_outlive_a_dead_node_its_removal_and_the_whole_cluster() {
    let (mut cluster, admin, shares) = start(3).await;
    let reveals = "audit report --action reveal";
    for (node, reason) in ["first", "second", "third"].into_iter().enumerate() {
        reveal_at(&cluster, node, reason).await;
    }
    let all = ["first", "second", "third"];
    let report = admin.json(reveals).await;
    assert_eq!(
        (column(&report, "reason"), &report["gaps"]),
        (all.into(), &Json::Array(Vec::new()))
    );

    cluster.kill(2);
    let tail = admin.run("audit tail --from 1").await;
    assert!(tail.stderr.contains("n3: it does not respond"), "{tail:?}");
    assert!(tail.success().contains("third"));
    let report = admin.json(reveals).await;
    assert_eq!(column(&report, "reason"), all);
    assert!(
        report["gaps"][0].as_str().unwrap().starts_with("n3: "),
        "{report}"
    );

    admin.ok("member remove n3 --yes").await;
    fs::remove_dir_all(cluster.dir(2)).unwrap();
    cluster.forget_node(2);
    assert!(
        admin
            .ok("audit verify")
            .await
            .contains("n3 (removed)  intact")
    );
    // A member that has never met the removed one, and has its name.
    let late = cluster.add_node().await.unwrap();
    let copy = cluster.dir(late).join("audit/copies/3");
    wait::until_true("a copy of a copy", TIMEOUT, || copy.exists())
        .await
        .unwrap();
    let (backup, both) = (cluster.folder().join("kept"), cluster.folder().join("both"));
    let name = cluster.name(late).to_owned();
    wait::until("a backup with all logs", TIMEOUT, || async {
        let of_n1 = cluster.dir(late).join("audit/copies/1");
        (of_n1.exists() && cluster.dir(late).join("audit/copies/2").exists()).then_some(())
    })
    .await
    .unwrap();
    admin
        .ok(&format!(
            "backup create --node {name} --out {}",
            backup.display()
        ))
        .await;
    let texts = shares
        .iter()
        .map(|share| fs::read_to_string(share).unwrap());
    fs::write(&both, texts.collect::<String>()).unwrap();
    cluster.destroy_all().unwrap();
    let arguments = [
        "--from",
        backup.to_str().unwrap(),
        "--shares-file",
        both.to_str().unwrap(),
    ];
    cluster.restore(&arguments).await.unwrap();
    let report = admin.json(reveals).await;
    assert_eq!(column(&report, "reason"), all);
    assert!(
        report["gaps"].to_string().contains("since the backup"),
        "{report}"
    );
    assert_eq!(
        column(&admin.json("audit report --action kvd/").await, "act"),
        ["kvd/restore"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_log_is_read_from_its_copies_and_lost_records_are_named() {
    let (mut cluster, admin, _) = start(3).await;
    reveal_at(&cluster, 2, "to be hidden").await;
    anchored(&admin).await;
    cluster.stop(2).unwrap();
    fs::remove_dir_all(cluster.dir(2).join("audit")).unwrap();
    cluster.run(2).unwrap();
    reported(&cluster, 2, "to be hidden").await;

    cluster.kill(2);
    for node in 0..2 {
        fs::remove_dir_all(cluster.dir(node).join("audit/copies/3")).unwrap();
    }
    admin.ok("member remove n3 --yes").await;
    let verified = admin.run("audit verify").await;
    assert!(
        verified.code == Some(1) && verified.stdout.contains("n3 (removed)  damaged"),
        "{verified:?}"
    );
    assert!(
        admin
            .ok("audit report --format csv")
            .await
            .contains("audit/gap")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reveal_before_a_node_knows_that_it_was_put_back_is_reported_with_the_lost_ones() {
    let (mut cluster, admin, _) = start(3).await;
    reveal_at(&cluster, 2, "kept").await;
    anchored(&admin).await;
    let snapshot = cluster.vm_snapshot(2).await.unwrap();
    reveal_at(&cluster, 2, "lost").await;
    anchored(&admin).await;
    cluster.kill_all();
    snapshot.revert().unwrap();
    cluster.run(2).unwrap();
    reveal_alone(&cluster, "early").await;
    (0..2).for_each(|node| cluster.run(node).unwrap());
    for node in [0, 2] {
        reported(&cluster, node, "lost").await;
        reported(&cluster, node, "early").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_follow_a_log_that_lost_records_after_its_last_anchor() {
    let (mut cluster, admin, _) = start(3).await;
    reveal_at(&cluster, 2, "kept").await;
    anchored(&admin).await;
    cluster.kill_all();
    let segment = cluster.dir(2).join("audit/00000000000000000001.audit");
    let kept = fs::read(&segment).unwrap();
    // Without a majority, nothing is anchored.
    cluster.run(2).unwrap();
    reveal_alone(&cluster, "lost").await;
    cluster.kill(2);
    for node in 0..2 {
        let copy = "audit/copies/3/00000000000000000001.audit";
        fs::copy(&segment, cluster.dir(node).join(copy)).unwrap();
    }
    fs::write(&segment, kept).unwrap();
    (0..3).for_each(|node| cluster.run(node).unwrap());
    wait::until("a copy of a new record", TIMEOUT, || async {
        reveal_alone(&cluster, "later").await;
        is_reported(&cluster, 0, "later").await
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_and_incomplete_copies_are_mended_from_other_members() {
    let (mut cluster, admin, _) = start(3).await;
    for reason in ["first", "second"] {
        reveal_at(&cluster, 2, reason).await;
    }
    let segment = |dir: &Path| dir.join("audit/copies/3/00000000000000000001.audit");
    let whole = fs::read(cluster.dir(2).join("audit/00000000000000000001.audit")).unwrap();
    let is_whole = |dir: &Path| fs::read(segment(dir)).is_ok_and(|copy| copy.starts_with(&whole));
    wait::until_true("copies", TIMEOUT, || {
        (0..2).all(|node| is_whole(cluster.dir(node)))
    })
    .await
    .unwrap();
    anchored(&admin).await;

    let damaged = fs::File::options()
        .write(true)
        .open(segment(cluster.dir(0)))
        .unwrap();
    damaged.write_all_at(b"rot", 101).unwrap();
    let audit = cluster.client_of(0).unwrap().audit();
    let mut search = audit.search(Default::default()).await.unwrap();
    while search.next().await.unwrap().is_some() {}
    assert!(
        search.gaps().is_empty() && is_whole(cluster.dir(0)),
        "{:?}",
        search.gaps()
    );

    // A new member copies what the original has lost, without being asked.
    cluster.stop(2).unwrap();
    fs::remove_dir_all(cluster.dir(2).join("audit")).unwrap();
    cluster.run(2).unwrap();
    let late = cluster.add_node().await.unwrap();
    wait::until_true("the lost records", TIMEOUT, || is_whole(cluster.dir(late)))
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reveal_without_a_majority_is_marked_although_its_node_is_lost() {
    let (mut cluster, admin, _) = start(5).await;
    admin.ok("secret generate escrow/pc/disk/1").await;
    cluster.wait_until_converged().await.unwrap();
    (0..3).for_each(|node| cluster.kill(node));
    let options = holdfast_client::RevealOptions {
        consistency: Consistency::Local,
        ..Default::default()
    };
    cluster
        .client_of(4)
        .unwrap()
        .secrets()
        .reveal_with("escrow/pc/disk/1", options)
        .await
        .unwrap();
    let copy = cluster
        .dir(3)
        .join("audit/copies/5/00000000000000000001.audit");
    let is_copied =
        || String::from_utf8_lossy(&fs::read(&copy).unwrap_or_default()).contains("escrow/pc/");
    wait::until_true("a copy", TIMEOUT, is_copied)
        .await
        .unwrap();
    cluster.kill(4);
    (0..3).for_each(|node| cluster.run(node).unwrap());
    admin.ok("member remove n5 --yes --timeout 30s").await;
    wait::until("the mark", TIMEOUT, || async {
        admin
            .ok("escrow report")
            .await
            .contains("revealed")
            .then_some(())
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: lasts longer than a client's timeout"]
async fn a_quiet_log_is_followed_through_several_restarts() {
    let (mut cluster, _, _) = start(1).await;
    let audit = cluster.client().await.unwrap().audit();
    let mut tail = audit.tail(NodeId(1), AuditFrom::Sequence(1_000), true);
    let restarts = async {
        for _ in 0..4 {
            tokio::time::sleep(Duration::from_secs(6)).await;
            cluster.kill(0);
            cluster.run(0).unwrap();
        }
    };
    tokio::select! {
        ended = tail.next() => panic!("{ended:?}"),
        () = restarts => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_say_what_was_asked_and_what_happened() {
    let (_cluster, admin, _) = start(1).await;
    admin
        .ok("role set writer --allow write:app/ --allow reveal+reason:other/")
        .await;
    let writer = admin.create("identity issue writer --role writer").await;
    let reader = admin.create("identity issue reader --role reader").await;
    let editor = admin.create("identity issue editor --role operator").await;
    writer
        .ok("secret put app/new --insecure-argv hunter2")
        .await;
    writer.ok("put app/plain 1").await;
    for client in [&writer, &reader] {
        kvctl(
            &client.context,
            &["secret", "get", "app/s", "--reason", "=1+1"],
        )
        .await
        .fails(1, &["may not reveal"]);
    }
    let proposal = admin.ok("change propose app/limit 1").await;
    admin.ok("put app/limit 2").await;
    editor
        .run(&format!("change approve {}", proposal.trim()))
        .await
        .fails(1, &["has changed"]);
    editor.ok("delete app/new").await;
    admin
        .ok("alert set ops webhook http://127.0.0.1:1/hook")
        .await;

    let rows = async |options: &str| {
        let report = admin.json(&format!("audit report {options}")).await;
        let row = |it: &Json| {
            format!(
                "{} {} {} {}",
                it["act"], it["target"], it["allowed"], it["reason"]
            )
        };
        let rows = report["records"].as_array().unwrap().iter().map(row);
        rows.map(|row| row.replace('"', "").replace("holdfast.v1.", ""))
            .collect::<Vec<_>>()
    };
    let denied = "Secrets/Reveal app/s false =1+1";
    assert_eq!(
        rows("--identity writer").await,
        ["Secrets/Put app/new true ", denied]
    );
    assert_eq!(
        rows("--identity reader --since 1h --prefix app/").await,
        [denied]
    );
    let approval = format!("Kv/Approve changes/{} false ", proposal.trim());
    assert_eq!(
        rows("--identity editor").await,
        [&approval, "Secrets/Delete app/new true "]
    );
    reader.run("delete app/limit").await.fails(1, &["may not"]);
    assert_eq!(
        rows("--action kv/delete").await,
        ["Kv/Delete app/limit false "]
    );
    for _ in 0..5 {
        admin.run("role remove none").await.fails(1, &["no role"]);
    }
    wait::until("a correction of each", TIMEOUT, || async {
        let rows = rows("--action roleremove").await;
        (rows.iter().filter(|row| row.contains("false")).count() == 5).then_some(())
    })
    .await
    .unwrap();
    assert!(rows("--action alerts").await[0].starts_with("Alerts/Put holdfast/alerts/"));
    assert!(rows("--until 2020-01-01").await.is_empty());
    let csv = admin.ok("audit report --format csv").await;
    assert!(
        csv.contains(r#","denied","'=1+1","#) && !csv.contains("hunter2"),
        "{csv}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn syslog_receives_the_records_that_it_has_missed() {
    let (mut cluster, admin, _) = start(1).await;
    let [port] = ports::free();
    cluster.stop(0).unwrap();
    fs::write(
        cluster.dir(0).join("audit.toml"),
        format!("syslog = \"tcp://127.0.0.1:{port}\""),
    )
    .unwrap();
    cluster.run(0).unwrap();
    admin.ok("secret get app/s --reason while-away").await;
    wait::until("a finding", TIMEOUT, || async {
        let findings = admin.run("check -o json").await.stdout;
        findings.contains("audit-not-forwarded").then_some(())
    })
    .await
    .unwrap();

    let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
    let receiving = async {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        for sequence in 1.. {
            let line = lines.next_line().await.unwrap().unwrap();
            let (head, json) = line.split_once(" n1 holdfast - audit - ").unwrap();
            let record: Json = serde_json::from_str(json).unwrap();
            assert!(
                head.starts_with("<110>1 20") && record["sequence"] == sequence,
                "{line}"
            );
            if record["reason"] == "while-away" {
                break;
            }
        }
    };
    timeout(TIMEOUT, receiving).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn datagrams_that_the_syslog_port_refuses_are_reported_and_sent_again() {
    let (mut cluster, admin, _) = start(1).await;
    let [port] = ports::free();
    cluster.stop(0).unwrap();
    let settings = format!("syslog = 'udp://127.0.0.1:{port}'");
    fs::write(cluster.dir(0).join("audit.toml"), settings).unwrap();
    cluster.run(0).unwrap();
    let until_reported = async |is_expected: bool| {
        let is_so = async || {
            let finding = admin.finding("audit-not-forwarded").await;
            (finding.is_some() == is_expected).then_some(())
        };
        wait::until("the finding", TIMEOUT, is_so).await.unwrap();
    };

    // Its record fits into no datagram.
    let quotes = "\"".repeat(450);
    let rules = (0..64).map(|number| format!(" --allow read:{quotes}{number}"));
    admin
        .ok(&format!("role set long{}", String::from_iter(rules)))
        .await;

    // First the whole log waits, and then one record that nothing follows.
    let mut next = 1;
    for reason in ["before-the-start", "after-the-end"] {
        admin
            .ok(&format!("secret get app/s --reason {reason}"))
            .await;
        until_reported(true).await;
        let socket = UdpSocket::bind(("127.0.0.1", port)).await.unwrap();
        let receiving = receive_until(&socket, reason, next);
        next = timeout(TIMEOUT, receiving).await.unwrap();
        until_reported(false).await;
    }
}

/// Receives each record from the sequence `next` up to one with this reason. Returns the sequence after that.
async fn receive_until(socket: &UdpSocket, reason: &str, mut next: u64) -> u64 {
    let mut datagram = vec![0; 65_536];
    loop {
        let length = socket.recv(&mut datagram).await.unwrap();
        let line = str::from_utf8(&datagram[..length]).unwrap();
        let (_, json) = line.split_once(" holdfast - audit - ").unwrap();
        let record: Json = serde_json::from_str(json).unwrap();
        if record["sequence"] == next {
            next += 1;
            if record["reason"] == reason {
                return next;
            }
        }
    }
}

/// A firewall forgets an idle connection, so that a write to it succeeds and is lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn syslog_gets_a_new_connection_after_an_idle_time() {
    let (mut cluster, admin, _) = start(1).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    cluster.stop(0).unwrap();
    let settings = format!("syslog = 'tcp://{}'", listener.local_addr().unwrap());
    fs::write(cluster.dir(0).join("audit.toml"), settings).unwrap();
    cluster.run(0).unwrap();
    let accept = async || BufReader::new(listener.accept().await.unwrap().0).lines();
    let receiving = async {
        let mut idle = accept().await;
        while idle.next_line().await.unwrap().is_some() {}
        admin.ok("secret get app/s --reason after-pause").await;
        let mut new = accept().await;
        while !new
            .next_line()
            .await
            .unwrap()
            .unwrap()
            .contains("after-pause")
        {}
    };
    timeout(TIMEOUT, receiving).await.unwrap();
}
