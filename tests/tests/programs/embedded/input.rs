//! What the example refuses, and what its history shows.

use std::process::Command;

use holdfast_client::{Client, Context, LockOptions};
use holdfast_tests::harness::Folder;
use serde_json::json;

use super::shop::{Site, joined, new_certificate, new_certificate_with};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shop_takes_only_certificates_that_browsers_can_use() {
    let site = Site::new::<1>();
    let shop = site.start(0);
    shop.wait_for_greeting("Welcome").await;
    for (options, cause) in [
        ("-newkey rsa:2048", None),
        ("-newkey ec -pkeyopt group:P-384", None),
        (
            "-newkey rsa:2048 -addext keyUsage=digitalSignature -addext extendedKeyUsage=serverAuth",
            None,
        ),
        ("-newkey ed25519", Some("P-256")),
        ("-newkey ec -pkeyopt group:P-521", Some("P-256")),
        (
            "-newkey rsa:2048 -addext keyUsage=keyEncipherment",
            Some("digitalSignature"),
        ),
        (
            "-newkey rsa:2048 -addext extendedKeyUsage=clientAuth",
            Some("serverAuth"),
        ),
    ] {
        let pem = joined(&new_certificate_with(&site.folder, "shop", options));
        let (status, message) = shop.send("PUT", "/certificate", &pem).unwrap();
        let expected = if cause.is_some() { 422 } else { 200 };
        assert_eq!(status, expected, "{options}: {message}");
        assert!(cause.is_none_or(|it| message.contains(it)), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shop_blames_the_input_for_what_the_store_refuses() {
    let site = Site::new::<1>();
    let shop = site.start(0);
    let form = shop.json("/settings").await;
    let expired = expired_certificate(&site.folder);
    let with_large = |field: &str| {
        let mut form = form.clone();
        form["settings"][field] = json!("x".repeat(1024 * 1024 + 1));
        form.to_string()
    };
    for (method, path, body, cause) in [
        ("PUT", "/certificate", expired, "expired"),
        ("PUT", "/settings", with_large("greeting"), "bytes"),
        ("PUT", "/settings", with_large("mail_password"), "bytes"),
        ("POST", "/undo/1000000", form.to_string(), "not exist"),
    ] {
        let (status, message) = shop.send(method, path, &body).unwrap();
        assert_eq!(status, 422, "{path}: {message}");
        assert!(message.contains(cause), "{path}: {message}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_history_of_a_shop_leaves_out_only_the_keys_of_locks() {
    let site = Site::new::<1>();
    let shop = site.start(0);
    let context = Context::load(site.context(&shop).await).unwrap();
    let client = Client::connect(&context).await.unwrap();
    let lock = client.lock("shop/other", LockOptions::default()).await;
    lock.unwrap().release().await.unwrap();
    for key in ["shop/job/retries", "shop/jobs"] {
        client.put(key, 3).await.unwrap();
    }
    let history = shop.json("/history").await;
    let keys = Vec::from_iter(history.as_array().unwrap().iter().map(|it| &it["key"]));
    assert_eq!(keys, ["shop/jobs", "shop/job/retries"]);
}

/// With its key.
fn expired_certificate(folder: &Folder) -> String {
    let files = new_certificate(folder, "shop");
    let mut openssl = Command::new("openssl");
    openssl.args("x509 -in web.crt -signkey web.key -days 0 -out web.crt".split(' '));
    let output = openssl.current_dir(folder.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    joined(&files)
}
