//! Private keys and pending requests end only when someone says so.

use std::fs;

use holdfast_tests::{
    harness::{Cluster, ClusterOptions, wait},
    releases::Release,
};

use super::{CA, Subject, TIMEOUT};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_command_loses_an_encryption_key() {
    let subject = Subject::start(1).await;
    subject
        .ok("certificate issue data --purpose encryption --algorithm p256")
        .await;
    let (first, revision) = (
        subject.sha256("data").await,
        subject.show("data").await["revision"].clone(),
    );
    let settings = r#"put certificates/data/settings {"purpose":"tls","source":"import"}"#;
    subject.run(settings).await.fails(1, &["is for encryption"]);
    subject.ok("backup create --out backup").await;
    subject
        .warns(
            "certificate export data --key --out first.pem",
            &["next renewal"],
        )
        .await;
    subject.ok("certificate renew data").await;
    let second = subject.sha256("data").await;
    for line in [
        format!("rollback certificates/data/ --prefix --to {revision}"),
        "delete --prefix certificates/data/".to_owned(),
        format!("delete --prefix certificates/data/previous/{first}/"),
    ] {
        subject
            .run(&line)
            .await
            .fails(1, &["data may be encrypted", "certificate retire"]);
    }
    for command in ["issue", "request"] {
        let line = format!("certificate {command} data --purpose tls --dns shop.example");
        subject.run(&line).await.fails(1, &["is for encryption"]);
    }

    subject.ok("certificate rollback data").await;
    let shown = subject.show("data").await;
    assert_eq!(
        (
            &shown["certificate"]["sha256"],
            &shown["previous"][0]["sha256"]
        ),
        (&first.clone().into(), &second.clone().into())
    );
    subject
        .ok(&format!("certificate rollback data {}", &second[..8]))
        .await;
    let prefix = format!("--prefix certificates/data/previous/{first}/");
    let retired = subject
        .run(&format!("certificate retire data {first} --yes"))
        .await;
    retired.fails(0, &["kvctl backup fetch", &prefix]);
    subject
        .run(&format!("certificate rollback data --to {revision}"))
        .await
        .fails(1, &["was destroyed"]);
    subject
        .run(&format!(
            "secret get certificates/data/key --revision {revision}"
        ))
        .await
        .fails(1, &["was destroyed"]);

    // The retired version returns only to decrypt, unless the user insists.
    let import = "certificate import data --file first.pem";
    subject.run(import).await.fails(1, &[&first, "--force"]);
    subject
        .warns(
            &format!("backup restore backup {prefix}"),
            &[&first, "was retired"],
        )
        .await;
    let restore = "backup restore backup --prefix certificates/data/ --sync";
    subject.ok(restore).await;
    assert_eq!(subject.show("data").await["previous"][0]["sha256"], first);
    for line in [import, "certificate rollback data"] {
        subject.run(line).await.fails(1, &["was retired"]);
    }
    assert_eq!(subject.sha256("data").await, second);
    subject
        .warns("certificate rollback data --force", &["was retired"])
        .await;
    assert_eq!(subject.sha256("data").await, first);
    subject.ok("certificate rollback data").await;

    subject.ok("certificate revoke data --yes").await;
    subject
        .run("certificate rollback data")
        .await
        .fails(1, &["is revoked"]);
    subject.ok("certificate destroy data --yes").await;
    subject.run(restore).await.fails(1, &["was destroyed"]);

    // Another purpose needs no --force, so it must not replace that option.
    subject
        .ok("certificate issue mail --purpose encryption --algorithm p256")
        .await;
    subject
        .run("certificate export mail --key --out mail.pem")
        .await
        .success();
    subject.ok("certificate destroy mail --yes").await;
    let import = "certificate import mail --file mail.pem --purpose";
    subject
        .warns(&format!("{import} tls"), &["destroyed"])
        .await;
    subject
        .run(&format!("{import} encryption"))
        .await
        .fails(1, &["--force"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_restores_the_names_for_renewals() {
    let subject = Subject::start(1).await;
    subject
        .ok("certificate issue web --dns shop.example --valid 398d")
        .await;
    subject
        .run("certificate rollback web")
        .await
        .fails(1, &["no such earlier version"]);
    subject
        .warns(
            "certificate issue web --dns shpo.example",
            &["no longer valid for shop.example"],
        )
        .await;
    let settings = subject.ok("get certificates/web/settings").await;
    assert!(settings.contains(&(398 * 86_400).to_string()), "{settings}");
    subject.ok("certificate rollback web").await;
    subject.ok("certificate renew web").await;
    assert_eq!(
        subject.show("web").await["certificate"]["names"][0],
        "shop.example"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_reveals_only_the_keys_that_it_needs() {
    let subject = Subject::start(1).await;
    for (name, purpose) in [("web", "tls"), ("data", "encryption")] {
        subject
            .ok(&format!(
                "certificate issue {name} --dns shop.example --purpose {purpose} --algorithm p256"
            ))
            .await;
        subject.ok(&format!("certificate request {name}")).await;
    }
    let rules = "--allow read:certificates/ --allow reveal:certificates/web/key --allow reveal:certificates/data/key";
    subject.ok(&format!("role set shop {rules}")).await;
    subject
        .ok("identity issue shop --role shop --out shop")
        .await;
    let context = holdfast_client::Context::load(subject.files.join("shop/shop.toml")).unwrap();
    let client = holdfast_client::Client::connect(&context).await.unwrap();
    client
        .tls_certificate("web".parse().unwrap())
        .open()
        .await
        .unwrap();
    client
        .certificates()
        .decryptor("data".parse().unwrap(), "test")
        .open()
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_request_keeps_its_issuer() {
    let subject = Subject::start(1).await;
    subject
        .ok("certificate request web --dns shop.example --issuer corporate")
        .await;
    for (options, has_issuer) in [("--dns www.example", true), ("--no-issuer", false)] {
        subject
            .ok(&format!("certificate request web {options}"))
            .await;
        assert_eq!(
            subject
                .ok("get certificates/web/settings")
                .await
                .contains("corporate"),
            has_issuer
        );
    }
    subject.ok("certificate cancel web").await;
    subject
        .run("certificate cancel web")
        .await
        .fails(1, &["no pending"]);
    subject
        .run("certificate show web")
        .await
        .fails(1, &["no certificate"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn a_pending_request_survives_until_it_is_answered() {
    let subject = Subject::start(1).await;
    subject.create("root", "/CN=Root", "root", 99, CA);
    subject
        .save(
            "certificate request web --dns shop.example --subject O=Shop",
            "web.csr",
        )
        .await;
    subject.answer("web");
    subject.ok("certificate renew web").await;
    subject.ok("certificate request web").await;
    subject
        .run("certificate request web --algorithm p384")
        .await
        .fails(1, &["certificate cancel web"]);
    subject
        .run("delete --prefix certificates/web/")
        .await
        .fails(1, &["is pending"]);
    let stopgap = subject.ok("certificate issue web --dns shop.example").await;
    assert!(!stopgap.contains("REQUEST"), "{stopgap}");
    subject.ok("certificate import web --file web.crt").await;
    let shown = subject.show("web").await;
    assert!(
        shown["source"] == "request" && shown["signing_request"].is_null(),
        "{shown}"
    );
    subject.save("certificate renew web", "web.csr").await;
    assert!(
        subject
            .openssl("req -noout -subject -in web.csr")
            .contains("Shop")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn imported_encryption_keys_stay_also_if_they_have_expired() {
    let subject = Subject::start(1).await;
    subject.create("leaf", "/CN=data", "leaf", 99, "keyUsage=keyAgreement");
    subject.create_dated("old", "20200101000000Z", "20210101000000Z");
    subject.create("bare", "/CN=bare", "bare", 99, "basicConstraints=CA:FALSE");
    let bare = "certificate import bare --file bare.crt --file bare.key";
    subject.warns(bare, &["--purpose encryption"]).await;
    subject.ok("certificate destroy bare --yes").await;
    subject
        .warns(
            &format!("{bare} --purpose encryption --force"),
            &["destroyed"],
        )
        .await;
    subject
        .ok("certificate import data --purpose encryption --file leaf.crt --file leaf.key")
        .await;
    let imported = subject.sha256("data").await;
    subject
        .warns(
            "certificate import data --file old.crt --file old.key",
            &["only to decrypt"],
        )
        .await;
    assert_eq!(subject.sha256("data").await, imported);
    subject.ok("certificate issue data --algorithm p256").await;
    assert_eq!(subject.show("data").await["purpose"], "encryption");

    let client = subject.cluster.client().await.unwrap();
    let decryptor = client
        .certificates()
        .decryptor("data".parse().unwrap(), "test")
        .open()
        .await
        .unwrap();
    fs::write(subject.files.join("plain"), "old data").unwrap();
    for name in ["leaf", "old"] {
        let encrypted = subject.openssl(&format!(
            "cms -encrypt -binary -aes256 -in plain {name}.crt"
        ));
        assert_eq!(
            decryptor
                .open_unauthenticated(encrypted.as_bytes())
                .await
                .unwrap()
                .expose(),
            b"old data"
        );
    }
    super::guide::rewraps_what_the_sdk_has_encrypted(&subject);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn what_the_second_release_has_left_is_repaired_after_an_upgrade() {
    let program = Some(Release("ad48458".to_owned()).program("kvd"));
    let cluster = Cluster::start_with(ClusterOptions {
        nodes: 1,
        program,
        ..ClusterOptions::default()
    });
    let mut subject = Subject::of(cluster.await.unwrap()).await;
    subject.create("ca", "/DC=example/DC=corp/CN=Corp", "ca", 999, CA);
    subject
        .ok("certificate import service-ca --purpose ca --file ca.crt --file ca.key")
        .await;
    subject.ok("certificate issue web --dns shop.example").await;
    assert!(
        !subject.show("web").await["certificate"]["issuer"]
            .to_string()
            .contains("example")
    );
    let mut reveals = Vec::new();
    for name in ["retired", "dropped"] {
        subject
            .ok(&format!(
                "certificate issue {name} --purpose encryption --algorithm p256"
            ))
            .await;
        reveals.push(format!(
            "secret get certificates/{name}/key --revision {}",
            subject.show(name).await["revision"]
        ));
    }
    let first = subject.sha256("retired").await;
    subject.ok("certificate renew retired").await;
    subject
        .ok(&format!("certificate retire retired {first} --yes"))
        .await;
    subject
        .ok("certificate issue dropped --purpose tls --dns shop.example")
        .await;
    subject.ok(&reveals[0]).await;

    subject.cluster.upgrade_together().unwrap();
    let destroyed = wait::until("the copy to be destroyed", TIMEOUT, || async {
        subject
            .run(&reveals[0])
            .await
            .stderr
            .contains("was destroyed")
            .then_some(())
    });
    destroyed.await.unwrap();
    // The history has the only copy of a key that nobody has retired.
    subject.ok(&reveals[1]).await;
    subject.ok("certificate rollback dropped").await;
    assert_eq!(subject.show("dropped").await["purpose"], "encryption");
    let issued = wait::until("a valid certificate", 3 * TIMEOUT, || async {
        subject.show("web").await["certificate"]["issuer"]
            .to_string()
            .contains("example")
            .then_some(())
    });
    issued.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_a_rollback_has_put_to_use_is_not_reported_as_destroyed() {
    let subject = Subject::start(1).await;
    subject
        .ok("certificate issue data --purpose encryption --algorithm p256")
        .await;
    let first = subject.sha256("data").await;
    subject.ok("certificate renew data").await;
    let second = subject.sha256("data").await;
    subject.ok("certificate rollback data").await;
    let certificates = subject.cluster.client().await.unwrap().certificates();
    let refused = certificates
        .retire(&"data".parse().unwrap(), &first, "")
        .await;
    assert!(refused.unwrap_err().to_string().contains("is in use"));
    subject.ok("secret get certificates/data/key").await;
    let printed = format!("{}:{}", &second[..2], &second[2..8]).to_uppercase();
    subject
        .ok(&format!("certificate retire data {printed} --yes"))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_is_cancelled_or_outlives_a_revocation_hides_nothing() {
    let subject = Subject::start(1).await;
    subject
        .ok("certificate issue web --dns shop.example.")
        .await;
    let issued = subject.show("web").await;
    assert_eq!(issued["certificate"]["names"][0], "shop.example");
    subject
        .warns("certificate request web", &["no longer renews"])
        .await;
    subject.ok("certificate cancel web").await;
    let cancelled = subject.show("web").await;
    for field in ["source", "certificate"] {
        assert!(!issued[field].is_null(), "{issued}");
        assert_eq!(cancelled[field], issued[field]);
    }
    subject.ok("certificate renew web").await;
    assert_ne!(subject.sha256("web").await, issued["certificate"]["sha256"]);

    subject.ok("certificate request web").await;
    subject
        .warns("certificate revoke web --yes", &["stays in use"])
        .await;
    let finding = subject.finding("certificate-not-renewed", "web").await;
    assert!(finding.contains("is revoked"), "{finding}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_restores_chains_and_trusted_cas() {
    let subject = Subject::start(1).await;
    for name in ["a", "b"] {
        subject.create(name, &format!("/CN={name}"), name, 99, CA);
    }
    subject
        .ok("certificate issue other --dns other.example")
        .await;
    subject.create("web", "/CN=web", "a", 90, "subjectAltName=DNS:web");
    for (name, first, second) in [
        ("partners", "--trust --file a.crt", "--trust --file b.crt"),
        ("service-ca", "--trust --file a.crt", "--trust --file b.crt"),
        (
            "web",
            "--file web.crt --file web.key",
            "--file web.crt --file web.key --file a.crt",
        ),
    ] {
        let get = format!("get certificates/{name}/certificate");
        subject
            .ok(&format!("certificate import {name} {first}"))
            .await;
        let before = subject.ok(&get).await;
        subject
            .ok(&format!("certificate import {name} {second}"))
            .await;
        assert_ne!(subject.ok(&get).await, before);
        subject.ok(&format!("certificate rollback {name}")).await;
        assert_eq!(subject.ok(&get).await, before);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_cannot_serve_their_purpose_are_refused() {
    let subject = Subject::start(1).await;
    subject.openssl("genpkey -algorithm ed25519 -out ed.key");
    subject.create("ed", "/CN=ed", "ed", 90, "subjectAltName=DNS:ed");
    let jks = [
        &[0xFE, 0xED, 0xFE, 0xED, 0, 0, 0, 2][..],
        &subject.read("ed.crt"),
    ];
    subject.write("ed.jks", jks.concat());
    for (line, words) in [
        (
            "data --purpose encryption --file ed.crt --file ed.key",
            "can only sign",
        ),
        (
            "service-ca --purpose tls --file ed.crt --file ed.key",
            "choose another name",
        ),
        ("web --file ed.jks", "keytool"),
    ] {
        let refused = subject.run(&format!("certificate import {line}")).await;
        refused.fails(1, &[words]);
    }
}
