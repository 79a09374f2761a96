//! Private keys of certificates exist in plaintext only where someone asked for them.

use std::{fs, sync::Arc};

use holdfast_client::certificates::CertificateFile;
use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions,
        program::{kvctl, kvctl_json},
    },
    leak::{Markers, Scanner, Searched},
};

use super::Subject;

/// The end of the private number of a P-256 key, from a PEM text that contains the key. PEM has it in one line, where
/// the search finds it, too.
fn private_number(pem: &str) -> Vec<u8> {
    let key = CertificateFile::read(pem.as_bytes(), None).unwrap().key;
    let key = key.unwrap();
    // The version of the inner structure (RFC 5915), and the beginning of a string of 32 bytes.
    let before = [2, 1, 1, 4, 32];
    let at = key.pkcs8().windows(5).position(|bytes| bytes == before);
    key.pkcs8()[at.unwrap() + 5..][12..32].to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn private_keys_are_neither_on_disk_nor_in_logs() {
    let options = ClusterOptions {
        environment: vec![("HOLDFAST_LOG", "trace".to_owned())],
        ..ClusterOptions::default()
    };
    let mut subject = Subject::of(Cluster::start_with(options).await.unwrap()).await;
    let context = subject.context.clone();
    let export = async |name: &str| {
        let pem = kvctl(&context, &["certificate", "export", name, "--key"]).await;
        private_number(&pem.success())
    };
    let mut markers = Markers::default();
    for arguments in [
        &["issue", "shop", "--dns", "shop.example"][..],
        &[
            "issue",
            "data",
            "--purpose",
            "encryption",
            "--algorithm",
            "p256",
        ],
    ] {
        kvctl(&context, &[&["certificate"], arguments].concat())
            .await
            .success();
        markers.known(arguments[1], &export(arguments[1]).await);
    }
    markers.known("the CA", &export("service-ca").await);
    for name in ["shop", "data"] {
        kvctl(&context, &["certificate", "renew", name])
            .await
            .success();
        markers.known(format!("renewed {name}"), &export(name).await);
    }
    // Requests have keys of their own, and so do files that are imported.
    let request = ["certificate", "request", "web", "--dns", "shop.example"];
    kvctl(&context, &request).await.success();
    let request_key = ["secret", "get", "certificates/web/request-key"];
    let request_key = kvctl(&context, &request_key).await.success();
    markers.known("the request", &private_number(&request_key));
    subject.openssl(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout own.key -out own.crt -subj /CN=own",
    );
    subject.openssl("pkcs12 -export -inkey own.key -in own.crt -out own.p12 -passout pass:sesame");
    let own = fs::read_to_string(subject.files.join("own.key")).unwrap();
    markers.known("the imported one", &private_number(&own));
    fs::write(subject.files.join("password"), "sesame").unwrap();
    let (file, password) = (subject.path("own.p12"), subject.path("password"));
    let files = ["--file", &file, "--password-file", &password];
    subject.import("own", &files).await.success();
    let wrong = ["--file", &file, "--password-file", &file];
    subject.import("own", &wrong).await.fails(1, &[]);
    kvctl_json(&context, &["backup", "create"]).await;
    // The log is read again, and a snapshot is written.
    subject.cluster.kill_all();
    subject.cluster.repair().unwrap();
    subject.cluster.wait_until_converged().await.unwrap();

    let scanner = Arc::new(Scanner::new(&markers).unwrap());
    let search = || {
        let mut searched = Searched::default();
        let folder = subject.cluster.folder().path();
        scanner.folder(folder, &[], &mut searched).unwrap();
        searched
    };
    let found = search();
    let own: Vec<_> = found
        .leaks()
        .iter()
        .map(|leak| format!("{leak:?}"))
        .collect();
    assert!(own.iter().all(|leak| leak.contains("own.key")), "{own:#?}");
    // The search finds what the user has created.
    assert!(!own.is_empty());
}
