//! The passphrase of `kvd`: its change, and the files and variables that it comes from.

use std::{fs, process::Command};

use holdfast_seal::{NodeKey, OsRandom, PassphraseCost, Protect, SecretBytes, Unlock};
use holdfast_tests::harness::{Process, binaries, program};

use super::{Site, TIMEOUT};

#[tokio::test]
async fn one_start_changes_the_passphrase_with_and_without_a_list() {
    let site = Site::new();
    init(&site).await;
    run(&site, "HOLDFAST_PASSPHRASE=first kvd run").await;

    fs::write(site.folder.join("first"), "\u{feff}first \r\n").unwrap();
    fs::write(site.folder.join("second"), "second\n").unwrap();
    let change = "kvd run --passphrase-fd 3 --previous-passphrase-fd 4 3<second 4<first";
    for _ in ["change", "repetition"] {
        run(&site, change).await;
        assert!(open(&site, "second").is_some() && open(&site, "first").is_none());
    }

    let list = format!(
        "--members {} --cluster-secret-file cluster",
        site.addresses[0]
    );
    let variables = "HOLDFAST_PASSPHRASE=' third ' HOLDFAST_PREVIOUS_PASSPHRASE=second";
    run(&site, &format!("{variables} kvd run {list}")).await;
    assert!(open(&site, "third").is_some());

    for (variables, words) in [
        ("HOLDFAST_PASSPHRASE=second", "HOLDFAST_PREVIOUS_PASSPHRASE"),
        ("HOLDFAST_PREVIOUS_PASSPHRASE=third", "none was given"),
        (
            "HOLDFAST_PASSPHRASE=' ' HOLDFAST_PREVIOUS_PASSPHRASE=third",
            "is empty",
        ),
    ] {
        let command = shell(&site, &format!("{variables} kvd run"));
        let output = program::run_for(&mut command.into(), TIMEOUT).await;
        assert!(!output.stderr.contains("Embedded"), "{}", output.stderr);
        output.fails(1, &[words]);
    }
    assert!(open(&site, "third").is_some());
}

#[tokio::test]
async fn a_key_that_was_protected_with_the_characters_around_its_passphrase_opens_and_loses_them() {
    let site = Site::new();
    init(&site).await;
    run(&site, "HOLDFAST_PASSPHRASE=word kvd run").await;
    let key = open(&site, "word").unwrap();
    // What 0.3.0 has made of a file, and that file today.
    for (stored, file) in [
        ("\u{feff} word\t", "\u{feff} word\t\r\n"),
        ("word\n", "word"),
    ] {
        let stored = SecretBytes::new(stored.into());
        let way = Protect::Passphrase(&stored, PassphraseCost::MIN);
        let protected = key.protect(&mut OsRandom, &way).unwrap();
        fs::write(site.folder.join(NODE_KEY), protected.expose()).unwrap();
        fs::write(site.folder.join("file"), file).unwrap();

        let renew = shell(
            &site,
            "kvd operator renew --out admin --passphrase-fd 3 3<file",
        );
        program::run_for(&mut renew.into(), TIMEOUT).await.success();
        run(&site, "kvd run --passphrase-fd 3 3<file").await;
        assert!(open(&site, "word").is_some());
    }
}

async fn init(site: &Site) {
    let (address, http) = (&site.addresses[0], &site.http[0]);
    let init = format!("init --dir n0 --key-protector passphrase --listen {address} --http {http}");
    site.run(&init).await.success();
}

/// Starts the node, and kills it when it is ready.
async fn run(site: &Site, line: &str) {
    let mut node = Process::spawn(&mut shell(site, line), &site.folder.join("n0.log")).unwrap();
    site.until_answers(0, "/readyz", 200).await;
    node.kill();
}

fn shell(site: &Site, line: &str) -> Command {
    let mut command = Command::new("sh");
    command.current_dir(site.folder.path());
    command
        .env("HOLDFAST_NODE_DIR", "n0")
        .env("KVD", binaries::kvd());
    command.args([
        "-c",
        &format!("exec env {}", line.replace("kvd", "\"$KVD\"")),
    ]);
    command
}

/// With exactly these bytes.
fn open(site: &Site, passphrase: &str) -> Option<NodeKey> {
    let file = fs::read(site.folder.join(NODE_KEY)).unwrap();
    let passphrase = SecretBytes::new(passphrase.into());
    NodeKey::open(&file, &Unlock::Passphrase(&passphrase)).ok()
}

const NODE_KEY: &str = "n0/keyring/node.key";
