//! No command stores a password of a file before it is told how.

use std::fs;

use holdfast_tests::{harness::Cluster, operator::Operator, recovery};

use super::import;

const FILE: &str = "password: 1.0\nport: 1\nusers:\n- {name: a, password: hunter2}\nurl: postgres://a:hunter2@db\n";

const LESS_OBVIOUS: &str = r#"
TokenKey: a phrase that nobody guesses
Jwt: {SecurityKey: the_key_of_this_shop}
passwords: {app: five words for one login}
smtp: {password: "${SMTP_PASSWORD:Winter2031!}"}
blob: https://files.example/a?sv=2024-01-01&sig=Zm9yIHRoaXMgdGVzdCBvbmx5MTIzNA%3D%3D
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_is_refused_with_both_ways_on() {
    let cluster = Cluster::of(1).await.unwrap();
    let operator = Operator::of(&cluster);
    let shares = cluster.folder().join("shares");
    recovery::set_up(&operator.context, &shares).await.unwrap();
    let path = cluster.folder().join("a.yaml");
    fs::write(&path, FILE).unwrap();
    let advice = [
        "f/password, f/url, f/users",
        "--secret password --secret url --secret users",
        "--plaintext password --plaintext url --plaintext users",
    ];
    for command in [
        "import --prefix f",
        "import --prefix f --sync --yes",
        "import --prefix f --dry-run",
        "change propose --prefix f --file",
        "rollout start f --file",
    ] {
        let ran = operator.run(&format!("{command} {}", path.display())).await;
        assert!(!format!("{ran:?}").contains("hunter2"), "{ran:?}");
        assert!(advice.iter().all(|it| ran.stderr.contains(it)), "{ran:?}");
        ran.fails(2, &["nothing was written"]);
    }
    let refused = import(&cluster, "a.yaml", FILE, &["--secret", "*password*"]).await;
    refused.fails(2, &["inside of users", "--secret", "pattern 'users'"]);
    assert_eq!(operator.json("list f/").await["count"], 0);

    let both = ["--secret=password", "--secret=users", "--plaintext=*"];
    import(&cluster, "a.yaml", FILE, &both).await.success();
    assert_eq!(operator.ok("secret get f/password").await.trim(), "1.0");
    operator.run("get f/users").await.fails(1, &["is a secret"]);
    assert!(operator.ok("get f/url").await.contains("hunter2"));

    let refused = import(&cluster, "b.yaml", LESS_OBVIOUS, &[]).await;
    refused.fails(
        2,
        &["f/Jwt/SecurityKey, f/TokenKey, f/blob, f/passwords/app, f/smtp/password."],
    );

    // Only a new password needs a new decision.
    import(&cluster, "a.yaml", FILE, &both[..2]).await.success();
    let changed = FILE.replace("hunter2", "hunter3");
    let options = [both[0], both[1], "--update-secrets=*"];
    let refused = import(&cluster, "a.yaml", &changed, &options).await;
    refused.fails(2, &["secrets: f/url."]);
}
