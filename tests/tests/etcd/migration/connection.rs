//! Endpoints, TLS and users.

use etcd_client::{Client, ConnectOptions, Permission};
use holdfast_tests::{
    etcd::Endpoints,
    harness::{Etcd, EtcdOptions, wait},
};

use super::{Stores, TIMEOUT, single_member};

#[tokio::test]
#[ignore = "nightly: slow"]
async fn tls_1_2_verifies_etcd_and_sends_the_client_certificate() {
    let arguments = vec!["--tls-max-version=TLS1.2".to_owned()];
    let mut stores = Stores::start_with(EtcdOptions {
        tls: true,
        arguments,
        ..single_member()
    })
    .await;
    stores.put("a", "1").await;
    let endpoints = stores.etcd.endpoints();
    let [ca, certificate, key] = tls_arguments(&stores, &endpoints);
    let untrusted = stores
        .copy_from(&endpoints.urls[0], &[&certificate, &key, "--timeout=5s"])
        .await;
    untrusted.fails(4, &["UnknownIssuer", "--etcd-cacert"]);
    let address = endpoints.urls[0].trim_start_matches("https://");
    stores
        .copy_from(address, &[&ca, &certificate, &key])
        .await
        .success();
    stores.assert_equal().await;
}

#[tokio::test]
async fn user_needs_only_to_read_the_prefix_and_logs_in_again() {
    let mut stores = Stores::start().await;
    let source = &mut stores.source;
    for name in ["root", "reader"] {
        source.user_add(name, "hunter2", None).await.unwrap();
        source.role_add(name).await.unwrap();
        source.user_grant_role(name, name).await.unwrap();
    }
    source
        .role_grant_permission("reader", Permission::read("app/").with_prefix())
        .await
        .unwrap();
    source.auth_enable().await.unwrap();
    let root = ConnectOptions::new().with_user("root", "hunter2");
    stores.source = Client::connect(stores.etcd.endpoints().urls, Some(root))
        .await
        .unwrap();

    stores.copy(&[]).await.fails(1, &["--etcd-user"]);
    let file = stores.file("password", "hunter3");
    let login = [
        "--prefix=app",
        "--etcd-user=reader",
        "--etcd-password-file",
        &file,
    ];
    let refused = stores.copy(&login).await;
    assert!(!refused.stderr.contains("hunter"));
    refused.fails(1, &["authentication failed", "plaintext"]);

    stores.file("password", "hunter2\n");
    let import = stores.follow(&login).await;
    stores.put("app/a", "1").await;
    stores.wait_for("app/a", Some("1")).await;
    // Invalidates the user's tokens.
    stores
        .source
        .user_change_password("reader", "hunter2")
        .await
        .unwrap();
    import.switch().await;
}

#[tokio::test]
#[ignore = "nightly: slow"]
async fn another_member_takes_over() {
    let mut stores = Stores::start_with(EtcdOptions {
        nodes: 3,
        ..single_member()
    })
    .await;
    let import = stores.follow(&[]).await;
    stores.etcd.kill(0);
    stores.etcd.leader().await.unwrap();
    let put = || async { stores.source.clone().put("a", "1", None).await.ok() };
    wait::until("a write", TIMEOUT, put).await.unwrap();
    stores.wait_for("a", Some("1")).await;
    import.switch().await;
    stores.copy(&[]).await.success();
}

#[tokio::test]
async fn keys_of_two_etcd_clusters_are_not_confused() {
    let mut stores = Stores::start().await;
    let other = Etcd::start(single_member()).await.unwrap();
    let url = &other.endpoints().urls[0];
    stores.put("a", "1").await;
    let import = stores.follow(&["--from-etcd", url]).await;
    stores.etcd.kill(0);
    import.exits(1, "another etcd cluster").await;
    stores.copy_from(url, &["--yes"]).await.success();
    assert_eq!(stores.count().await, 1);
}

#[tokio::test]
async fn own_etcd_port_and_invalid_arguments_are_refused() {
    let stores = Stores::start().await;
    let own = stores.cluster.etcd().unwrap();
    let [ca, certificate, key] = tls_arguments(&stores, &own);
    let refused = stores
        .copy_from(&own.urls[0], &[&ca, &certificate, &key])
        .await;
    refused.fails(2, &["this Holdfast cluster"]);

    stores.copy(&[&ca]).await.fails(2, &["https://"]);
    stores
        .copy(&["--secret=*"])
        .await
        .fails(2, &["cannot be used"]);
    stores
        .copy_from("", &[])
        .await
        .fails(2, &["not an endpoint"]);
    let url = stores.etcd.endpoints().urls[0].replace("//", "//root:hunter2@");
    let refused = stores.copy_from(&url, &[]).await;
    assert!(!refused.stderr.contains("hunter2"));
    refused.fails(2, &["credentials"]);

    let file = stores.file("a.json", r#"{"a": 1}"#);
    stores
        .kvctl(&["import", &file])
        .await
        .fails(2, &["--prefix"]);
    for arguments in [&["import"][..], &["import", "--prefix=p", "--no-follow"]] {
        stores.kvctl(arguments).await.fails(2, &["required"]);
    }
    stores
        .kvctl(&["import", &file, "--prefix=p", "--exclude=p"])
        .await
        .fails(2, &["cannot be used"]);
    stores
        .kvctl(&["import", &file, "--prefix=p"])
        .await
        .success();
}

fn tls_arguments(stores: &Stores, endpoints: &Endpoints) -> [String; 3] {
    let context = endpoints.certificates.as_ref().unwrap();
    [
        ("cacert", &context.ca),
        ("cert", &context.cert),
        ("key", &context.key),
    ]
    .map(|(name, pem)| format!("--etcd-{name}={}", stores.file(name, pem)))
}
