//! No command stores a single password as plaintext before it is told to.

use holdfast_client::{Client, Value};
use holdfast_tests::{
    harness::{Cluster, binaries, program},
    operator::Operator,
    recovery,
};
use tokio::process::Command;

async fn start() -> (Cluster, Operator, Client) {
    let cluster = Cluster::of(1).await.unwrap();
    let (admin, client) = (Operator::of(&cluster), cluster.client().await.unwrap());
    let shares = cluster.folder().join("shares");
    recovery::set_up(&admin.context, &shares).await.unwrap();
    (cluster, admin, client)
}

async fn value(client: &Client, key: &str) -> Option<Value> {
    client.get(key).await.unwrap()?.entry.value
}

/// A shell in which `$KVCTL edit` replaces `changeme`.
fn shell(admin: &Operator) -> Command {
    let mut shell = Command::new("sh");
    shell
        .env("KVCTL", binaries::kvctl())
        .env("HOLDFAST_CONTEXT", &admin.context)
        .env("VISUAL", "sed -i s/changeme/hunter2/")
        .env("SHELL", "/bin/sh")
        .arg("-c");
    shell
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_needs_an_option_for_the_first_password_of_a_key() {
    let (_cluster, admin, client) = start().await;
    for command in ["put", "create", "change propose"] {
        let refused = admin.run(&format!("{command} app/password hunter2")).await;
        assert!(!refused.stderr.contains("hunter2"), "{refused:?}");
        refused.fails(2, &["kvctl secret put app/password", "--plaintext"]);
    }
    let refused = admin
        .run("change propose app/password hunter2 --plaintext other")
        .await;
    refused.fails(2, &["looks like a secret"]);
    assert_eq!(admin.json("list --keys").await["count"], 0);

    admin
        .ok("change propose app/password hunter2 --plaintext")
        .await;
    admin.ok("create app/password hunter2 --plaintext").await;
    admin.ok("change propose app/password hunter3").await;
    admin.ok("put app/password hunter3").await;
    assert_eq!(value(&client, "app/password").await, Some("hunter3".into()));

    for placeholder in ["", "${PASSWORD}", "changeme"] {
        client.put("app/token", placeholder).await.unwrap();
        for command in ["put", "change propose"] {
            let refused = admin.run(&format!("{command} app/token hunter2")).await;
            refused.fails(2, &["looks like a secret"]);
        }
    }
    let edited = program::run(shell(&admin).arg("$KVCTL edit app/token")).await;
    edited.fails(2, &["looks like a secret"]);
    assert_eq!(value(&client, "app/token").await, Some("changeme".into()));
    admin.ok("put app/token changeme").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs script"]
async fn a_terminal_asks_and_recommends_encryption() {
    let (_cluster, admin, client) = start().await;
    // After `exec`, kvctl leads the process group, as it does in an interactive shell.
    let answer = async |line: &str, answer: &str| {
        let script = r#"echo "$1" | script -qec "exec $KVCTL $0" /dev/null"#;
        let said = program::run(shell(&admin).args([script, line, answer])).await;
        let said = said.success();
        assert!(
            said.contains("Encrypt it?") && !said.contains("hunter"),
            "{said}"
        );
    };
    answer("put app/pin 4711 --type integer", "").await;
    let pin = admin.json("secret get app/pin").await;
    assert!(
        pin["secret_type"] == "integer" && pin["value"] == "4711",
        "{pin}"
    );

    answer("create app/token changeme", "n").await;
    assert_eq!(value(&client, "app/token").await, Some("changeme".into()));
    answer("edit app/token", "y").await;
    assert_eq!(admin.ok("secret get app/token").await.trim(), "hunter2");

    answer("change propose app/password hunter3", "").await;
    let proposals = admin.ok("-o json list changes/").await;
    assert!(
        proposals.contains("app/password") && !proposals.contains("hunter3"),
        "{proposals}"
    );
}
