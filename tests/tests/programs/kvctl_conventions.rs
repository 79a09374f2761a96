//! What all commands of `kvctl` have in common: prefixes, `list` and `show`.

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, SystemTime},
};

use holdfast_client::{Report, ReportedOverride, Role, Subject};
use holdfast_tests::harness::{
    Cluster, Process, binaries,
    program::{ProgramOutput, kvctl},
    wait,
};
use serde_json::Value;

async fn run(context: &Path, line: &str) -> ProgramOutput {
    kvctl(context, &line.split(' ').collect::<Vec<_>>()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_include_the_key_itself_and_point_to_the_asterisk() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    for key in ["first", "app-2", "app", "apple", "app/a"] {
        client.put(key, "1").await.unwrap();
    }
    let admin = async |line: &str| run(&cluster.context_file(), line).await;
    for (line, printed) in [
        ("list --keys app", "app\napp/a\n"),
        ("list --keys --local --prefix app", "app\napp/a\n"),
        ("list --keys app/", "app/a\n"),
        ("list --keys app --revision 3", "app\n"),
        ("-q list nothing", ""),
        (
            "diff --prefix app 1 5",
            "app\n  + 1 (text)\napp/a\n  + 1 (text)\n",
        ),
        (
            "-o raw watch app --from 1 --count 2",
            "put\t3\tapp\t1\nput\t5\tapp/a\t1\n",
        ),
    ] {
        let ran = admin(line).await;
        assert_eq!(ran.stderr, "", "{line}");
        assert_eq!(ran.success(), printed, "{line}");
    }
    let page: Value = admin("-o json list app --limit 1").await.json();
    assert!(page["count"] == 2 && page["more"] == true, "{page}");
    assert!(
        page["entries"][0]["key"] == "app" && page["entries"][1].is_null(),
        "{page}"
    );

    for line in [
        "-o json list ap",
        "secret list ap",
        "diff --prefix ap 1 5",
        "delete --prefix ap",
        "rollback --prefix ap --to 1",
    ] {
        admin(line).await.fails(0, &["'ap*' selects 4 keys"]);
    }
    admin("export ap --format json").await.fails(1, &["'ap*'"]);
    let exported = admin("export app --format env --out -").await;
    assert_eq!(exported.stdout, "a='1'\n");
    exported.fails(0, &["the key app itself"]);
    let log = cluster.folder().join("watch.log");
    let mut watch = Command::new(binaries::kvctl());
    watch
        .args(["watch", "ap", "--context"])
        .arg(cluster.context_file());
    let _watch = Process::spawn(&mut watch, &log).unwrap();
    let is_advised = || fs::read_to_string(&log).unwrap().contains("'ap*'");
    wait::until_true("the advice", TIMEOUT, is_advised)
        .await
        .unwrap();

    // The right to read the folder is enough.
    let out = cluster.folder().join("app");
    admin("role set app --allow read:app/").await.success();
    let issue = [
        "identity",
        "issue",
        "app",
        "--role",
        "app",
        "--ttl",
        "1h",
        "--out",
        out.to_str().unwrap(),
    ];
    kvctl(&cluster.context_file(), &issue).await.success();
    let service = async |line: &str| run(&out.join("app.toml"), line).await.success();
    assert_eq!(service("list --keys app").await, "app/a\n");
    assert_eq!(
        service("diff --prefix app 1 5").await,
        "app/a\n  + 1 (text)\n"
    );
    let audit = admin("-o json audit list").await.success();
    assert!(!audit.contains(r#""allowed":false"#), "{audit}");
    assert_eq!(service("list --keys --local app").await, "app/a\n");
    assert_eq!(
        service("-o raw watch app --from 1 --count 1").await,
        "put\t5\tapp/a\t1\n"
    );

    // So is the right to read the key, without the keys between it and the folder.
    admin("role set app --allow read:app --deny read:app-")
        .await
        .success();
    let both = service("-o raw watch app --from 1 --count 2").await;
    assert!(
        both.contains("\tapp\t") && both.contains("\tapp/a\t"),
        "{both}"
    );

    admin("delete --prefix app")
        .await
        .fails(0, &["leave out --prefix"]);
    assert_eq!(admin("list --keys app").await.success(), "app\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_is_reached_beyond_the_size_of_one_response() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    for number in 0..7 {
        let value = "x".repeat(1_000_000);
        client.put(format!("large/{number}"), value).await.unwrap();
    }
    let page: Value = run(&cluster.context_file(), "-o json list large --limit 6")
        .await
        .json();
    assert_eq!(page["entries"].as_array().unwrap().len(), 6);
    assert!(page["count"] == 7 && page["more"] == true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signing_request_is_written_to_a_file() {
    let cluster = Cluster::of(1).await.unwrap();
    let shares = cluster.folder().join("shares");
    holdfast_tests::recovery::set_up(&cluster.context_file(), &shares)
        .await
        .unwrap();
    let file = cluster.folder().join("web.csr");
    let line = format!(
        "certificate request web --dns web.test --out {}",
        file.display()
    );
    assert_eq!(run(&cluster.context_file(), &line).await.success(), "");
    assert!(
        fs::read_to_string(file)
            .unwrap()
            .contains("CERTIFICATE REQUEST")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_and_show_select_items_and_change_nothing() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    let json =
        async |line: &str| -> Value { run(&context, &format!("-o json {line}")).await.json() };
    let client = cluster.client().await.unwrap();
    let reporter = client.reporter("i1");
    let mut overridden = Report::rejected(Subject::set("a", "shop/"), 1, 2, "why");
    overridden.override_in_use = Some(ReportedOverride {
        signer: "client/admin".to_owned(),
        expires: SystemTime::now() + Duration::from_secs(3_600),
        reason: "why".to_owned(),
    });
    reporter.tell(overridden);
    reporter.tell(Report::rejected(Subject::set("b", "web/"), 1, 2, "why"));
    assert!(reporter.sent(TIMEOUT).await);
    fs::write(
        cluster.dir(0).join("alert-commands.toml"),
        "[sms]\nexec = ['/bin/true']",
    )
    .unwrap();
    json("alert set chat command sms").await;
    json("alert set pager command sms").await;
    for (line, list, length) in [
        ("fleet list", "reports", 2),
        ("fleet -q list", "reports", 2),
        ("fleet show --prefix we*", "reports", 1),
        ("override list", "reports", 1),
        ("role show reader", "roles", 1),
        ("grant show admin", "grants", 1),
        ("member show n1", "members", 1),
        ("alert show chat", "receivers", 1),
    ] {
        assert_eq!(
            json(line).await[list].as_array().unwrap().len(),
            length,
            "{line}"
        );
    }
    for noun in [
        "role show",
        "grant show",
        "identity show",
        "member show",
        "backup show",
        "alert rule",
    ] {
        run(&context, &format!("{noun} absent"))
            .await
            .fails(1, &["absent"]);
    }
    run(&context, "fleet web/ forget --stale")
        .await
        .fails(2, &["after the command"]);

    json("alert rule chat --severity critical").await;
    assert_eq!(
        json("alert rule chat").await["rule"]["severity"],
        "critical"
    );
    json("alert rule chat --reset").await;
    assert_eq!(json("alert rule chat").await["rule"]["severity"], "warning");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_promotion_that_continues_has_an_unknown_outcome() {
    let mut cluster = Cluster::of(1).await.unwrap();
    let learner = cluster.add_node_as(Role::Learner).await.unwrap();
    cluster.stop(learner).unwrap();
    let ran = run(&cluster.context_file(), "member promote n2 --timeout 3s").await;
    assert!(!ran.stderr.contains("nothing was"), "{ran:?}");
    ran.fails(3, &["may still", "n2 is running"]);
    cluster.run(learner).unwrap();
    run(&cluster.context_file(), "member promote n2 --timeout 30s")
        .await
        .success();
}

const TIMEOUT: Duration = Duration::from_secs(30);
