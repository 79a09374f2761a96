//! The two secrets protect the keys of a listed node, also against the commands for a stopped node.

use std::{fs, process::Command};

use holdfast_tests::harness::{Process, program};

use super::{SECRET, Site, TIMEOUT};

#[tokio::test]
async fn commands_on_a_protected_folder_need_one_of_its_secret_files() {
    let site = Site::new();
    let mut node = start_alone(&site, |_| {}).await;
    let context = site.context(0).await;
    let kvctl = async |line: &str| program::kvctl(&context, &Vec::from_iter(line.split(' '))).await;
    kvctl("secret generate shop/key").await.success();
    let backup = site.folder.join("backup");
    kvctl(&format!("backup create --out {}", backup.display()))
        .await
        .success();
    node.kill();

    fs::write(site.folder.join("wrong"), format!("wrong {SECRET}")).unwrap();
    for (line, results) in [
        (
            "operator renew --dir n0 --out renewed",
            ["renewed/admin.key"].as_slice(),
        ),
        ("recover --dir n0 --save saved", &["saved"]),
        ("verify-backup backup --node-dir n0", &[]),
    ] {
        site.run(line).await.fails(1, &["--cluster-secret-file"]);
        let wrong = format!("{line} --cluster-secret-file wrong --recovery-secret-file wrong");
        site.run(&wrong).await.fails(1, &["neither"]);
        let wrong = site
            .run(&format!("{line} --cluster-secret-file wrong"))
            .await;
        wrong.fails(1, &["the cluster secret does not open", "recovery secret"]);
        for secret in ["cluster", "recovery"] {
            let right = format!("{line} --{secret}-secret-file {secret}");
            site.run(&right).await.success();
            for result in results {
                fs::remove_file(site.folder.join(result)).unwrap();
            }
        }
    }
    site.run("run --dir n0").await.fails(1, &["--members"]);
    for out in ["", " --out n0/context", " --out n0/../n0/other"] {
        let line = format!("operator renew --dir n0 --cluster-secret-file cluster{out}");
        site.run(&line).await.fails(1, &["--out FOLDER"]);
    }

    let restore = "restore --from backup --dir restored --cluster-secret-file cluster \
                   --recovery-secret-file recovery";
    assert!(site.run(restore).await.success().contains("--out FOLDER"));
    for folder in ["n0", "restored"] {
        assert!(!site.folder.join(folder).join("context").exists());
        let ca_key = fs::read_to_string(site.folder.join(folder).join("tls/ca.key")).unwrap();
        assert!(!ca_key.contains("PRIVATE KEY"));
    }
}

#[tokio::test]
async fn both_secrets_of_a_listed_node_can_be_replaced() {
    let site = Site::new();
    let mut node = start_alone(&site, |_| {}).await;
    let context = site.context(0).await;
    fs::rename(site.folder.join("recovery"), site.folder.join("leaked")).unwrap();
    let new = site.folder.join("recovery");
    fs::write(&new, format!("\u{feff}new recovery {SECRET}\r\n")).unwrap();
    let replace = [
        "keyring",
        "init-recovery",
        "--secret-file",
        new.to_str().unwrap(),
    ];
    program::kvctl(&context, &replace)
        .await
        .fails(1, &["--replace"]);
    for _ in ["first", "repetition"] {
        let replace = [&replace[..], &["--replace"]].concat();
        program::kvctl(&context, &replace).await.success();
    }
    node.kill();
    start_alone(&site, |_| {}).await.kill();

    fs::rename(site.folder.join("cluster"), site.folder.join("stolen")).unwrap();
    fs::write(site.folder.join("cluster"), format!("new cluster {SECRET}")).unwrap();
    let _node = start_alone(&site, |_| {}).await;
    let old = "operator renew --dir n0 --out thief --cluster-secret-file stolen --recovery-secret-file leaked";
    site.run(old).await.fails(1, &["neither"]);
}

#[tokio::test]
async fn a_credential_that_is_added_later_stays_required() {
    let site = Site::new();
    start_alone(&site, |_| {}).await.kill();
    fs::write(site.folder.join("holdfast-node-key"), [0x5e; 32]).unwrap();
    let with_credential = |command: &mut Command| {
        command.env("CREDENTIALS_DIRECTORY", site.folder.path());
    };
    for _ in ["conversion", "restart"] {
        start_alone(&site, with_credential).await.kill();
    }
    let without = program::run_for(&mut alone(&site).into(), TIMEOUT).await;
    without.fails(1, &["LoadCredentialEncrypted"]);
}

#[tokio::test]
async fn init_with_a_protector_leaves_no_key_of_an_administrator_in_the_folder() {
    let site = Site::new();
    let said = site
        .run("init --dir node --key-protector passphrase")
        .await
        .success();
    assert!(said.contains("--out FOLDER"), "{said}");
    assert!(!site.folder.join("node/context").exists());
    site.run("operator renew --dir node --out admin")
        .await
        .success();
    let chosen = site.run("init --dir other --key-protector secrets").await;
    chosen.fails(2, &["file, passphrase or systemd"]);
}

fn alone(site: &Site) -> Command {
    let mut command = site.command(0);
    command.args(["--members", &site.addresses[0]]);
    command
}

async fn start_alone(site: &Site, adapt: impl FnOnce(&mut Command)) -> Process {
    let mut command = alone(site);
    adapt(&mut command);
    let node = Process::spawn(&mut command, &site.folder.join("n0.log")).unwrap();
    site.until_answers(0, "/readyz", 200).await;
    node
}
