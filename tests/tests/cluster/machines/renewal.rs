//! Clients renew their own certificates, unless those are meant to end.

use std::{
    fs,
    path::Path,
    time::{Duration, SystemTime},
};

use holdfast_client::{
    Client, ClientKey, ClientOptions, Context, Report, Subject, WatchOptions, identity::Renewal,
    internal::MemberFile,
};
use holdfast_tests::{
    harness::{Cluster, wait},
    operator::Operator,
};

use super::{TIMEOUT, backdate, start};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// A context whose certificate the cluster does not list, as from an earlier release.
async fn issued_ago(cluster: &Cluster, name: &str, days_ago: u32, valid_days: u32) -> Operator {
    let client = Operator::of(cluster)
        .create(&format!("identity issue {name} --role reader"))
        .await;
    backdate(
        &client.context,
        cluster,
        name,
        DAY * days_ago,
        DAY * valid_days,
    );
    client
}

fn days_left(context: &Path) -> u64 {
    let (_, end) = Context::load(context).unwrap().validity().unwrap();
    end.duration_since(SystemTime::now())
        .unwrap_or_default()
        .as_secs()
        / DAY.as_secs()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_renewed_until_the_grace_period_ends_but_not_short_or_revoked_ones() {
    let (cluster, admin) = start(1).await;
    for (name, days_ago, left) in [
        ("young", 100, 264),
        ("due", 300, 364),
        ("was-off", 365 + 89, 364),
    ] {
        let client = issued_ago(&cluster, name, days_ago, 365).await;
        client.ok("list").await;
        assert_eq!(days_left(&client.context), left, "{name}");
    }
    let short = issued_ago(&cluster, "short", 80, 90).await;
    assert!(short.run("list").await.stderr.contains("temporary"));
    assert_eq!(days_left(&short.context), 9);
    for (name, days_ago, valid_days, why) in [
        ("late", 365 + 91, 365, "90 days"),
        ("ended", 91, 90, "temporary"),
    ] {
        let client = issued_ago(&cluster, name, days_ago, valid_days).await;
        client.run("list").await.fails(1, &["expired", why]);
    }
    let fleet = admin.run("fleet").await.stdout;
    assert!(
        fleet.contains("client/late") && fleet.contains("expired at"),
        "{fleet}"
    );
    assert!(!fleet.contains("client/was-off"), "{fleet}");

    let stolen = issued_ago(&cluster, "stolen", 366, 365).await;
    admin
        .ok("identity revoke stolen --certificate all --yes")
        .await;
    stolen.run("list").await.fails(1, &["revoked"]);
    admin.create("identity issue stolen").await.ok("list").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_whose_context_cannot_be_written_keeps_its_renewal_elsewhere() {
    let (cluster, _) = start(1).await;
    let file = issued_ago(&cluster, "service", 370, 365).await.context;
    let context = Context {
        file: None,
        ..Context::load(file).unwrap()
    };
    let state = cluster.folder().join("state");
    let start = || {
        let client = Client::lazy(&context, ClientOptions::default()).unwrap();
        client.remember_members(MemberFile::new(&context.cluster, [state.clone()]));
        client
    };
    let is_valid =
        |client: &Client| client.certificate_expiry().unwrap() > SystemTime::now() + 300 * DAY;
    let client = start();
    assert!(!is_valid(&client));
    let options = WatchOptions {
        snapshot: true,
        ..WatchOptions::default()
    };
    client.watch("a/", options).next().await.unwrap();
    client.get("a/b").await.unwrap();

    assert!(is_valid(&start()));
    // Whoever can write to the folder must not choose the CA.
    for file in fs::read_dir(&state)
        .unwrap()
        .map(|file| file.unwrap().path())
    {
        fs::write(&file, fs::read_to_string(&file).unwrap() + "\n").unwrap();
    }
    assert!(!is_valid(&start()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_follow_a_planned_ca_replacement_which_waits_for_those_that_are_off() {
    let (cluster, admin) = start(3).await;
    let running = admin.create("identity issue running --role reader").await;
    let temporary = admin
        .create("identity issue guest --role reader --ttl 10d --temporary")
        .await;
    let off = admin.create("identity issue off --role reader").await;
    let gone = admin.create("identity issue gone --role reader").await;
    let client = Client::connect(&Context::load(&running.context).unwrap())
        .await
        .unwrap();
    let _mirror = client.mirror("a/").await.unwrap();
    let leaving = Client::connect(&Context::load(&gone.context).unwrap())
        .await
        .unwrap();
    let reporter = leaving.reporter("gone");
    reporter.tell(Report::applied(Subject::config("a/"), 0));
    wait::until_true("a report", TIMEOUT, || reporter.status().taken.is_some())
        .await
        .unwrap();
    drop((reporter, leaving));
    let token = admin.token("--role machine").await;

    let waiting = admin.run("ca replace --yes").await;
    assert!(
        waiting.stdout.contains("client/off") && !waiting.stdout.contains("client/running"),
        "{waiting:?}"
    );
    waiting.fails(1, &["still trusted"]);
    let during = admin.token("--role machine --uses 2").await;
    let before = admin
        .create(&format!("enroll --token {token} --name pc-1"))
        .await;
    for client in [&off, &temporary] {
        client.ok("list").await;
    }
    assert_eq!(days_left(&temporary.context), 9);
    let left = admin.json("ca show").await["rotation"]["clients_to_renew"].to_string();
    assert_eq!(left, r#"["client/gone"]"#);
    let renewed = Client::connect(&Context::load(&admin.context).unwrap())
        .await
        .unwrap();
    let generation = renewed
        .cluster()
        .ca()
        .await
        .unwrap()
        .rotation
        .unwrap()
        .generation;
    let refusal = renewed
        .cluster()
        .retire_authority(generation)
        .await
        .unwrap_err();
    assert!(refusal.to_string().contains("client/gone"), "{refusal}");
    admin.ok("ca replace --cut-off-clients").await;

    cluster.wait_until_converged().await.unwrap();
    client.get("a/b").await.unwrap();
    for client in [&running, &off, &temporary] {
        client.ok("list").await;
    }
    before.ok("put escrow/pc-1/a x").await;
    wait::until("the nodes to show the new CA", TIMEOUT, || async {
        let line = format!(
            "enroll --token {during} --name pc-2 --out {}",
            cluster.folder().join("pc-2").display()
        );
        (admin.run(&line).await.code == Some(0)).then_some(())
    })
    .await
    .unwrap();
    let fleet = admin.run("fleet").await.stdout;
    assert!(
        fleet.contains("client/gone") && fleet.contains("old CA"),
        "{fleet}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_of_an_earlier_release_stays_permanent_when_it_follows_the_ca() {
    let (cluster, admin) = start(1).await;
    let old = issued_ago(&cluster, "old", 100, 365).await;
    admin
        .run("ca replace --yes")
        .await
        .fails(1, &["still trusted"]);
    old.ok("list").await;
    admin.ok("ca replace").await;
    old.ok("list").await;
    let listed = cluster
        .client()
        .await
        .unwrap()
        .access()
        .certificates("client/old")
        .await
        .unwrap();
    assert_eq!(
        (days_left(&old.context), listed[1].validity),
        (264, 365 * DAY)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ca_replacement_waits_for_every_host_with_a_copy_of_a_context() {
    let (_cluster, admin) = start(1).await;
    let shared = admin.create("identity issue shared --role reader").await;
    let client = Client::connect(&Context::load(&shared.context).unwrap())
        .await
        .unwrap();
    for host in ["a/shop", "b/shop"] {
        let reporter = client.reporter(host);
        reporter.tell(Report::applied(Subject::config("a/"), 0));
        wait::until_true("a report", TIMEOUT, || reporter.status().taken.is_some())
            .await
            .unwrap();
    }
    drop(client);
    admin
        .run("ca replace --yes")
        .await
        .fails(1, &["still trusted"]);
    shared.ok("list").await;
    admin.run("ca replace").await.fails(1, &["still trusted"]);
    admin.ok("fleet forget a/ --instance b/shop").await;
    admin.ok("ca replace").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_short_certificates_displace_no_permanent_one_and_stay_temporary() {
    let (cluster, admin) = start(1).await;
    let access = cluster.client().await.unwrap().access();
    let permanent = admin.create("identity issue ci --role reader").await;
    let temporary = admin.create("identity issue ci --temporary --ttl 2d").await;
    let ids = async || {
        Vec::from_iter(
            access
                .certificates("client/ci")
                .await
                .unwrap()
                .iter()
                .map(|one| one.id),
        )
    };
    let first = ids().await;
    for _ in 0..64 {
        let request = ClientKey::generate().request();
        access
            .issue_with("ci", request, Some(3 * DAY), Renewal::Temporary)
            .await
            .unwrap();
    }
    assert!(ids().await.contains(&first[0]) && !ids().await.contains(&first[1]));
    // As after a restore, only the certificate knows what it is. Following a CA lists it again.
    admin
        .run("ca replace --yes")
        .await
        .fails(1, &["still trusted"]);
    temporary.ok("list").await;
    let listed = access
        .certificates("client/ci")
        .await
        .unwrap()
        .pop()
        .unwrap();
    assert_eq!((listed.id, listed.renewal), (first[1], Renewal::Temporary));
    permanent.ok("list").await;
}
