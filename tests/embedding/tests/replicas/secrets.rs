//! A program sets up its secrets and keys without another tool.

use std::{fs, path::Path};

use holdfast_server::{
    client::{
        NewRecovery, ReadError, Recipe,
        certificates::{CertificatePurpose, IssueCertificate, KeyAlgorithm},
    },
    internal::Holder,
    node::Node,
};

use crate::site::{OTHER_SECRET, RECOVERY_SECRET, SECRET, Site, refusal, start};

/// Returns which of the four things this call has created.
async fn set_up(node: &Node) -> [bool; 4] {
    let client = node.client();
    let certificate = IssueCertificate {
        purpose: Some(CertificatePurpose::Encryption),
        algorithm: Some("p256".parse::<KeyAlgorithm>().unwrap()),
        ..IssueCertificate::default()
    };
    [
        client.put_if_absent("color", "red").await.unwrap(),
        client
            .secrets()
            .generate_if_absent("password", &Recipe::default())
            .await
            .unwrap(),
        client
            .transit()
            .create_if_absent(&"data".parse().unwrap())
            .await
            .unwrap(),
        client
            .certificates()
            .create_if_absent(&"mail".parse().unwrap(), certificate)
            .await
            .unwrap(),
    ]
}

async fn password(node: &Node) -> Result<Vec<u8>, ReadError> {
    let revealed = node.client().secrets().reveal("password").await?;
    Ok(revealed.secret.expose().clone())
}

#[tokio::test]
async fn instances_create_each_thing_once_and_keep_it_alone_and_after_a_restore() {
    let site = Site::new(3);
    let replica = |index| site.replica(index).recovery_secret(RECOVERY_SECRET);
    let run = |index| start(replica(index));
    let (first, second, third) = tokio::join!(run(0), run(1), run(2));
    let created: [_; 3] = tokio::join!(set_up(&first), set_up(&second), set_up(&third)).into();
    for thing in 0..4 {
        assert_eq!(
            created.iter().filter(|by| by[thing]).count(),
            1,
            "{created:?}"
        );
    }
    let expected = password(&second).await.unwrap();
    let made = third
        .client()
        .backups()
        .create(Some(third.replica().id()))
        .await
        .unwrap();
    let backup = site.dir(2).with_file_name("backup");
    fs::copy(site.dir(2).join("backups").join(made.backup.name), &backup).unwrap();

    second.shutdown().await;
    drop((first, third));
    assert_eq!(set_up(&run(1).await).await, [false; 4]);
    for index in 0..3 {
        assert_is_not_stored(RECOVERY_SECRET, &site.dir(index));
        site.lose_folder(index);
    }

    let wrong = replica(1).recovery_secret(OTHER_SECRET);
    assert!(wrong.restore(&backup).await.is_err() && !site.dir(1).exists());
    for _ in 0..2 {
        replica(1).restore(&backup).await.unwrap();
    }
    let (first, _second) = tokio::join!(run(0), run(1));
    assert_eq!(password(&first).await.unwrap(), expected);
}

#[tokio::test]
async fn only_an_unverified_key_is_replaced_and_the_right_is_granted_once() {
    let site = Site::new(1);
    // As `kvd restore` reads it.
    let key_of = |secret: &str| {
        let file = site.dir(0).with_file_name("secret");
        fs::write(&file, format!("\u{feff}{secret}\r\n")).unwrap();
        match Holder::of_shares_file(&file).unwrap() {
            Holder::Recovery(key) => key,
            Holder::Member(..) => panic!("no recovery key"),
        }
    };
    // What a program leaves that is killed between registering a recovery key and verifying it.
    let lost = key_of(SECRET);
    let unverified = NewRecovery {
        set: lost.set().as_bytes().to_vec().into(),
        public_key: lost.public().as_bytes().to_vec().into(),
        shares: 3,
        threshold: 2,
        replaces: None,
    };
    let node = start(site.replica(0)).await;
    node.client()
        .keyring()
        .init_recovery(unverified)
        .await
        .unwrap();
    node.shutdown().await;

    let node = start(site.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    node.client()
        .secrets()
        .put("password", "hunter2")
        .await
        .unwrap();
    assert_eq!(password(&node).await.unwrap(), b"hunter2");
    let access = node.client().access();
    access
        .change_grant("client/embedded", &[], &["revealer"])
        .await
        .unwrap();
    node.shutdown().await;

    let node = start(site.replica(0).recovery_secret(OTHER_SECRET)).await;
    let kept = node
        .client()
        .keyring()
        .status()
        .await
        .unwrap()
        .recovery
        .unwrap();
    assert_eq!(kept.set[..], key_of(RECOVERY_SECRET).set().as_bytes()[..]);
    assert!(matches!(
        password(&node).await,
        Err(ReadError::Denied { .. })
    ));
}

#[tokio::test]
async fn a_weak_recovery_secret_is_refused_before_anything_is_written() {
    let site = Site::new(3);
    for (secret, expected) in [
        ("hunter2", "fewer than 32"),
        (&"ab".repeat(20), "not random"),
        (SECRET, "also the cluster's"),
    ] {
        let why = refusal(site.replica(0).recovery_secret(secret)).await;
        assert!(why.contains(expected) && !why.contains(secret), "{why}");
    }
    assert!(!site.dir(0).exists());
}

fn assert_is_not_stored(secret: &str, path: &Path) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            assert_is_not_stored(secret, &entry.unwrap().path());
        }
    } else if !path.ends_with("reserve") {
        let found = aho_corasick::AhoCorasick::new([secret]).unwrap();
        assert!(
            !found.is_match(&fs::read(path).unwrap()),
            "{}",
            path.display()
        );
    }
}
