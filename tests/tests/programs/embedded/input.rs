//! What the example refuses, and what its history shows.

use holdfast_client::{Client, Context, LockOptions};
use holdfast_tests::harness::Folder;
use serde_json::json;

use super::shop::{Site, certificate_for, new_certificate, new_certificate_with, openssl};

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
        let files = new_certificate_with(&site.folder, "shop", options);
        let (status, message) = shop.upload(&files, None).await;
        let expected = if cause.is_some() { 422 } else { 200 };
        assert_eq!(status, expected, "{options}: {message}");
        assert!(cause.is_none_or(|it| message.contains(it)), "{message}");
    }

    // Another node may be reached by the name that the second certificate lacks.
    let both = certificate_for(&site.folder, "both", "IP:127.0.0.1,DNS:b.example", false);
    assert_eq!(shop.upload(&both, None).await.0, 200);
    let one = certificate_for(&site.folder, "one", "IP:127.0.0.1", false);
    let (status, message) = shop.upload(&one, None).await;
    assert!(
        status == 428 && message.contains("not valid for b.example"),
        "{message}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shop_blames_the_input_for_what_the_store_refuses() {
    let site = Site::new::<1>();
    let shop = site.start(0);
    let form = shop.json("/settings").await;
    let files = new_certificate(&site.folder, "shop");
    openssl(
        &site.folder,
        "x509 -in web.crt -signkey web.key -days 0 -out web.crt",
    );
    let (status, message) = shop.upload(&files, None).await;
    assert!(status == 422 && message.contains("expired"), "{message}");
    openssl(
        &site.folder,
        "pkey -in web.key -traditional -aes256 -passout pass:geheim -out old.key",
    );
    let files = ["web.crt", "old.key"].map(|name| site.folder.join(name));
    let (status, message) = shop.upload(&files, Some("geheim")).await;
    assert_eq!(status, 422);
    for part in ["old.key", "outdated format", "for a .pfx file"] {
        assert!(message.contains(part), "{message}");
    }
    let with_large = |field: &str| {
        let mut form = form.clone();
        form["settings"][field] = json!("x".repeat(1024 * 1024 + 1));
        form.to_string()
    };
    for (method, path, body, cause) in [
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
async fn the_history_of_a_shop_shows_fields_and_no_locks_or_markers() {
    let site = Site::new::<1>();
    let shop = site.start(0);
    let context = Context::load(site.context(&shop).await).unwrap();
    let client = Client::connect(&context).await.unwrap();
    let lock = client.lock("shop/other", LockOptions::default()).await;
    lock.unwrap().release().await.unwrap();
    for key in [
        "shop/job/retries",
        "shop/a%2Fb@node:n1",
        "shop/jobs/_@role:_empty",
    ] {
        client.put(key, 3).await.unwrap();
    }
    let history = shop.json("/history").await;
    let fields = Vec::from_iter(history.as_array().unwrap().iter().map(|it| &it["fields"]));
    assert_eq!(
        json!(fields),
        json!([[["jobs"]], [["a/b"]], [["job", "retries"]]])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shop_takes_the_files_that_companies_hand_out_with_their_chain() {
    let site = Site::new::<1>();
    let shop = site.start(0);
    let context = Context::load(site.context(&shop).await).unwrap();
    let client = Client::connect(&context).await.unwrap();
    let new = "req -x509 -nodes -days 365 -newkey ec -pkeyopt group:P-256";
    for command in [
        &format!("{new} -subj /CN=root -keyout root.key -out root.crt"),
        &format!("{new} -subj /CN=issuer -CA root.crt -CAkey root.key -keyout ca.key -out ca.crt"),
        &format!(
            "{new} -subj /CN=shop -CA ca.crt -CAkey ca.key -keyout web.key -out web.crt \
             -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        ),
        "pkcs12 -export -in web.crt -inkey web.key -certfile ca.crt -passout pass:geheim -out all.pfx",
        "pkcs8 -topk8 -in web.key -passout pass:geheim -out encrypted.key",
        "crl2pkcs7 -nocrl -certfile ca.crt -certfile root.crt -outform DER -out chain.p7b",
        "x509 -in ca.crt -outform DER -out ca.cer",
    ] {
        openssl(&site.folder, command);
    }
    for (names, password) in [
        (&["all.pfx"][..], Some("geheim")),
        (&["chain.p7b", "encrypted.key", "web.crt"], Some("geheim")),
        (&["web.crt", "web.key", "ca.cer"], None),
    ] {
        let files = Vec::from_iter(names.iter().map(|name| site.folder.join(name)));
        if password.is_some() {
            let (status, message) = shop.upload(&files, None).await;
            assert!(status == 422 && message.contains("password"), "{message}");
            assert_eq!(shop.upload(&files, Some("wrong")).await.0, 422);
        }
        let (status, message) = shop.upload(&files, password).await;
        assert_eq!(status, 200, "{names:?}: {message}");
        let stored = client.certificates().get(&"web".parse().unwrap()).await;
        let chain = stored.unwrap().unwrap().chain.unwrap().unwrap();
        let subjects = Vec::from_iter(chain.infos().map(|info| info.subject));
        assert!(subjects[1].contains("issuer"), "{names:?}: {subjects:?}");
        // The next upload must bring its own chain.
        let other = Folder::new().unwrap();
        assert_eq!(
            shop.upload(&new_certificate(&other, "other"), None).await.0,
            200
        );
    }
}
