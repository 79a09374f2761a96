//! `kvd recover` on a voter.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use holdfast_client::{Client, Context, LockOptions, Role, WatchItem, WatchOptions};
use holdfast_server::Embedded;
use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions, Folder, binaries,
        cluster::succeed,
        ports,
        program::{self, kvctl, kvd},
        wait,
    },
    recovery,
};

use super::{
    AT_ONCE, TIMEOUT, files, service_context, text, until_applied, until_superseded, until_written,
    value, voters,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_has_every_acknowledged_write_and_its_clients_continue() {
    let mut cluster = Cluster::start_with(voters(2)).await.unwrap();
    let shares = cluster.folder().join("shares");
    recovery::set_up(&cluster.context_file(), &shares)
        .await
        .unwrap();
    let context = Context::load(service_context(&cluster, "shop").await).unwrap();
    let client = Client::connect(&context).await.unwrap();
    let secrets = client.secrets();
    secrets
        .put("shop/secret", "hunter2".to_owned())
        .await
        .unwrap();
    let short = || LockOptions {
        ttl: LOCK_TTL,
        ..LockOptions::default()
    };
    let old_lock = client.lock("job", short()).await.unwrap();
    let mut watch = client.watch("shop/", WatchOptions::default());
    watch.established().await.unwrap();
    // Node 1 may not know that this is committed.
    let last = until_written(&client, "shop/last", "acknowledged").await;
    cluster.kill_all();

    let began = Instant::now();
    let arguments = ["--yes", "--lock-delay", "4s"];
    let said = cluster.recover(1, &arguments).await.success();
    assert!(said.contains("does not answer"), "{said}");
    let again = cluster.recover(1, &["--yes"]).await.success();
    assert!(again.contains("nothing was changed"), "{again}");
    cluster.run(1).unwrap();

    assert!(until_written(&client, "shop/next", "1").await > last + (1 << 32));
    assert_eq!(value(&client, "shop/last").await.unwrap(), "acknowledged");
    let revealed = secrets.reveal("shop/secret").await.unwrap();
    assert_eq!(revealed.secret.expose(), b"hunter2");
    assert!(client.access().roles().await.is_err(), "the policy stays");
    let reset = async { while !matches!(watch.next().await.unwrap(), WatchItem::Reset { .. }) {} };
    tokio::time::timeout(TIMEOUT, reset).await.unwrap();
    // It waits for longer than its own time to live.
    let brief = LockOptions {
        ttl: LOCK_TTL / 4,
        ..LockOptions::default()
    };
    let new_lock = client.lock("job", brief).await.unwrap();
    assert!(began.elapsed() >= LOCK_TTL);
    assert!(new_lock.token().get() > old_lock.token().get() + (1 << 32));

    cluster.run(0).unwrap();
    until_superseded(&cluster, 0).await;
    cluster.kill(0);
    kvd(&["run", "--dir", text(cluster.dir(0))])
        .await
        .fails(1, &["was recovered on n2"]);
    let refused = cluster.recover(0, &["--yes"]).await;
    refused.fails(1, &["was recovered on n2", "nothing was changed"]);
    let added = cluster.add_node().await.unwrap();
    until_applied(&cluster, &cluster.client().await.unwrap(), added).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_refused_recovery_changes_nothing() {
    let options = ClusterOptions {
        witnesses: 1,
        ..voters(2)
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let (witness, standby) = (2, cluster.add_node_as(Role::Standby).await.unwrap());
    let refuses = async |cluster: &Cluster, node, arguments: &[&str], words: &[&str]| {
        let data = cluster.dir(node).join("data");
        let before = files(&data);
        cluster.recover(node, arguments).await.fails(1, words);
        assert!(files(&data) == before, "{words:?} changed the folder");
    };
    cluster.recover(0, AT_ONCE).await.fails(1, &["in use"]);
    until_applied(&cluster, &cluster.client().await.unwrap(), standby).await;
    cluster.kill(standby);
    refuses(&cluster, standby, AT_ONCE, &["still has a quorum"]).await;
    until_written(&cluster.client().await.unwrap(), "newer", "1").await;
    until_applied(&cluster, &cluster.client().await.unwrap(), 0).await;
    cluster.kill(1);
    cluster.kill(witness);
    // The stopped node would complete the quorum.
    refuses(&cluster, 1, AT_ONCE, &["still has a quorum with n1"]).await;
    refuses(&cluster, witness, AT_ONCE, &["is a witness"]).await;
    let client = cluster.client_of(0).unwrap();
    let names_recovery = || async {
        let findings = client.cluster().health().await.ok()?.findings;
        let mut findings = findings.iter();
        findings
            .any(|it| it.id == "no-quorum" && it.solution.contains("kvd recover"))
            .then_some(())
    };
    wait::until("no-quorum", TIMEOUT, names_recovery)
        .await
        .unwrap();
    let is_newer = || async {
        let refused = cluster.recover(standby, &[]).await;
        refused
            .stderr
            .contains("n1 answers and has newer data")
            .then_some(())
    };
    wait::until("the refusal", TIMEOUT, is_newer).await.unwrap();
    refuses(&cluster, standby, AT_ONCE, &["has newer data"]).await;

    cluster.kill(0);
    refuses(&cluster, 0, &[], &["add --yes"]).await;
    for (path, mut bytes) in files(&cluster.dir(0).join("data/log")) {
        bytes
            .iter_mut()
            .skip(200)
            .take(400)
            .for_each(|byte| *byte ^= 0x55);
        fs::write(path, bytes).unwrap();
    }
    refuses(
        &cluster,
        0,
        AT_ONCE,
        &["cannot be read", "another survivor"],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs strace"]
async fn a_recovery_that_is_killed_at_any_step_can_be_repeated() {
    let mut cluster = Cluster::start_with(voters(2)).await.unwrap();
    let client = cluster.client().await.unwrap();
    until_applied(&cluster, &client, 1).await;
    until_written(&client, "last", "kept").await;
    cluster.kill_all();
    let (dir, original) = (cluster.dir(1).to_owned(), cluster.folder().join("original"));
    fs::rename(&dir, &original).unwrap();
    for call in ["rename", "fsync"] {
        for step in 1.. {
            succeed(Command::new("cp").arg("-a").args([&original, &dir])).unwrap();
            let mut killed = tokio::process::Command::new("strace");
            killed
                .args(["-f", "-o", "/dev/null", "-e"])
                .arg(format!("inject=/^{call}:signal=KILL:when={step}"))
                .arg(binaries::kvd())
                .args(["recover", "--yes", "--dir", text(&dir)]);
            let is_complete = program::run(&mut killed).await.code == Some(0);
            cluster.recover(1, &["--yes"]).await.success();
            cluster.run(1).unwrap();
            let client = cluster.client_of(1).unwrap();
            until_written(&client, "next", "1").await;
            assert_eq!(value(&client, "last").await.unwrap(), "kept");
            cluster.kill(1);
            let kept = files(&dir.join("data")).into_values().collect::<Vec<_>>();
            for (path, bytes) in files(&original.join("data/log")) {
                assert!(kept.contains(&bytes), "{call} {step} has lost {path:?}");
            }
            fs::remove_dir_all(&dir).unwrap();
            if is_complete {
                eprintln!("killed at each of {} calls of {call}", step - 1);
                assert!(step > 5, "{call} was not interrupted");
                break;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs libfaketime"]
async fn a_clock_that_was_ahead_does_not_prolong_the_lock_delay() {
    let mut cluster = Cluster::start_with(voters(2)).await.unwrap();
    let client = cluster.client().await.unwrap();
    until_applied(&cluster, &client, 1).await;
    cluster.kill_all();
    let mut ahead = Command::new("faketime");
    ahead.args(["-f", "+30d"]).arg(binaries::kvd());
    succeed(ahead.args([
        "recover",
        "--yes",
        "--lock-delay",
        "2s",
        "--dir",
        text(cluster.dir(1)),
    ]))
    .unwrap();
    cluster.run(1).unwrap();
    client.lock("job", LockOptions::default()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_embedded_replica_is_recovered() {
    let folder = Folder::new().unwrap();
    let [a, b] = ports::free().map(|port| format!("127.0.0.1:{port}"));
    let first = Embedded::new(folder.join("a")).listen(&a);
    let first = first.cluster("a secret that only this test uses", [a]);
    let first = first.start().await.unwrap();
    first.ready_within(TIMEOUT).await.unwrap();
    let members = first.client().cluster();
    let token = members.create_token(Role::Voter, Duration::ZERO, None);
    let replica = || Embedded::new(folder.join("b")).passphrase("correct horse battery");
    let second = replica()
        .name("b")
        .listen(b)
        .join(token.await.unwrap().token);
    let second = second.start().await.unwrap();
    second.ready_within(TIMEOUT).await.unwrap();
    until_written(&second.client(), "last", "kept").await;
    first.shutdown().await;
    second.shutdown().await;

    // The other one returns while the operator reads the report.
    let outdated = replica().recover().await.unwrap();
    let (first, _) = tokio::join!(
        Embedded::new(folder.join("a")).start(),
        tokio::time::sleep(READING_TIME)
    );
    let refused = outdated.apply().await.unwrap_err().to_string();
    assert!(refused.contains("still has a quorum"), "{refused}");
    first.unwrap().shutdown().await;

    let recovery = replica().recover().await.unwrap();
    assert!(recovery.to_string().contains("does not answer"));
    assert!(recovery.to_string().contains("would run twice"));
    recovery.apply().await.unwrap();
    let second = replica().start().await.unwrap();
    second.ready_within(TIMEOUT).await.unwrap();
    assert_eq!(value(&second.client(), "last").await.unwrap(), "kept");
    let context = folder.join("a/context/admin.toml");
    let address = second.address().to_string();
    let refresh = ["context", "refresh", "--endpoint", &address];
    kvctl(&context, &refresh).await.success();
    kvctl(&context, &["put", "next", "1"]).await.success();
    second.shutdown().await;
}

const LOCK_TTL: Duration = Duration::from_secs(4);
const READING_TIME: Duration = Duration::from_millis(1_100);
