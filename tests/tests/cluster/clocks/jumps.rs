//! The clocks of all nodes are wrong for a while.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use holdfast_client::{Client, Context, PutOptions, Role, certificates::CertificateChain};
use holdfast_server::internal::identity::public_key_of;
use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions, binaries,
        program::{self, ProgramOutput},
        wait,
    },
    operator::Operator,
    recovery,
    releases::Release,
};
use serde_json::Value as Json;

use super::versions;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn clients_work_during_and_after_a_jump_of_300_days() {
    let (mut cluster, admin, client) = start(3, None).await;
    let token = admin.token("--role reader --ttl 7d").await;
    let yearly = admin.create("identity issue yearly --role reader").await;
    let shorter = admin
        .create("identity issue shorter --role reader --valid 330d --renew")
        .await;
    let first = certificate(&admin).await;

    jump(&cluster, &client, 300).await;
    until_node_certificates_last(&cluster, 600).await;
    let renewed = wait::until("a renewal", TIMEOUT, || async {
        Some(certificate(&admin).await).filter(|shown| *shown != first)
    });
    assert_eq!(days(&renewed.await.unwrap()["valid_from"]), 0);
    assert!(finding(&admin).await.contains("300 days ahead"));
    let brief = admin
        .create("identity issue brief --role reader --valid 1h")
        .await;
    for user in [&yearly, &shorter] {
        on_node(&cluster, user, "get now").await.success();
        assert!(is_from_future(user));
    }

    jump(&cluster, &client, 0).await;
    assert!(finding(&admin).await.contains("300 days back"));
    until_certificate(&admin, 90).await;
    for user in [&yearly, &shorter] {
        wait::until("a certificate of the present", TIMEOUT, || async {
            (user.run("get now").await.code == Some(0) && !is_from_future(user)).then_some(())
        })
        .await
        .unwrap();
    }
    let refused = brief.run("get now --timeout 3s").await;
    assert!(refused.stderr.contains("not valid yet"), "{refused:?}");
    let out = cluster.folder().join("late");
    let late = admin
        .run(&format!(
            "enroll --token {token} --name late --out {}",
            out.display()
        ))
        .await;
    assert!(late.stderr.contains("expired"), "{late:?}");
    cluster.kill_all();
    cluster.repair().unwrap();
    cluster.wait_until_converged().await.unwrap();
    cluster.add_node_as(Role::Learner).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn jumps_of_years_in_both_directions_delete_nothing_and_end_no_lease() {
    let (cluster, admin, client) = start(1, None).await;
    for number in 0..30_i64 {
        client.put("aged", number).await.unwrap();
    }
    let lease = client
        .grant_lease(Duration::from_secs(3_600))
        .await
        .unwrap();
    let options = PutOptions {
        lease: Some(lease.id()),
        ..PutOptions::default()
    };
    client.put_with("leased", 1, options).await.unwrap();
    admin.ok("secret generate audited").await;
    let ca = service_ca_key(&admin).await;

    // Each begins a segment of the audit log. The client's certificate and the CAs have expired by then.
    for ahead in [400, 4_000] {
        jump(&cluster, &client, ahead).await;
        client
            .secrets()
            .put("secret", "x".to_owned())
            .await
            .unwrap();
        client.put("aged", ahead).await.unwrap();
    }
    jump(&cluster, &client, 0).await;
    cluster.set_clocks(-4_000 * DAY).unwrap();
    wait::until("the finding", TIMEOUT, || async {
        let status = admin.run("status").await.stdout;
        status.contains("clock was never set").then_some(())
    })
    .await
    .unwrap();
    until_time(&client, 0).await;
    cluster.set_clocks(0).unwrap();

    until_certificate(&admin, 90).await;
    assert_eq!(versions(&client, "aged").await, 32);
    admin.ok("get leased").await;
    admin.ok("audit verify").await;
    assert!(admin.ok("audit tail --last 1000").await.contains("audited"));
    assert_eq!(service_ca_key(&admin).await, ca);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_cluster_that_was_switched_off_for_400_days_starts() {
    let (mut cluster, admin, _) = start(2, None).await;
    cluster.add_node_as(Role::Witness).await.unwrap();
    cluster.kill_all();
    cluster.set_clocks(400 * DAY).unwrap();
    cluster.repair().unwrap();
    until_node_certificates_last(&cluster, 700).await;
    wait::until("a renewal", TIMEOUT, || async {
        let shown = on_node(&cluster, &admin, "certificate show web -o json").await;
        let shown: Json = serde_json::from_str(&shown.stdout).ok()?;
        (days(shown["certificate"].get("expires_at")?) == 490).then_some(())
    })
    .await
    .unwrap();
    on_node(&cluster, &admin, "status --wait healthy")
        .await
        .success();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_backup_from_the_future_is_not_the_newest_and_restores_to_the_present() {
    let (mut cluster, admin, client) = start(1, None).await;
    jump(&cluster, &client, 100).await;
    let path = |name| cluster.folder().join(name).display().to_string();
    let (backup, ca, shares) = (path("future.backup"), path("ca.crt"), path("shares.txt"));
    admin.ok(&format!("backup create --out {backup}")).await;
    jump(&cluster, &client, 0).await;
    admin.ok("backup create").await;
    assert_eq!(
        days(&admin.json("backup list").await["backups"][0]["at"]),
        0
    );

    fs::copy(cluster.dir(0).join("tls/ca.crt"), &ca).unwrap();
    let files = fs::read_dir(cluster.folder().join("shares")).unwrap();
    let texts = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
    fs::write(&shares, texts.collect::<String>()).unwrap();
    cluster.destroy_all().unwrap();
    let arguments = [
        "--from",
        &backup,
        "--authority",
        &ca,
        "--shares-file",
        &shares,
    ];
    cluster.restore(&arguments).await.unwrap();
    until_time(&cluster.client().await.unwrap(), 0).await;
    admin.ok("member token").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn a_cluster_that_an_earlier_release_left_in_the_future_returns() {
    let program = Release("c8c4945".to_owned()).program("kvd");
    let (mut cluster, admin, client) = start(2, Some(program)).await;
    cluster.add_node_as(Role::Witness).await.unwrap();
    jump(&cluster, &client, 300).await;
    until_certificate_is(&admin, 300, 390).await;
    cluster.kill_all();
    cluster.repair().unwrap();
    until_node_certificates_last(&cluster, 600).await;
    cluster.set_clocks(0).unwrap();
    assert_ne!(admin.run("get now --timeout 2s").await.code, Some(0));

    cluster.upgrade_together().unwrap();
    until_time(&client, 0).await;
    // It keeps its expiry until the correction has stood for hours.
    until_certificate(&admin, 390).await;
    cluster.wait_until_converged().await.unwrap();
    cluster.add_node().await.unwrap();
}

/// A cluster with the certificate `web`.
async fn start(nodes: usize, program: Option<PathBuf>) -> (Cluster, Operator, Client) {
    let options = ClusterOptions {
        nodes,
        program,
        wrong_clocks: true,
        // That check has the right time, and cannot always connect.
        checks_outages: false,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let admin = Operator::of(&cluster);
    recovery::set_up(&admin.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    admin
        .ok("certificate issue web --dns web.example --valid 90d")
        .await;
    let client = cluster.client().await.unwrap();
    (cluster, admin, client)
}

/// Sets all clocks, and waits until cluster time follows.
async fn jump(cluster: &Cluster, client: &Client, ahead_days: i64) {
    cluster.set_clocks(ahead_days * DAY).unwrap();
    until_time(client, ahead_days).await;
}

async fn until_time(client: &Client, ahead_days: i64) {
    wait::until(format!("day {ahead_days}"), TIMEOUT, || async {
        client.put("now", 1).await.ok()?;
        let at = client.get("now").await.ok()??.entry.at;
        (days_until(at.as_millis().cast_signed() / 1_000) == ahead_days).then_some(())
    })
    .await
    .unwrap();
}

async fn until_node_certificates_last(cluster: &Cluster, days: u64) {
    let end = SystemTime::now() + Duration::from_hours(days * 24);
    let lasts = |node| {
        let mut context = cluster.context().unwrap();
        context.cert = fs::read(cluster.dir(node).join("tls/node.crt")).unwrap();
        context.validity().unwrap().1 > end
    };
    wait::until_true("new certificates of the nodes", TIMEOUT, || {
        (0..cluster.len()).all(lasts)
    })
    .await
    .unwrap();
}

/// The CA is signed again whenever its dates exclude the present, but it stays the same CA.
async fn service_ca_key(admin: &Operator) -> Vec<u8> {
    let pem = admin.ok("certificate export service-ca").await;
    assert_eq!(pem.matches("BEGIN CERTIFICATE").count(), 1, "{pem}");
    let ca = CertificateChain::from_pem(pem.as_bytes()).unwrap();
    public_key_of(&ca.certificates()[0]).unwrap().to_vec()
}

async fn certificate(admin: &Operator) -> Json {
    admin.json("certificate show web").await["certificate"].take()
}

/// Waits until `web` is valid from today until this day.
async fn until_certificate(admin: &Operator, last_day: i64) {
    until_certificate_is(admin, 0, last_day).await;
}

async fn until_certificate_is(admin: &Operator, first_day: i64, last_day: i64) {
    wait::until(
        format!("a certificate until day {last_day}"),
        TIMEOUT,
        || async {
            let shown = certificate(admin).await;
            (days(&shown["valid_from"]) == first_day && days(&shown["expires_at"]) == last_day)
                .then_some(())
        },
    )
    .await
    .unwrap();
}

async fn finding(admin: &Operator) -> String {
    let status: Json = serde_json::from_str(&admin.run("status -o json").await.stdout).unwrap();
    let mut findings = status["findings"].as_array().unwrap().iter();
    findings
        .find(|one| one["id"] == "time-jumped")
        .map(Json::to_string)
        .unwrap_or_default()
}

/// Runs `kvctl` with the clock of the first node.
async fn on_node(cluster: &Cluster, user: &Operator, line: &str) -> ProgramOutput {
    let mut command = tokio::process::Command::new(binaries::kvctl());
    command
        .env("HOLDFAST_CONTEXT", &user.context)
        .envs(cluster.clock_environment(0));
    program::run(command.args(line.split(' '))).await
}

fn is_from_future(user: &Operator) -> bool {
    Context::load(&user.context).unwrap().validity().unwrap().0 > SystemTime::now()
}

fn days(time: &Json) -> i64 {
    let time: jiff::Timestamp = time.as_str().unwrap().parse().unwrap();
    days_until(time.as_second())
}

/// From the real time, rounded.
fn days_until(second: i64) -> i64 {
    (second - jiff::Timestamp::now().as_second() + DAY / 2).div_euclid(DAY)
}

const DAY: i64 = 24 * 60 * 60;
const TIMEOUT: Duration = Duration::from_secs(90);
