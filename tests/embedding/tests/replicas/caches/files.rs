//! What the files contain, who may write them, and when they go.

use std::fs;

use aho_corasick::AhoCorasick;
use holdfast_server::client::{ConfigError, DestroyOptions, certificates::IssueCertificate};

use super::{contents, offer, replace_build, replica, set_limit, shop, state_files, states_folder};
use crate::site::{Site, start, until};

#[tokio::test]
async fn no_file_has_a_secret_and_another_node_key_opens_no_cache() {
    let (site, other) = (Site::new(1), Site::new(1));
    let protected = || replica(&site, 0).passphrase("open sesame");
    let node = start(protected()).await;
    let (client, name) = (node.client(), || "web".parse().unwrap());
    client
        .secrets()
        .put("shop/password", "hunter2")
        .await
        .unwrap();
    let web = IssueCertificate {
        names: vec!["shop.example".to_owned()],
        ..IssueCertificate::default()
    };
    client.certificates().issue(&name(), web).await.unwrap();
    let _tls = client.tls_certificate(name()).open().await.unwrap();
    let config = shop(&node).open().await.unwrap();
    assert!(!offer(&node, &config, "many").await);
    let key = client
        .secrets()
        .reveal("certificates/web/key")
        .await
        .unwrap();
    node.shutdown().await;
    assert_eq!(state_files(&site).len(), 2);
    let key = String::from_utf8(key.secret.expose().clone()).unwrap();
    let secrets = AhoCorasick::new(["hunter2", key.lines().nth(2).unwrap()]).unwrap();
    for (path, content) in contents(&site.dir(0)) {
        assert!(!secrets.is_match(&content), "{}", path.display());
    }

    let node = start(replica(&other, 0)).await;
    set_limit(&node.client(), "1").await;
    shop(&node).open().await.unwrap();
    set_limit(&node.client(), "many").await;
    node.shutdown().await;
    for foreign in state_files(&site) {
        fs::copy(foreign, &state_files(&other)[0]).unwrap();
        let node = start(replica(&other, 0)).await;
        assert!(matches!(
            shop(&node).open().await,
            Err(ConfigError::Field(_))
        ));
    }
    shop(&start(protected()).await).open().await.unwrap();
}

#[tokio::test]
async fn a_destroyed_secret_leaves_the_caches_also_if_nothing_opens_them() {
    let site = Site::new(1);
    let node = start(replica(&site, 0)).await;
    let secrets = node.client().secrets();
    secrets
        .put("shop/password", "x".repeat(10_000))
        .await
        .unwrap();
    shop(&node).without_reports().open().await.unwrap();
    node.shutdown().await;
    replace_build(&site, 1);

    let node = start(replica(&site, 0)).await;
    let config = shop(&node).without_reports().open().await.unwrap();
    assert!(!offer(&node, &config, "many").await);
    let with_secret = || {
        let files = state_files(&site).into_iter();
        files
            .filter(|file| file.metadata().unwrap().len() > 10_000)
            .count()
    };
    assert_eq!(with_secret(), 2);
    let secrets = node.client().secrets();
    secrets
        .destroy("shop/password", DestroyOptions::default())
        .await
        .unwrap();
    assert!(shop(&node).without_reports().open().await.is_err());
    until("the review of the open cache", async || with_secret() < 2).await;
    node.shutdown().await;
    let _node = start(replica(&site, 0)).await;
    until("the review of the unused cache", async || {
        with_secret() == 0
    })
    .await;
}

#[tokio::test]
async fn handles_that_outlive_their_node_leave_its_folder_alone() {
    let site = Site::new(1);
    let mut outliving = Vec::new();
    for limit in ["1", "2", "3"] {
        let node = start(site.replica(0)).await;
        set_limit(&node.client(), "0").await;
        let config = shop(&node).open().await.unwrap();
        assert!(offer(&node, &config, limit).await);
        assert_eq!(config.status().cache_problem, None);
        outliving.push((config, node.client()));
    }
    assert_eq!(state_files(&site).len(), 1);
    site.lose_folder(0);
    for (config, client) in outliving {
        config.report_health(Ok::<_, String>(()));
        until("the problem", async || config.status().problem.is_some()).await;
        assert!(client.config::<super::Shop>("shop/").open().await.is_err());
        let key = client.transit().key("data".parse().unwrap(), "test");
        assert!(key.open().await.is_err());
    }
    assert!(!site.dir(0).exists());
}

#[tokio::test]
async fn a_cache_that_cannot_be_written_is_reported_and_prevents_no_start() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let obstacle = site.dir(0).join("client-caches");
    fs::write(&obstacle, "").unwrap();
    set_limit(&node.client(), "1").await;
    let config = shop(&node).open().await.unwrap();
    until("the problem", async || {
        config.status().cache_problem.is_some()
    })
    .await;
    fs::remove_file(obstacle).unwrap();
    until("the repair", async || {
        config.status().cache_problem.is_none()
    })
    .await;
    assert_eq!(state_files(&site).len(), 1);
}

#[tokio::test]
async fn only_unused_states_are_removed() {
    let site = Site::new(1);
    for build in 1..=5 {
        let node = start(replica(&site, 0)).await;
        set_limit(&node.client(), "1").await;
        shop(&node).open().await.unwrap();
        let (transit, name) = (node.client().transit(), "data".parse().unwrap());
        transit.create_if_absent(&name).await.unwrap();
        transit.key(name, "test").open().await.unwrap();
        node.shutdown().await;
        replace_build(&site, build);
    }
    let of_build = |number: u64| {
        let mut files = state_files(&site).into_iter();
        files.find(|file| file.to_str().unwrap().contains(&format!("-{number:016x}-")))
    };
    for (build, days) in [(3, 29), (4, 30)] {
        let counter = of_build(build).unwrap().with_extension("unused");
        fs::write(counter, (days * 24 * 60).to_string()).unwrap();
    }
    let keys = site.dir(0).join("client-caches/keys");
    fs::write(keys.join("0123456789abcdef.aside-1"), "unreadable").unwrap();
    let (held, foreign) = (contents(&keys), states_folder(&site).join("notes.txt"));
    fs::write(&foreign, "").unwrap();

    let node = start(replica(&site, 0)).await;
    until("the removal", async || state_files(&site).len() == 2).await;
    node.shutdown().await;
    assert!(of_build(3).is_some() && of_build(5).is_some() && foreign.exists());
    assert_eq!(contents(&keys), held);
}
