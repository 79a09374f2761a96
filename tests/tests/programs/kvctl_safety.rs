//! `kvctl` loses, hides and destroys nothing by accident.

use std::path::Path;

use holdfast_tests::harness::{
    Cluster, binaries,
    program::{self, ProgramOutput, kvctl, kvctl_json, kvctl_with_input},
};
use tokio::process::Command;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_or_pipe_gets_the_whole_value() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    let certificate = format!("-----BEGIN\n{}\n\tend\n", "x".repeat(1_000));
    kvctl_with_input(&context, &["put", "tls/cert", "-"], certificate.as_bytes())
        .await
        .success();
    let read = kvctl(&context, &["get", "tls/cert"]).await.success();
    assert_eq!(read, certificate);
    let listed = kvctl(&context, &["list"]).await.success();
    assert!(listed.contains(&"x".repeat(1_000)), "{listed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_without_room_keeps_the_previous_one() {
    let cluster = Cluster::of(1).await.unwrap();
    let (context, file) = (cluster.context_file(), cluster.folder().join("app.env"));
    let script =
        r#"trap '' XFSZ; ulimit -f 1; exec "$0" --context "$1" export app --format env --out "$2""#;
    let large = "x".repeat(2_000);
    for (value, code, kept) in [
        ("one", 0, "one"),
        ("three", 0, "three"),
        (&large, 1, "three"),
        ("a", 0, "a"),
    ] {
        kvctl(&context, &["put", "app/A", value]).await.success();
        let mut export = Command::new("sh");
        export
            .args(["-c", script])
            .args([&binaries::kvctl(), &context, &file]);
        assert_eq!(program::run(&mut export).await.code, Some(code));
        assert_eq!(
            std::fs::read_to_string(&file).unwrap(),
            format!("A={kept}\n")
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn put_keeps_the_type_of_a_key() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    for arguments in [
        &["put", "a", "30", "--type", "integer"][..],
        &["put", "a", "45"],
    ] {
        kvctl(&context, arguments).await.success();
    }
    let read = kvctl_json(&context, &["get", "a"]).await;
    assert_eq!(read["type"], "integer");
    assert_eq!(read["value"], 45);
    kvctl(&context, &["put", "a", "soon"]).await.fails(
        2,
        &["a has the type integer", "--type", "nothing was written"],
    );
    let text = ["put", "a", "soon", "--type", "text"];
    kvctl(&context, &text).await.success();
    // Text that happens to be valid base64 is stored as it is.
    for arguments in [
        &["put", "b", "AAEC", "--type", "bytes"][..],
        &["put", "b", "test"],
    ] {
        kvctl(&context, arguments).await.success();
    }
    assert_eq!(kvctl(&context, &["get", "b"]).await.success(), "test");
    assert_eq!(kvctl_json(&context, &["get", "b"]).await["type"], "bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prefix_selects_a_folder_and_a_dry_run_changes_nothing() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    for key in ["app/a", "app/b", "apple/c"] {
        kvctl(&context, &["put", key, "1"]).await.success();
    }
    let keys = async |arguments: &[&str]| kvctl(&context, arguments).await.success();
    let dry = ["delete", "--prefix", "app", "--dry-run"];
    assert_eq!(keys(&dry).await, "app/a\napp/b\n");
    assert_eq!(
        keys(&["ls", "--keys", "app*"]).await,
        "app/a\napp/b\napple/c\n"
    );
    assert_eq!(keys(&["ls", "--keys", "app"]).await, "app/a\napp/b\n");

    let put = kvctl_json(&context, &["put", "app/a", "2"]).await;
    let before = (put["revision"].as_u64().unwrap() - 1).to_string();
    let rollback = ["rollback", "app", "--prefix", "--to", &before, "--dry-run"];
    let shown = keys(&rollback).await;
    assert_eq!(shown, "app/a\n  - 2\n  + 1\n");
    assert_eq!(keys(&["get", "app/a"]).await, "2\n");

    kvctl(&context, &["rm", "--prefix", "app"]).await.success();
    assert_eq!(keys(&["ls", "--keys"]).await, "apple/c\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_cannot_be_undone_needs_a_confirmation() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    for arguments in [["identity", "revoke", "shop"], ["member", "remove", "n1"]] {
        // An answer in a pipe is no confirmation either.
        let ran = kvctl_with_input(&context, &arguments, b"n\n").await;
        ran.fails(2, &["--yes", "nothing was changed"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn notes_cannot_forge_lines_or_control_the_terminal() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    let note = "why\n2  forged\u{1b}[2J";
    kvctl(&context, &["put", "a", "1", "--note", note])
        .await
        .success();
    for arguments in [
        &["get", "a"][..],
        &["history", "a"],
        &["explain", "a"],
        &["watch", "--from", "1", "--count", "1"],
    ] {
        let ProgramOutput { stdout, stderr, .. } = kvctl(&context, arguments).await;
        let said = stdout + &stderr;
        assert!(said.contains("forged"), "{arguments:?}: {said}");
        assert!(!said.contains('\u{1b}'), "{arguments:?}: {said}");
        assert!(!said.contains("\n2  forged"), "{arguments:?}: {said}");
    }
}

async fn edit(context: &Path, editor: &str) -> ProgramOutput {
    let mut command = Command::new(binaries::kvctl());
    command
        .env("HOLDFAST_CONTEXT", context)
        .env_remove("VISUAL")
        .env("EDITOR", editor)
        .args(["edit", "app/limit"]);
    program::run(&mut command).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edited_value_is_checked_and_written_once() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    let put = ["put", "app/limit", "30", "--type", "integer"];
    kvctl(&context, &put).await.success();
    let edited = edit(&context, "sed -i s/30/45/").await.success();
    assert_eq!(edited, "app/limit\n  - 30\n  + 45\n");
    edit(&context, "true").await.success();
    let script = cluster.folder().join("mode.sh");
    std::fs::write(&script, r#"stat -c %a "$(dirname "$1")""#).unwrap();
    let mode = edit(&context, &format!("sh {}", script.display())).await;
    assert_eq!(mode.success(), "700\n");
    edit(&context, "false")
        .await
        .fails(1, &["nothing was written"]);
    edit(&context, "no-such-editor")
        .await
        .fails(2, &["$EDITOR"]);
    edit(&context, "sed -i s/45/soon/")
        .await
        .fails(2, &["the edited text is in", "not a 64-bit integer"]);
    let read = kvctl_json(&context, &["get", "app/limit"]).await;
    assert_eq!((&read["value"], &read["version"]), (&45.into(), &2.into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn status_waits_until_the_cluster_is_healthy() {
    let mut cluster = Cluster::start().await.unwrap();
    let context = cluster.context_file();
    cluster.kill(2);
    let wait = |timeout| ["status", "--wait", "healthy", "--timeout", timeout];
    kvctl(&context, &wait("2s"))
        .await
        .fails(1, &["not healthy", "n3"]);
    cluster.run(2).unwrap();
    kvctl(&context, &wait("60s")).await.success();
    let version = kvctl(&context, &["version"]).await.success();
    assert!(version.starts_with("kvctl 0."), "{version}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refreshed_context_works_without_its_first_node() {
    let mut cluster = Cluster::start().await.unwrap();
    let context = cluster.context_file();
    let shown = kvctl_json(&context, &["context", "show"]).await;
    assert_eq!(shown["endpoints"], serde_json::json!([cluster.address(0)]));
    kvctl(&context, &["context", "refresh"]).await.success();
    let folder = cluster.folder().join("shop");
    let issue = ["identity", "issue", "shop", "--role", "reader", "--out"];
    let issue = [&issue[..], &[folder.to_str().unwrap()]].concat();
    kvctl(&context, &issue).await.success();
    kvctl(&context, &["put", "a", "1"]).await.success();

    // Like a tunnel, this is the address of no member.
    let tunnel = cluster.address(1).replace("127.0.0.1", "localhost");
    let refreshed = kvctl_json(&context, &["context", "refresh", "--endpoint", &tunnel]).await;
    assert_eq!(refreshed["endpoints"][0], tunnel);
    let nobody = cluster.folder().join("nobody");
    let stranger = [
        "identity",
        "issue",
        "nobody",
        "--out",
        nobody.to_str().unwrap(),
    ];
    kvctl(&context, &stranger).await.success();
    let wait = ["status", "--wait", "healthy", "--timeout", "3s"];
    let unseen = kvctl(&nobody.join("nobody.toml"), &wait).await;
    unseen.fails(1, &["not healthy", "has no role"]);

    cluster.kill(0);
    let reduced = kvctl(&nobody.join("nobody.toml"), &["status"]).await;
    assert!(
        reduced.stderr.contains("has no role") && reduced.stdout.contains("n1 is down"),
        "{reduced:?}"
    );
    for context in [context, folder.join("shop.toml")] {
        assert_eq!(kvctl(&context, &["get", "a"]).await.success(), "1\n");
    }
}
