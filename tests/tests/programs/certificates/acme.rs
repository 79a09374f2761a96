//! Certificates of an ACME server, obtained by the script for `lego`.

mod accounts;
mod guide;
mod pebble;

use std::fs;

use holdfast_tests::harness::{
    program::{kvctl, kvctl_json},
    wait,
};

use self::pebble::{Pebble, SCRIPT};
use super::{Subject, TIMEOUT};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs pebble and lego"]
async fn acme_server_issues_and_renews_a_certificate() {
    let subject = Subject::start(1).await;
    let pebble = Pebble::start(&subject.files).await;
    let command = [
        "env".to_owned(),
        format!("LEGO_CA_CERTIFICATES={}", pebble.certificate.display()),
        SCRIPT.to_owned(),
        subject.path("accounts"),
        "--server".to_owned(),
        pebble.directory.clone(),
        "--email".to_owned(),
        "admin@shop.example".to_owned(),
        "--http".to_owned(),
        "--http.port".to_owned(),
        format!("127.0.0.1:{}", pebble.challenge_port),
    ];
    let issuers = format!("[acme]\nexec = {command:?}\n");
    let folder = subject.cluster.dir(0);
    fs::write(folder.join("certificate-issuers.toml"), issuers).unwrap();
    let request = [
        "certificate",
        "request",
        "shop",
        "--dns",
        "localhost",
        "--issuer",
        "acme",
    ];
    kvctl(&subject.context, &request).await.success();
    let issued = async |before: &str| {
        let issued = wait::until("a certificate", TIMEOUT, || async {
            let shown = kvctl_json(&subject.context, &["certificate", "show", "shop"]).await;
            let serial = shown["certificate"]["serial"].as_str()?;
            (serial != before).then(|| shown.clone())
        });
        issued.await.unwrap()
    };
    let first = issued("").await;
    let issuer = first["certificate"]["issuer"].as_str().unwrap();
    assert!(issuer.contains("Pebble"), "{issuer}");
    let renew = ["certificate", "renew", "shop"];
    kvctl(&subject.context, &renew).await.success();
    issued(first["certificate"]["serial"].as_str().unwrap()).await;
}
