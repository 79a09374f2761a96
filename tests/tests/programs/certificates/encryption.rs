//! Encryption certificates: older versions stay usable.

use std::{collections::HashSet, fs, time::Duration};

use holdfast_client::{
    Client, ClientOptions, StartPolicy,
    certificates::{
        CertificateDecryptor, CertificateEncryptor, CertificateLoadError, CertificateLoader,
        envelope,
    },
};
use holdfast_tests::harness::{
    program::{kvctl, kvctl_json},
    wait,
};

use super::{Subject, TIMEOUT};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_encryption_keys_are_kept_until_they_are_retired() {
    let subject = Subject::start(1).await;
    let issue = [
        "certificate",
        "issue",
        "data",
        "--purpose",
        "encryption",
        "--algorithm",
        "p256",
    ];
    kvctl(&subject.context, &issue).await.success();
    let first = subject.show("data").await["certificate"]["sha256"].clone();
    for _ in 0..2 {
        kvctl(&subject.context, &["certificate", "renew", "data"])
            .await
            .success();
    }
    let shown = subject.show("data").await;
    let previous = shown["previous"].as_array().unwrap();
    assert!(
        previous.len() == 2 && previous.iter().any(|one| one["sha256"] == first),
        "{shown}"
    );
    let id = first.as_str().unwrap();
    let key = format!("certificates/data/previous/{id}/key");
    let opened = kvctl(&subject.context, &["secret", "get", &key])
        .await
        .success();
    assert!(opened.contains("PRIVATE KEY"));
    kvctl(
        &subject.context,
        &["certificate", "retire", "data", &id[..12], "--yes"],
    )
    .await
    .success();
    kvctl(&subject.context, &["secret", "get", &key])
        .await
        .fails(1, &["no secret"]);
    assert_eq!(
        subject.show("data").await["previous"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    kvctl(
        &subject.context,
        &["certificate", "destroy", "data", "--yes"],
    )
    .await
    .success();
    kvctl(&subject.context, &["certificate", "show", "data"])
        .await
        .fails(1, &["no certificate"]);
    let left = kvctl_json(&subject.context, &["list", "certificates/data/"]).await;
    assert_eq!(left["count"], 0, "{left}");
}

/// A service that decrypts, with a cache on its host.
async fn decryptor(client: &Client, subject: &Subject) -> CertificateDecryptor {
    let loader = client
        .certificates()
        .decryptor("data".parse().unwrap(), "test");
    let loader = loader.cache(subject.files.join("cache"));
    loader.open().await.unwrap()
}

fn encryptor(client: &Client, subject: &Subject) -> CertificateLoader<CertificateEncryptor> {
    let loader = client
        .certificates()
        .live_encryptor("data".parse().unwrap());
    loader.cache(subject.files.join("cache"))
}

/// A node with the certificate `data`.
async fn with_certificate() -> (Subject, Client) {
    let subject = Subject::start(1).await;
    let issue = "certificate issue data --purpose encryption --algorithm p256";
    subject.run(issue).await.success();
    let client = subject.cluster.client().await.unwrap();
    (subject, client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn stopped_services_hold_up_a_renewal_and_a_retirement_and_are_named() {
    let (subject, client) = with_certificate().await;
    let first = subject.show("data").await["certificate"]["sha256"].clone();
    let reader = decryptor(&client, &subject).await;
    // As in a program that ends at once.
    drop(encryptor(&client, &subject).open().await.unwrap());
    let have_reported = || async {
        let fleet = client.fleet().list("certificates/").await.ok()?;
        (fleet.entries.len() == 2).then_some(())
    };
    wait::until("reports", TIMEOUT, have_reported)
        .await
        .unwrap();
    drop(reader);

    subject.run("certificate renew data").await.success();
    let status = subject.run("certificate status data").await.success();
    assert_eq!(status.matches("older").count(), 1, "{status}");
    let (_, advice) = status.trim_end().split_once("\n  kvctl ").unwrap();
    subject.run(&advice.replace(" ''", "=")).await.success();
    until_active(&subject).await;
    subject
        .warns(
            "fleet forget --identity client/admin",
            &["stays", "fleet forget certificates/data/"],
        )
        .await;

    let retire = format!("certificate retire data {} --yes", first.as_str().unwrap());
    subject
        .run(&retire)
        .await
        .fails(1, &["may still encrypt", "delete its cache"]);
    let writer = encryptor(&client, &subject).open().await.unwrap();
    let is_retired = || async {
        subject
            .run(&retire)
            .await
            .stderr
            .contains("is destroyed")
            .then_some(())
    };
    wait::until("the retirement", TIMEOUT, is_retired)
        .await
        .unwrap();
    let sealed = writer.seal_authenticated(b"generation 0").await.unwrap();
    opens_all(&decryptor(&client, &subject).await, &[sealed]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_encrypted_for_a_destroyed_certificate() {
    let (mut subject, client) = with_certificate().await;
    let writer = encryptor(&client, &subject).open().await.unwrap();
    let destroyed = subject.run("certificate destroy data --yes").await;
    assert!(
        destroyed.stderr.contains("delete its cache"),
        "{destroyed:?}"
    );
    let is_refused = || async { writer.seal_authenticated(b"lost").await.err() };
    wait::until("a refusal", TIMEOUT, is_refused).await.unwrap();
    drop(writer);
    subject.cluster.kill_all();
    let restarted = encryptor(&client, &subject).open().await;
    assert!(
        matches!(restarted, Err(CertificateLoadError::Missing { .. })),
        "{restarted:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_does_not_wait_for_nodes_that_refuse_the_connection() {
    let (mut subject, client) = with_certificate().await;
    drop(encryptor(&client, &subject).open().await.unwrap());
    subject.cluster.kill_all();
    let context = subject.cluster.context().unwrap();
    let client = Client::lazy(&context, ClientOptions::default()).unwrap();
    let wait = Duration::from_secs(3_600);
    let patient = encryptor(&client, &subject).start(StartPolicy::ServerThenCache { wait });
    let opened = tokio::time::timeout(TIMEOUT, patient.open()).await.unwrap();
    opened
        .unwrap()
        .seal_authenticated(b"offline")
        .await
        .unwrap();
}

async fn encrypt(client: &Client, text: &str) -> Vec<u8> {
    let name = "data".parse().unwrap();
    let encryptor = client.certificates().encryptor(&name).await.unwrap();
    encryptor.seal_authenticated(text.as_bytes()).unwrap()
}

/// Encrypts with one certificate after another.
async fn three_generations(subject: &Subject, client: &Client) -> Vec<Vec<u8>> {
    let issue = ["certificate", "issue", "data", "--purpose", "encryption"];
    // Creating RSA keys takes seconds in a debug build.
    let issue = [&issue[..], &["--algorithm", "p256"]].concat();
    kvctl(&subject.context, &issue).await.success();
    let mut encrypted = vec![encrypt(client, "generation 0").await];
    for generation in 1..3 {
        let renew = ["certificate", "renew", "data"];
        kvctl(&subject.context, &renew).await.success();
        until_active(subject).await;
        encrypted.push(encrypt(client, &format!("generation {generation}")).await);
    }
    let recipients = encrypted
        .iter()
        .map(|data| envelope::recipients(data).unwrap());
    assert_eq!(recipients.collect::<HashSet<_>>().len(), 3);
    encrypted
}

async fn until_active(subject: &Subject) {
    let active = wait::until("the next version to be in use", TIMEOUT, || async {
        subject.show("data").await["next"].is_null().then_some(())
    });
    active.await.unwrap();
}

async fn opens_all(decryptor: &CertificateDecryptor, encrypted: &[Vec<u8>]) {
    for (generation, data) in encrypted.iter().enumerate() {
        let opened = decryptor.open_authenticated(data).await.unwrap();
        assert_eq!(opened.text().unwrap(), format!("generation {generation}"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn data_of_three_generations_is_decrypted_without_servers_and_on_new_hosts() {
    let mut subject = Subject::start(3).await;
    let client = subject.cluster.client().await.unwrap();
    let encrypted = three_generations(&subject, &client).await;
    let running = decryptor(&client, &subject).await;
    opens_all(&running, &encrypted).await;

    // A version that the service has not received yet is not used.
    let late = encrypt(&client, "before").await;
    wait::until("a report", TIMEOUT, || async {
        let fleet = kvctl_json(&subject.context, &["fleet"]).await;
        fleet
            .to_string()
            .contains("certificates/data/")
            .then_some(())
    })
    .await
    .unwrap();
    let renewed = kvctl(&subject.context, &["certificate", "renew", "data"]).await;
    assert!(
        renewed.stderr.contains("stays in use for encryption"),
        "{}",
        renewed.stderr
    );
    until_active(&subject).await;
    let newest = encrypt(&client, "after").await;
    assert_ne!(
        envelope::recipients(&late).unwrap(),
        envelope::recipients(&newest).unwrap()
    );

    let renewed = subject.show("data").await;
    let oldest = renewed["previous"].as_array().unwrap().iter();
    assert_eq!(oldest.count(), 3, "{renewed}");

    let backup = subject.path("backup");
    let create = ["backup", "create", "--out", &backup];
    kvctl(&subject.context, &create).await.success();
    subject.cluster.kill_all();
    opens_all(&running, &encrypted).await;
    assert_eq!(
        running
            .open_authenticated(&newest)
            .await
            .unwrap()
            .text()
            .unwrap(),
        "after"
    );
    drop(running);
    let context = subject.cluster.context().unwrap();
    let restarted = decryptor(
        &Client::lazy(&context, ClientOptions::default()).unwrap(),
        &subject,
    )
    .await;
    opens_all(&restarted, &encrypted).await;
    assert_eq!(
        restarted
            .open_authenticated(&newest)
            .await
            .unwrap()
            .text()
            .unwrap(),
        "after"
    );
    drop(restarted);

    // All hosts are lost. The backup and two shares are enough.
    subject.cluster.destroy_all().unwrap();
    let shares = subject
        .shares
        .iter()
        .take(2)
        .map(|file| fs::read(file).unwrap());
    fs::write(
        subject.files.join("shares"),
        shares.collect::<Vec<_>>().concat(),
    )
    .unwrap();
    let shares = subject.path("shares");
    let restore = ["--from", &backup, "--shares-file", &shares];
    subject.cluster.restore(&restore).await.unwrap();
    fs::remove_dir_all(subject.files.join("cache")).unwrap();
    let client = subject.cluster.client_waiting(TIMEOUT).await.unwrap();
    let on_new_host = decryptor(&client, &subject).await;
    opens_all(&on_new_host, &encrypted).await;
    subject.context = subject.cluster.context_file();
    let renew = ["certificate", "renew", "data"];
    kvctl(&subject.context, &renew).await.success();
}
