//! What helps someone who does not know `kvctl` yet.

use std::{fs, os::unix::fs::PermissionsExt as _};

use holdfast_tests::{
    harness::{Cluster, binaries, program, wait},
    operator::Operator,
    recovery,
};
use serde_json::json;

async fn start() -> (Cluster, Operator) {
    let cluster = Cluster::of(1).await.unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    let admin = Operator::of(&cluster);
    (cluster, admin)
}

async fn accept_secrets(cluster: &Cluster) {
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn granting_one_rule_grants_nothing_else() {
    let (_cluster, admin) = start().await;
    let alice = admin.create("identity issue alice").await;
    admin.ok("put bank/a 1").await;
    admin.ok("grant add alice --allow read:bank/").await;
    let (one_more, advice) = (
        "grant add alice --allow read:shop/",
        ["kvctl role remove own-alice"],
    );

    admin.ok("grant add bob own-alice").await;
    admin.run(one_more).await.fails(1, &advice);
    admin.ok("grant remove bob own-alice").await;

    admin.ok("grant remove alice own-alice").await;
    admin.run(one_more).await.fails(1, &advice);
    admin.ok("role remove own-alice").await;
    admin.ok(one_more).await;
    alice.ok("list shop/").await;
    alice.run("get bank/a").await.fails(1, &["may not"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_in_a_denial_grants_the_right() {
    let (_cluster, admin) = start().await;
    let alice = admin.create("identity issue alice").await;
    assert_eq!(alice.json("whoami").await["identity"], "client/alice");
    admin.ok("put shop/a 1").await;
    for command in [
        "get shop/a",
        "put shop/a 2",
        "list bank/",
        "delete shop/a",
        "backup list",
    ] {
        let denial = alice.run(command).await.stderr;
        let grant = denial.split('`').find_map(|it| it.strip_prefix("kvctl "));
        admin
            .ok(&grant
                .unwrap_or_else(|| panic!("{denial}"))
                .replace('\'', ""))
            .await;
        alice.ok(command).await;
    }
    alice
        .run("get shop/b")
        .await
        .fails(1, &["--allow 'read:shop/b'"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn create_replaces_nothing() {
    let (cluster, admin) = start().await;
    assert!(
        admin
            .run("status")
            .await
            .stderr
            .contains("secrets cannot be stored yet")
    );
    accept_secrets(&cluster).await;
    assert!(!admin.run("status").await.stderr.contains("secrets"));
    for command in [
        "create a 1",
        "secret create b --insecure-argv 1",
        "role create c --allow read:c/",
        "certificate create d --dns d.example",
        "alert create e webhook http://127.0.0.1:1/",
    ] {
        admin.ok(command).await;
        admin.run(command).await.fails(1, &["nothing was"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_history_of_a_prefix_includes_deleted_keys() {
    let (_cluster, admin) = start().await;
    for command in [
        "put app/a 1",
        "put app/db/b 2",
        "put app-2/c 3",
        "delete app/db/b",
        "put app/a 4",
    ] {
        admin.ok(command).await;
    }
    let keys = async |command| {
        let history = admin.json(command).await;
        let versions = history["versions"].as_array().unwrap().iter();
        json!([
            Vec::from_iter(versions.map(|it| &it["key"])),
            history["more"]
        ])
    };
    assert_eq!(
        keys("history app/").await,
        json!([["app/a", "app/db/b", "app/db/b", "app/a"], false])
    );
    assert_eq!(
        keys("history app --limit 2").await,
        json!([["app/a", "app/db/b"], true])
    );
    admin.run("history none/").await.fails(1, &["no versions"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_key_that_is_another_spelling_gets_a_warning() {
    let (cluster, admin) = start().await;
    admin.ok("put app/server/port 80").await;
    admin.ok("put app/hosts/10.1.11 a").await;
    for (key, warns) in [
        ("app/server.port", true),
        ("app/server.port", false),
        ("app/ServerPort", true),
        ("app/hosts/10.11.1", false),
        ("\u{feff}app/server/port", true),
        ("app/caf\u{e9}", false),
        ("app/cafe\u{301}", true),
        ("app/m\u{43e}de", false),
        ("app/mode", true),
    ] {
        let said = admin.run(&format!("put {key} 1")).await.stderr;
        assert_eq!(said.contains("another spelling of"), warns, "{key}: {said}");
    }

    let file = cluster.folder().join("app.env");
    fs::write(&file, "MODE=hidden").unwrap();
    let import = format!(
        "import {} --prefix app --secret mode --dry-run",
        file.display()
    );
    let said = admin.run(&import).await.stderr;
    assert!(said.contains("app/MODE is another spelling"), "{said}");

    let said = admin.run("export app --format env").await.stderr;
    let warning = said.lines().find(|it| it.contains("a shell")).unwrap();
    assert!(
        warning.contains("server.port") && !warning.contains("server/port"),
        "{said}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_pass_through_pipes() {
    let (cluster, admin) = start().await;
    admin.ok("put shop/mode live").await;
    let script = r#"
        kvctl() { "$KVCTL" --context "$CONTEXT" "$@"; }
        kvctl backup create --out - | "$KVD" verify-backup -
        "$KVD" verify-backup - --shares-file - 2>refusal || grep both refusal
        "$KVD" restore --from <(kvctl backup fetch --out -) --dir restored
        kvctl delete shop/mode
        kvctl backup fetch --out /dev/fd/3 3>&1 >/dev/null | kvctl backup restore - --prefix shop
        kvctl get shop/mode | grep live
        if kvctl backup fetch --out - >/dev/full; then exit 1; fi
        kvctl keyring init-recovery --shares 3 --threshold 2 >printed
        kvctl backup create --out - | "$KVD" verify-backup - --shares-file printed
    "#;
    let mut shell = tokio::process::Command::new("bash");
    shell
        .args(["-exo", "pipefail", "-c", script])
        .current_dir(cluster.folder().path());
    shell
        .env("KVCTL", binaries::kvctl())
        .env("KVD", binaries::kvd());
    program::run(shell.env("CONTEXT", cluster.context_file()))
        .await
        .success();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn a_certificate_that_only_encrypts_keeps_its_keys_without_a_purpose() {
    let (cluster, admin) = start().await;
    accept_secrets(&cluster).await;
    let import = async |name: &str, extension: &str| {
        let options = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=data -keyout - -addext keyUsage=keyAgreement";
        let mut openssl = tokio::process::Command::new("openssl");
        openssl
            .args(options.split(' '))
            .args(["-addext", extension]);
        let file = cluster.folder().join("data.pem");
        fs::write(&file, program::run(&mut openssl).await.success()).unwrap();
        admin
            .run(&format!(
                "certificate import {name} --file {}",
                file.display()
            ))
            .await
    };
    for _ in 0..2 {
        import("data", "extendedKeyUsage=emailProtection")
            .await
            .success();
    }
    assert!(
        admin
            .ok("list certificates/data/")
            .await
            .contains("previous")
    );
    let unclear = import("other", "extendedKeyUsage=serverAuth").await;
    assert!(
        unclear.stderr.contains("--purpose encryption"),
        "{unclear:?}"
    );
    let replaced = import("other", "extendedKeyUsage=serverAuth").await;
    assert!(
        replaced.stderr.contains("import the earlier version"),
        "{replaced:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copy_command_of_backups_runs_on_demand() {
    let (cluster, admin) = start().await;
    admin
        .run("backup create --copy")
        .await
        .fails(1, &["no copy command"]);
    let (file, target) = (
        cluster.dir(0).join("backup-commands.toml"),
        cluster.folder().join("copies"),
    );
    let command = format!("cp \"$HOLDFAST_BACKUP\" {}/", target.display());
    fs::write(&file, format!("[away]\nexec = ['sh', '-c', '{command}']\n")).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    admin
        .run("backup create --copy")
        .await
        .fails(1, &["was not copied", "away"]);
    fs::create_dir(&target).unwrap();
    let created = admin.json("backup create --copy").await;
    assert_eq!(created["copied"], json!(["away"]));
    assert!(target.join(created["name"].as_str().unwrap()).exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_whose_keys_were_rolled_back_is_reported_until_it_is_issued_again() {
    let (cluster, admin) = start().await;
    accept_secrets(&cluster).await;
    let first = admin.json("certificate issue web --dns a.example").await;
    admin.ok("certificate issue web --dns b.example").await;
    assert_eq!(admin.finding("certificate-not-renewed").await, None);
    admin
        .ok(&format!(
            "rollback --prefix certificates/web/ --to {}",
            first["revision"]
        ))
        .await;
    let finding = admin.finding("certificate-not-renewed").await.unwrap();
    admin.follow_advice(&finding).await.success();
    assert_eq!(admin.finding("certificate-not-renewed").await, None);
    admin.ok("certificate renew web").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs script"]
async fn only_a_typed_command_asks_about_passwords_and_about_many_keys() {
    let (cluster, admin) = start().await;
    accept_secrets(&cluster).await;
    let settings = String::from_iter((0..11).map(|number| format!("KEY{number}=1\n")));
    fs::write(
        cluster.folder().join("a.env"),
        format!("{settings}PASSWORD=hunter2\n"),
    )
    .unwrap();
    // After `exec`, kvctl leads the process group, as it does in an interactive shell.
    let on_terminal = async |line: &str, answer: &str| {
        let mut shell = tokio::process::Command::new("sh");
        shell.args([
            "-c",
            r#"echo "$1" | script -qec "$0" /dev/null"#,
            line,
            answer,
        ]);
        shell
            .env("KVCTL", binaries::kvctl())
            .env("HOLDFAST_CONTEXT", &admin.context)
            .env("SHELL", "/bin/sh");
        program::run(shell.current_dir(cluster.folder().path()))
            .await
            .stdout
    };
    let said = on_terminal("exec $KVCTL import a.env --prefix typed", "").await;
    assert!(said.contains("Encrypt them?"), "{said}");
    admin
        .run("get typed/PASSWORD")
        .await
        .fails(1, &["is a secret"]);
    let said = on_terminal("$KVCTL import a.env --prefix script; true", "y").await;
    assert!(said.contains("--plaintext PASSWORD"), "{said}");
    on_terminal("exec $KVCTL import a.env --prefix script", "n").await;
    admin.ok("get script/PASSWORD").await;

    for command in ["delete --prefix script", "rollback --prefix script --to 1"] {
        let said = on_terminal(&format!("exec $KVCTL {command}"), "n").await;
        assert!(said.contains("12 keys") && said.contains("[y/N]"), "{said}");
        admin.ok("get script/KEY0").await;
    }
    on_terminal("$KVCTL delete --prefix script; true", "n").await;
    admin
        .run("get script/KEY0")
        .await
        .fails(1, &["does not exist"]);
}

#[tokio::test]
async fn no_program_suggests_something_that_destroys() {
    for (path, typo, destructive) in [
        (binaries::kvd(), "discover", "recover"),
        (binaries::kvagent(), "reinstall", "uninstall"),
        (binaries::kvagent(), "copies --move", "remove"),
        (binaries::kvctl(), "app set shop --move-path /srv", "remove"),
    ] {
        let output = program::run(tokio::process::Command::new(path).args(typo.split(' '))).await;
        assert!(
            output.code == Some(2) && !output.stderr.contains(destructive),
            "{output:?}"
        );
    }
}
