//! `kvctl secret` and `kvctl keyring` against real nodes.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_client::{MirrorOptions, MirrorReveal};
use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions,
        program::{kvctl, kvctl_json, kvctl_with_input},
        wait,
    },
    recovery,
};
use serde_json::json;

/// `kvctl secret put KEY -`.
async fn put(context: &Path, key: &str, secret: &str) {
    kvctl_with_input(context, &["secret", "put", key, "-"], secret.as_bytes())
        .await
        .success();
}

async fn opened(context: &Path, key: &str) -> String {
    kvctl(context, &["secret", "get", key]).await.success()
}

/// Creates a recovery key with a threshold of 2 of 3 shares. Returns the files of the shares.
async fn init_recovery(cluster: &Cluster) -> Vec<PathBuf> {
    recovery::allow_reveals(&cluster.context_file()).await;
    let out = cluster.folder().join("shares");
    let made = kvctl_json(
        &cluster.context_file(),
        &[
            "keyring",
            "init-recovery",
            "--shares",
            "3",
            "--threshold",
            "2",
            "--out",
            out.to_str().unwrap(),
        ],
    )
    .await;
    let files = made["files"].as_array().unwrap().iter();
    files.map(|file| file.as_str().unwrap().into()).collect()
}

async fn verify_recovery(cluster: &Cluster, files: &[PathBuf]) {
    let files: Vec<_> = files.iter().map(|file| file.to_str().unwrap()).collect();
    let arguments = [&["keyring", "verify-recovery", "--share"], &files[..]].concat();
    kvctl(&cluster.context_file(), &arguments).await.success();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_secret_is_accepted_before_recovery_was_tested() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    let refused = kvctl_with_input(&context, &["secret", "put", "s/a", "-"], b"hunter2").await;
    assert!(!refused.stderr.contains("hunter2"), "{refused:?}");
    refused.fails(1, &["no_keyring"]);
    let shares = init_recovery(&cluster).await;
    kvctl_with_input(&context, &["secret", "put", "s/a", "-"], b"hunter2")
        .await
        .fails(1, &["no_keyring"]);
    let one = shares[0].to_str().unwrap();
    kvctl(&context, &["keyring", "verify-recovery", "--share", one])
        .await
        .fails(1, &["was not verified"]);
    assert_eq!(
        kvctl_json(&context, &["keyring", "status"]).await["accepts_secrets"],
        false
    );
    verify_recovery(&cluster, &shares[1..]).await;
    let status = kvctl_json(&context, &["keyring", "status"]).await;
    assert_eq!(status["accepts_secrets"], true, "{status}");
    assert_eq!(status["recovery"]["threshold"], 2);
    put(&context, "s/a", "hunter2").await;
    assert_eq!(opened(&context, "s/a").await, "hunter2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secrets_are_written_revealed_listed_and_destroyed() {
    let cluster = Cluster::of(3).await.unwrap();
    let context = cluster.context_file();
    let shares = init_recovery(&cluster).await;
    verify_recovery(&cluster, &shares[..2]).await;

    for (key, why) in [
        ("s/a@web3", "would override no setting"),
        ("s/", "is a folder"),
    ] {
        let put = ["secret", "put", key, "-"];
        kvctl_with_input(&context, &put, b"first")
            .await
            .fails(2, &[why]);
        let generate = ["secret", "generate", key];
        kvctl(&context, &generate).await.fails(2, &[why]);
    }
    put(&context, "s/a", "first").await;
    let first =
        kvctl_json(&context, &["secret", "list"]).await["entries"][0]["revision"].to_string();
    put(&context, "s/a", "second").await;
    kvctl_with_input(
        &context,
        &["secret", "put", "s/a", "-", "--if-revision", &first],
        b"third",
    )
    .await
    .fails(1, &["nothing was written"]);
    assert_eq!(opened(&context, "s/a").await, "second");
    let older = kvctl(&context, &["secret", "get", "s/a", "--revision", &first]).await;
    assert_eq!(older.success(), "first");
    kvctl(
        &context,
        &["secret", "generate", "s/b", "--alphabet", "hex"],
    )
    .await
    .success();
    assert_eq!(opened(&context, "s/b").await.len(), 32);

    let listed = kvctl_json(&context, &["secret", "list", "s/"]).await;
    assert_eq!(listed["count"], 2, "{listed}");
    assert_eq!(listed["entries"][0]["author"], "client/admin");
    let history = kvctl_json(&context, &["secret", "history", "s/a"]).await;
    assert_eq!(
        history["versions"].as_array().unwrap().len(),
        2,
        "{history}"
    );
    let plain = kvctl_json(&context, &["list", "s/"]).await;
    assert_eq!(plain["entries"][0]["type"], "secret");
    assert_eq!(plain["entries"][0]["value"], json!(null));
    kvctl(&context, &["get", "s/a"])
        .await
        .fails(1, &["kvctl secret get s/a"]);
    kvctl(&context, &["put", "s/a", "plain"])
        .await
        .fails(1, &["--replace-secret"]);

    kvctl(
        &context,
        &["secret", "destroy", "s/a", "--revision", &first, "--yes"],
    )
    .await
    .success();
    kvctl(&context, &["secret", "get", "s/a", "--revision", &first])
        .await
        .fails(1, &[]);
    assert_eq!(opened(&context, "s/a").await, "second");
    kvctl(&context, &["secret", "destroy", "s/a", "--yes"])
        .await
        .success();
    kvctl(&context, &["secret", "get", "s/a"])
        .await
        .fails(1, &[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_plaintext_of_a_later_secret_can_be_removed_from_the_history() {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let context = cluster.context_file();
    let shares = init_recovery(&cluster).await;
    verify_recovery(&cluster, &shares[..2]).await;
    let history = async || {
        let shown = kvctl(&context, &["-o", "json", "history", "s/token"]).await;
        shown.success()
    };
    for value in ["hunter1", "hunter2"] {
        kvctl(&context, &["put", "s/token", value, "--plaintext"])
            .await
            .success();
    }
    let put = kvctl_with_input(&context, &["secret", "put", "s/token", "-"], b"hunter2").await;
    assert!(!put.stderr.contains("warning"), "{put:?}");
    let concealed = history().await;
    assert!(!concealed.contains("hunter"), "{concealed}");
    let first = ["secret", "get", "s/token", "--revision", "1"];
    assert_eq!(kvctl(&context, &first).await.success().trim(), "hunter1");

    let with_override = ["secret", "put", "s/token@role:test", "-"];
    for value in [b"test1", b"test2"] {
        kvctl_with_input(&context, &with_override, value)
            .await
            .success();
    }
    let forget = ["secret", "put", "s/token", "-", "--forget-history"];
    kvctl_with_input(&context, &forget, b"hunter3")
        .await
        .success();
    kvctl(&context, &first).await.fails(1, &["no longer kept"]);
    let kept = kvctl_json(&context, &["secret", "history", "s/token@role:test"]).await;
    assert_eq!(kept["versions"].as_array().unwrap().len(), 2, "{kept}");
    assert_eq!(opened(&context, "s/token").await, "hunter3");
    // Later versions are kept as usual.
    let again = ["secret", "put", "s/token", "-"];
    kvctl_with_input(&context, &again, b"hunter4")
        .await
        .success();
    let versions = kvctl_json(&context, &["secret", "history", "s/token"]).await;
    assert_eq!(
        versions["versions"].as_array().unwrap().len(),
        2,
        "{versions}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_key_rotation_covers_every_version_and_survives_a_failover() {
    let mut cluster = Cluster::of(3).await.unwrap();
    let context = cluster.context_file();
    let shares = init_recovery(&cluster).await;
    verify_recovery(&cluster, &shares[..2]).await;
    for number in 0..20 {
        put(
            &context,
            &format!("s/{number}"),
            &format!("secret {number}"),
        )
        .await;
    }
    let rotate = ["keyring", "rotate", "--reason", "a drill", "--wait"];
    let rotated = kvctl_json(&context, &rotate).await;
    assert_eq!(
        (&rotated["complete"], &rotated["secrets"]),
        (&json!(true), &json!(20))
    );
    let status = kvctl_json(&context, &["keyring", "status"]).await;
    let counts: Vec<_> = status["epochs"]
        .as_array()
        .unwrap()
        .iter()
        .map(|epoch| epoch["secrets"].as_u64().unwrap())
        .collect();
    assert_eq!(counts.last(), Some(&20), "{status}");
    assert_eq!(counts.iter().sum::<u64>(), 20, "{status}");
    let client = cluster.client().await.unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    cluster.kill(leader);
    for number in 0..20 {
        let revealed = client
            .secrets()
            .reveal(format!("s/{number}").as_str())
            .await
            .unwrap();
        assert_eq!(revealed.secret.text().unwrap(), format!("secret {number}"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_keeps_secrets_with_all_servers_down() {
    let mut cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    let shares = init_recovery(&cluster).await;
    verify_recovery(&cluster, &shares[..2]).await;
    put(&context, "s/a", "first").await;
    let client = cluster.client().await.unwrap();
    let options = MirrorOptions {
        reveal: Some(MirrorReveal {
            reason: "a test".to_owned(),
        }),
        ..MirrorOptions::default()
    };
    let mirror = client.mirror_with("s/", options).await.unwrap();
    let text = || {
        mirror
            .secret("s/a")
            .map(|kept| kept.secret().text().unwrap().to_owned())
    };
    assert_eq!(text().as_deref(), Some("first"));
    put(&context, "s/a", "second").await;
    wait::until_true("the new version", Duration::from_secs(10), || {
        text().as_deref() == Some("second")
    })
    .await
    .unwrap();
    cluster.kill_all();
    assert_eq!(text().as_deref(), Some("second"));
    for file in shares {
        fs::remove_file(file).unwrap();
    }
}
