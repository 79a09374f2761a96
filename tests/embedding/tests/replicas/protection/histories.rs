//! Generated starts of one folder with right, wrong and missing secrets, compared with a model of what opens it.
//! What a repair has moved aside follows the same model.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

use holdfast_server::{Embedded, Node};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::asides::put_aside;
use crate::{
    folders::{
        files, opens_alone, opens_with_cluster_secret, opens_with_passphrase,
        opens_with_recovery_secret,
    },
    site::{Site, findings, in_time},
};

#[tokio::test]
async fn a_folder_opens_with_exactly_the_secrets_that_its_starts_have_left() {
    for seed in 0..6 {
        run_history(seed).await;
    }
}

#[tokio::test]
#[ignore = "nightly: many histories"]
async fn a_folder_opens_with_exactly_the_secrets_that_its_starts_have_left_with_new_seeds() {
    for _ in 0..25 {
        run_history(rand::random()).await;
    }
}

/// The secrets are indices of [`CLUSTER_SECRETS`], [`RECOVERY_SECRETS`] and [`PASSPHRASES`].
#[derive(Clone, Copy, Debug)]
struct Start {
    cluster: Option<usize>,
    recovery: Option<usize>,
    passphrase: Option<usize>,
    /// Whether the other passphrase is given as the previous one.
    has_previous: bool,
    /// What stands before and after each secret.
    padding: (&'static str, &'static str),
    replaces_recovery_key: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Lock {
    Open,
    Secrets { cluster: usize, recovery: usize },
    Passphrase(usize),
}

struct Model {
    lock: Lock,
    /// The cluster's recovery key.
    verified: Option<usize>,
}

async fn run_history(seed: u64) {
    println!("seed {seed}");
    let (site, mut random) = (Site::new(1), StdRng::seed_from_u64(seed));
    let folder = site.dir(0);
    let mut model = Model {
        lock: Lock::Open,
        verified: None,
    };
    for number in 0..STARTS {
        let mut start = Start::generate(&mut random);
        // A passphrase stays required, and is slow.
        start.passphrase = start.passphrase.filter(|_| number >= STARTS - 3);
        if number == 0 {
            start.cluster = Some(0);
        }
        println!("{start:?} with {:?}", model.lock);
        if model.admits(start) {
            let before = (number > 0).then(|| (model.lock, key_files(&folder)));
            model.run(start);
            run(&site, start, &model).await;
            if let Some((lock, key_files_before)) = before.filter(|it| it.0 == model.lock) {
                assert_eq!(
                    key_files(&folder),
                    key_files_before,
                    "{lock:?} was written again"
                );
            }
        } else {
            let before = files(&folder);
            assert!(in_time(start.replica(&site).start()).await.is_err());
            assert!(
                files(&folder) == before,
                "a failed start has changed a file"
            );
        }
        if number == 0 {
            put_aside(&folder, &site, 1);
        }
        model.check(&folder);
        model.check(&folder.join("damaged-1"));
    }
}

async fn run(site: &Site, start: Start, model: &Model) {
    let replica = start.replica(site);
    let node = in_time(replica.clone().start()).await.unwrap();
    in_time(node.ready()).await;
    if start.replaces_recovery_key {
        in_time(replica.replace_recovery_key(&node)).await.unwrap();
    }
    if model.verified.is_some() {
        assert_keeps_password(&node).await;
    }
    let finding = findings(&node, "folder-unprotected").await;
    assert_eq!(!finding.is_empty(), model.lock == Lock::Open, "{finding}");
    node.shutdown().await;
}

async fn assert_keeps_password(node: &Node) {
    let client = node.client();
    if client.put_if_absent("has-password", true).await.unwrap() {
        client.secrets().put("password", "hunter2").await.unwrap();
    }
    let revealed = client.secrets().reveal("password").await.unwrap();
    assert_eq!(revealed.secret.expose(), b"hunter2");
}

/// Tells whether a file was written again, also with the same content.
fn key_files(folder: &Path) -> [(u64, i64, i64); 6] {
    [
        "keyring/node.key",
        "tls/node.key",
        "tls/ca.key",
        "node.toml",
        "damaged-1/keyring/node.key",
        "damaged-1/tls/ca.key",
    ]
    .map(|name| {
        let meta = fs::metadata(folder.join(name)).unwrap();
        (meta.ino(), meta.mtime(), meta.mtime_nsec())
    })
}

impl Start {
    fn generate(random: &mut StdRng) -> Self {
        let mut secret = || random.random_bool(0.8).then(|| random.random_range(0..2));
        let (cluster, recovery) = (secret(), secret());
        Self {
            cluster,
            recovery,
            passphrase: random.random_bool(0.5).then(|| random.random_range(0..2)),
            has_previous: random.random_bool(0.8),
            padding: PADDINGS[random.random_range(0..PADDINGS.len())],
            replaces_recovery_key: recovery.is_some() && random.random_bool(0.3),
        }
    }

    fn replica(self, site: &Site) -> Embedded {
        let mut replica = Embedded::new(site.dir(0)).listen(&site.addresses[0]);
        let padded = |secret: &str| format!("{}{secret}{}", self.padding.0, self.padding.1);
        if let Some(index) = self.cluster {
            replica = replica.cluster(padded(CLUSTER_SECRETS[index]), &site.addresses);
        }
        if let Some(index) = self.recovery {
            replica = replica.recovery_secret(padded(RECOVERY_SECRETS[index]));
        }
        if let Some(index) = self.passphrase {
            replica = replica.passphrase(padded(PASSPHRASES[index]));
            if self.has_previous {
                replica = replica.previous_passphrase(padded(PASSPHRASES[1 - index]));
            }
        }
        replica
    }
}

impl Model {
    fn admits(&self, start: Start) -> bool {
        match self.lock {
            Lock::Open => true,
            Lock::Secrets { cluster, recovery } => {
                start.cluster == Some(cluster) || start.recovery == Some(recovery)
            }
            Lock::Passphrase(stored) => {
                (start.passphrase).is_some_and(|given| given == stored || start.has_previous)
            }
        }
    }

    fn run(&mut self, start: Start) {
        if self.verified.is_none() || start.replaces_recovery_key {
            self.verified = start.recovery;
        }
        let takes_secrets = match self.lock {
            Lock::Open => start.recovery.is_some(),
            Lock::Secrets { .. } => true,
            Lock::Passphrase(_) => false,
        };
        if let Some(index) = start.passphrase {
            self.lock = Lock::Passphrase(index);
        } else if takes_secrets && let Some((cluster, recovery)) = start.cluster.zip(self.verified)
        {
            self.lock = Lock::Secrets { cluster, recovery };
        }
    }

    fn check(&self, folder: &Path) {
        assert_eq!(opens_alone(folder), self.lock == Lock::Open);
        assert_eq!(folder.join("context").exists(), self.lock == Lock::Open);
        if let Lock::Passphrase(index) = self.lock {
            assert!(opens_with_passphrase(folder, PASSPHRASES[index]));
        }
        for index in 0..2 {
            let expected = match self.lock {
                Lock::Open => [true; 2],
                Lock::Secrets { cluster, recovery } => [cluster == index, recovery == index],
                Lock::Passphrase(_) => [false; 2],
            };
            let opens = [
                opens_with_cluster_secret(folder, CLUSTER_SECRETS[index]),
                opens_with_recovery_secret(folder, RECOVERY_SECRETS[index]),
            ];
            assert_eq!(opens, expected, "the secrets with the index {index}");
        }
    }
}

const STARTS: usize = 12;
const PADDINGS: [(&str, &str); 3] = [("", ""), ("\u{feff}", "\r\n"), (" ", "\t \n")];
const PASSPHRASES: [&str; 2] = ["open sesame", "open barley"];
const CLUSTER_SECRETS: [&str; 2] = [
    "the first cluster secret, with at least 32 characters",
    "the second cluster secret, from a file with a newline\r\n",
];
const RECOVERY_SECRETS: [&str; 2] = [
    "the first recovery secret, with at least 32 characters",
    "the second recovery secret, with at least 32 characters",
];
