//! Certificates of an ACME server, obtained by the script for `lego`.

use std::{fs, process::Command};

use holdfast_tests::harness::{
    Process, ports,
    program::{kvctl, kvctl_json},
    wait,
};
use serde_json::json;

use super::{Subject, TIMEOUT};

const SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../server/examples/acme-issuer.sh"
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs pebble and lego"]
async fn acme_server_issues_and_renews_a_certificate() {
    let subject = Subject::start(1).await;
    subject.openssl(
        "req -x509 -newkey rsa:2048 -nodes -keyout acme.key -out acme.crt -days 30 -subj /CN=localhost -addext \
         subjectAltName=DNS:localhost",
    );
    let [acme, management, challenge] = ports::free();
    let settings = json!({ "pebble": {
        "listenAddress": format!("127.0.0.1:{acme}"),
        "managementListenAddress": format!("127.0.0.1:{management}"),
        "certificate": subject.path("acme.crt"),
        "privateKey": subject.path("acme.key"),
        "httpPort": challenge,
        "tlsPort": challenge,
    }});
    fs::write(subject.files.join("pebble.json"), settings.to_string()).unwrap();
    let mut pebble = Command::new("pebble");
    pebble
        .env("PEBBLE_VA_NOSLEEP", "1")
        .args(["-config", &subject.path("pebble.json")]);
    let _pebble = Process::spawn(&mut pebble, &subject.files.join("pebble.log")).unwrap();

    let command = [
        "env".to_owned(),
        format!("LEGO_CA_CERTIFICATES={}", subject.path("acme.crt")),
        SCRIPT.to_owned(),
        subject.path("accounts"),
        "--server".to_owned(),
        format!("https://localhost:{acme}/dir"),
        "--email".to_owned(),
        "admin@shop.example".to_owned(),
        "--http".to_owned(),
        "--http.port".to_owned(),
        format!("127.0.0.1:{challenge}"),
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
