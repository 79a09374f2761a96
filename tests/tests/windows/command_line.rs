//! `kvctl`, and through it the SDK.

use std::{
    fs,
    process::Stdio,
    time::{Duration, SystemTime},
};

use holdfast_server::internal::identity::{CertificateAuthority, NodeKey, authority::to_pem};
use holdfast_tests::harness::{Process, http, ports};
use tokio::io::AsyncWriteExt as _;

use crate::{Node, cluster};

const DAY: Duration = Duration::from_hours(24);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: one node, and root"]
async fn keys_and_backups_are_private_and_foreign_folders_are_refused() {
    let (cluster, admin) = cluster(1).await;
    let node = Node::new(&cluster, "w1").await;
    node.line("kvctl put shop/größe 5").await.success();
    assert_eq!(admin.ok("get shop/größe").await.trim(), "5");
    node.line(r"kvctl backup create --out C:\all.backup")
        .await
        .success();
    admin.ok("role set shop --allow read:shop/").await;
    let token = admin.token("--role shop").await;
    let enrolled = node
        .line(&format!(
            r"kvctl enroll --token {token} --name reader --out C:\reader"
        ))
        .await
        .success();
    let context = enrolled.trim();
    let (key, certificate) = (
        context.replace(".toml", ".key"),
        context.replace(".toml", ".crt"),
    );
    // An old certificate is renewed by any command.
    let read = |file| fs::read_to_string(cluster.dir(0).join("tls").join(file)).unwrap();
    let authority = CertificateAuthority::load(&read("ca.crt"), &read("ca.key")).unwrap();
    let (old_key, issued) = (NodeKey::generate().unwrap(), SystemTime::now() - 300 * DAY);
    let old = authority.sign_client_for("reader", &old_key.public_key(), issued, 365 * DAY);
    let old = to_pem(&old.unwrap());
    node.write(&certificate, &old);
    node.write(&key, &old_key.to_pem());
    node.line(&format!("kvctl --context {context} get shop/größe"))
        .await
        .success();
    assert_ne!(node.read(&certificate), old);
    assert!(
        node.is_private(r"C:\all.backup") && node.is_private(&key) && !node.is_private(context)
    );

    std::os::unix::fs::chown(node.path(r"C:\reader"), Some(12_345), None).unwrap();
    node.write(r"C:\reader\kvagent.toml", "");
    for line in [
        r"kvctl backup create --out C:\reader\all.backup",
        &format!("kvctl --context {context} get shop/größe"),
        r"kvctl app add shop C:\reader",
        r"kvagent run --config C:\reader\kvagent.toml",
        r"kvagent exec --prefix shop/ --state C:\reader\state -- shop",
    ] {
        let refused = node.line(line).await;
        assert!(
            refused.code != Some(0) && refused.stderr.contains(r"C:\reader belongs to"),
            "{line}: {refused:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: one node"]
async fn a_prompt_hides_the_secret_and_the_console_answers() {
    let (cluster, admin) = cluster(1).await;
    let node = Node::new(&cluster, "w1").await;
    let screen = cluster.folder().join("screen");
    let mut terminal = tokio::process::Command::from(node.command("script"));
    terminal
        .args([
            "--quiet",
            "--flush",
            // Wine's console has its own echo. It turns that of the terminal off only at the first read, after the question.
            "--echo=never",
            "--command",
            "wine kvctl secret put shop/password",
        ])
        .arg(&screen);
    let mut terminal = terminal
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let shown = || fs::read_to_string(&screen).unwrap_or_default();
    node.until("the question", async || {
        shown().lines().skip(1).any(|it| it.contains("password"))
    })
    .await;
    terminal
        .stdin
        .as_mut()
        .unwrap()
        .write_all("größe-4711\rgröße-4711\r".as_bytes())
        .await
        .unwrap();
    node.until("the secret", async || {
        admin.run("secret get shop/password").await.stdout.trim() == "größe-4711"
    })
    .await;
    assert!(!shown().contains("4711"), "{}", shown());

    let [port] = ports::free();
    let (mut console, address) = (node.command("wine"), format!("127.0.0.1:{port}"));
    console.args([
        "kvctl",
        "console",
        "--no-browser",
        "--port",
        &port.to_string(),
    ]);
    let _console = Process::spawn(&mut console, &cluster.folder().join("console.log")).unwrap();
    let answers = async || {
        let answer =
            http::request_with(&address, "GET", "/", &format!("Host: {address}\r\n"), "").await;
        answer.is_ok_and(|(_, page)| page.contains("Holdfast"))
    };
    node.until("the console", answers).await;
}
