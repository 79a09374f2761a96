//! The recovery kit of `kvd init --start`.

use std::{fs, os::unix::fs::MetadataExt as _};

use holdfast_tests::harness::wait;

use super::machine::{KIT, Machine, TIMEOUT, USER};

#[tokio::test]
#[ignore = "ci: needs root"]
async fn the_kit_and_a_backup_restore_the_cluster_with_its_identity() {
    let (mut n1, _) = Machine::first().await;
    for entry in fs::read_dir(n1.at(KIT)).unwrap() {
        let file = entry.unwrap().path();
        for found in [file.metadata().unwrap(), n1.at(KIT).metadata().unwrap()] {
            assert_eq!((found.uid(), found.mode() & 0o077), (0, 0), "{file:?}");
        }
    }
    assert!(!n1.at("node/context/admin.key").exists());
    n1.ok("kvctl secret generate shop/password").await;
    let secret = n1.ok("kvctl secret get shop/password").await;
    n1.ok("kvctl backup create --out backup").await;
    n1.node = None;
    fs::remove_dir_all(n1.at("node")).unwrap();

    let readme = n1.read(&format!("{KIT}/README.txt"));
    let restore = readme
        .lines()
        .find(|line| line.contains("kvd restore"))
        .unwrap();
    let restore = restore
        .replace("BACKUP", "../backup")
        .replace("HOST:7101", &n1.address);
    n1.shell(&format!("cd {KIT}; {restore} --dir ../node"))
        .await
        .success();
    n1.node = Some(n1.spawn("kvd run --dir node", "node.log"));
    let admin = format!("kvctl --timeout 60s --context {KIT}/admin.toml");
    n1.ok(&format!("{admin} put up 1")).await;
    // The restored context may not reveal, so apps use root's identity.
    let add = "mkdir -p m/etc/shop; echo 1 >m/etc/shop/a; kvctl app add shop /etc/shop --root $PWD/m --node n1";
    n1.shell(add).await.success();
    n1.ok(&format!("{admin} grant add admin revealer")).await;
    assert_eq!(
        n1.ok(&format!("{admin} secret get shop/password")).await,
        secret
    );
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn a_finding_stays_until_the_kit_has_left() {
    let (mut n1, tokens) = Machine::first().await;
    let n2 = Machine::joined("n2", &tokens[0]).await;
    let finding = wait::until("the finding", TIMEOUT, || n2.finding(FINDING)).await;
    assert!(finding.unwrap()["solution"].as_str().unwrap().contains(KIT));
    let shares = n1.read(&format!("{KIT}/shares.txt"));
    n1.init("").await.success();
    assert_eq!(n1.read(&format!("{KIT}/shares.txt")), shares);
    assert!(n2.finding(FINDING).await.is_some());

    fs::remove_dir_all(n1.at(KIT)).unwrap();
    until_no_finding(&n2).await;
    assert!(n1.init("").await.success().contains("no kit was written"));
    assert!(!n1.at(KIT).exists());
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn a_protected_node_needs_a_named_place_which_it_may_be_unable_to_see() {
    let mut n1 = Machine::new();
    let protected = "--key-protector passphrase";
    n1.init(protected).await.fails(1, &["--recovery-kit"]);
    n1.assert_untouched();
    n1.ok("install -d -m 700 private").await;
    n1.init(&format!("{protected} --recovery-kit private/kit"))
        .await
        .success();
    n1.ok("kvctl secret generate shop/password").await;
    assert!(n1.finding("operator-key-exposed").await.is_none());

    let finding = wait::until("the finding", TIMEOUT, || n1.finding(FINDING))
        .await
        .unwrap();
    let (_, removal) = finding["solution"]
        .as_str()
        .unwrap()
        .split_once("&&")
        .unwrap();
    n1.shell(removal).await.success();
    assert!(!n1.at("private/kit").exists());
    until_no_finding(&n1).await;
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn unsafe_and_occupied_places_are_refused() {
    let (other, _) = Machine::first().await;
    let mut n1 = Machine::new();
    n1.ok(&format!("install -d -o {USER} users")).await;
    n1.ok("ln -s node link").await;
    for (place, words) in [
        ("node/backups/kit", "apart from"),
        ("link/kit", "apart from"),
        ("missing/../node/kit", "does not exist"),
        ("users/kit", "another user"),
        (other.at(KIT).to_str().unwrap(), "another cluster"),
    ] {
        let refused = n1.init(&format!("--recovery-kit {place}")).await;
        refused.fails(1, &[words, "nothing was written"]);
    }
    n1.assert_untouched();
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn an_interrupted_kit_is_completed() {
    let mut n1 = Machine::new();
    fs::write(n1.at("failing"), "").unwrap();
    n1.init("").await.fails(1, &["repeat"]);
    fs::remove_file(n1.at("failing")).unwrap();
    let key = n1.read("node/context/admin.key");
    // The note of the kit's place cannot be written.
    fs::create_dir(n1.at("node/recovery-kit-path")).unwrap();
    n1.init("").await.fails(1, &["incomplete", "repeat"]);
    assert_ne!(n1.run("kvctl secret generate a").await.code, Some(0));

    fs::remove_dir(n1.at("node/recovery-kit-path")).unwrap();
    n1.init("").await.success();
    assert_eq!(n1.read(&format!("{KIT}/admin.key")), key);
    n1.ok("kvctl secret generate a").await;
}

async fn until_no_finding(machine: &Machine) {
    let has_left = || async { machine.finding(FINDING).await.is_none().then_some(()) };
    wait::until("the end of the finding", TIMEOUT, has_left)
        .await
        .unwrap();
}

const FINDING: &str = "recovery-kit-on-node";
