//! For which certificates of a cluster the SDK encrypts, and what other programs need of them.

use std::time::Duration;

use holdfast_client::{
    Client, ClientOptions, Context, StartPolicy,
    certificates::{
        CertificateEncryptor, CertificateLoadError, CertificateLoader,
        CertificatePurpose as Purpose, DecryptionError, envelope::EnvelopeError,
    },
};
use holdfast_tests::harness::wait;

use super::{Subject, TIMEOUT};

const ISSUE_FOR_TLS: &str = "certificate issue data --dns shop.example --algorithm rsa2048";
/// The rule that the manual names for a sender.
const SENDER: &str = "read:certificates/data/";

fn encryptor(client: &Client, subject: &Subject) -> CertificateLoader<CertificateEncryptor> {
    let loader = client
        .certificates()
        .live_encryptor("data".parse().unwrap());
    loader.cache(subject.files.join("cache"))
}

#[track_caller]
fn assert_is_refused(opened: Result<CertificateEncryptor, CertificateLoadError>) {
    match opened {
        Err(CertificateLoadError::NotForEncryption { why, .. }) => {
            assert!(why.contains("separate certificate"), "{why}");
        }
        other => panic!("{other:?}"),
    }
}

fn is_not_kept(error: &DecryptionError) -> bool {
    matches!(
        error,
        DecryptionError::Envelope(EnvelopeError::KeyNotKept { .. })
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn nothing_is_encrypted_for_a_key_that_a_renewal_drops() {
    let mut subject = Subject::start(1).await;
    let client = subject.cluster.client().await.unwrap();
    let (certificates, name) = (client.certificates(), "data".parse().unwrap());
    subject
        .ok("certificate issue data --purpose encryption --algorithm p256")
        .await;
    let running = encryptor(&client, &subject).open().await.unwrap();
    running.seal_authenticated(b"kept").await.unwrap();

    subject.ok("certificate destroy data --yes").await;
    subject.ok(ISSUE_FOR_TLS).await;
    let is_refused = || async {
        let sealed = running.seal_authenticated(b"lost").await;
        sealed.err().filter(is_not_kept)
    };
    wait::until("a refusal", TIMEOUT, is_refused).await.unwrap();
    drop(running);
    assert!(is_not_kept(
        &certificates.encryptor(&name).await.unwrap_err()
    ));
    assert_is_refused(certificates.live_encryptor(name.clone()).open().await);
    assert_is_refused(encryptor(&client, &subject).open().await);

    subject.save("certificate export data", "data.crt").await;
    subject.write("plain", "theirs");
    let theirs = subject.openssl("cms -encrypt -binary -aes256 -in plain data.crt");
    let decryptor = certificates.decryptor(name, "test").open().await.unwrap();
    let opened = decryptor
        .open_unauthenticated(theirs.as_bytes())
        .await
        .unwrap();
    assert_eq!(opened.expose(), b"theirs");

    subject.cluster.kill_all();
    let context = subject.cluster.context().unwrap();
    let offline = Client::lazy(&context, ClientOptions::default()).unwrap();
    assert_is_refused(encryptor(&offline, &subject).open().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_in_the_cache_ends_when_the_purpose_is_repaired() {
    let subject = Subject::start(1).await;
    let client = subject.cluster.client().await.unwrap();
    subject.ok(ISSUE_FOR_TLS).await;
    assert_is_refused(encryptor(&client, &subject).open().await);
    subject
        .ok("certificate issue data --purpose encryption")
        .await;
    let max_age = Duration::MAX;
    let loader = encryptor(&client, &subject).start(StartPolicy::CacheThenServer { max_age });
    loader
        .open()
        .await
        .unwrap()
        .seal_authenticated(b"kept")
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_purpose_encryption_encrypts_also_if_a_person_replaces_the_certificate() {
    let subject = Subject::start(1).await;
    let certificates = subject.cluster.client().await.unwrap().certificates();
    subject
        .ok("certificate issue own --purpose encryption --algorithm p256")
        .await;
    let own = "own".parse().unwrap();
    let own = certificates.reveal(&own, "test").await.unwrap().unwrap();
    for purpose in [Purpose::Tls, Purpose::Signing, Purpose::Encryption] {
        let name = purpose.as_str().parse().unwrap();
        let imported = certificates.import(&name, &own, Some(purpose), "");
        imported.await.unwrap();
        let once = certificates.encryptor(&name).await;
        let live = certificates.live_encryptor(name).open().await;
        if purpose == Purpose::Encryption {
            once.unwrap().seal_authenticated(b"kept").unwrap();
            live.unwrap().seal_authenticated(b"kept").await.unwrap();
        } else {
            assert!(is_not_kept(&once.unwrap_err()));
            assert_is_refused(live);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_encrypted_while_the_purpose_is_unknown() {
    let mut subject = Subject::start(1).await;
    for line in [
        "certificate issue data --purpose encryption --algorithm p256",
        "role set shop --allow read:certificates/data/ --deny read:certificates/data/settings",
        "identity issue shop --role shop --out shop",
    ] {
        subject.ok(line).await;
    }
    let context = Context::load(subject.files.join("shop/shop.toml")).unwrap();
    let client = || Client::lazy(&context, ClientOptions::default()).unwrap();
    match encryptor(&client(), &subject).open().await {
        Err(CertificateLoadError::Denied { rule, .. }) => assert_eq!(rule, SENDER),
        other => panic!("{other:?}"),
    }

    // The cache now has the certificate, but not its settings.
    subject.ok(&format!("role set shop --allow {SENDER}")).await;
    subject.cluster.kill_all();
    let impatient = client().with_timeout(Duration::from_secs(2));
    let running = encryptor(&impatient, &subject).open().await.unwrap();
    let error = running.seal_authenticated(b"lost").await.unwrap_err();
    assert!(matches!(error, DecryptionError::Read(_)), "{error}");

    subject.cluster.run(0).unwrap();
    let encrypts = || async { running.seal_authenticated(b"kept").await.ok() };
    wait::until("an envelope", TIMEOUT, encrypts).await.unwrap();
    drop(running);
    drop(encryptor(&client(), &subject).open().await.unwrap());
    subject.cluster.kill_all();
    let offline = encryptor(&client(), &subject).open().await.unwrap();
    offline.seal_authenticated(b"kept").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn the_sdk_can_use_what_is_imported_without_a_warning() {
    let subject = Subject::start(1).await;
    let certificates = subject.cluster.client().await.unwrap().certificates();
    let name = "data".parse().unwrap();
    let import = "certificate import data --purpose encryption --file new.crt --file new.key";
    let long_serial = format!("0x{}", "ab".repeat(25));
    for (serial, usage, warning) in [
        ("1", "keyEncipherment", None),
        ("2", "dataEncipherment", None),
        ("0", "keyAgreement", None),
        ("-5", "keyAgreement", None),
        (&long_serial[..], "keyAgreement", None),
        ("3", "digitalSignature", Some("do not allow encryption")),
        ("1", "keyAgreement", Some("same serial number 01")),
    ] {
        subject.openssl(&format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout new.key -out new.crt -subj /CN=data \
             -set_serial {serial} -addext keyUsage={usage}"
        ));
        if let Some(warning) = warning {
            subject.warns(import, &[warning]).await;
            continue;
        }
        let imported = subject.run(import).await;
        assert!(!imported.stderr.contains("warning"), "{imported:?}");
        imported.success();
        let encryptor = certificates.encryptor(&name).await.unwrap();
        let sealed = encryptor.seal_authenticated(b"data").unwrap();
        subject.write("sealed", &sealed);
        let decrypt = "cms -decrypt -binary -inform DER -in sealed -recip new.crt -inkey new.key";
        assert_eq!(subject.openssl(decrypt), "data", "{serial}");

        let loader = certificates.decryptor(name.clone(), "test");
        let decryptor = loader.without_reports().open().await.unwrap();
        let opened = decryptor.open_authenticated(&sealed).await.unwrap();
        assert_eq!(opened.expose(), b"data", "{serial}");
        let plain = encryptor.seal_unauthenticated(b"data").unwrap();
        assert!(matches!(
            decryptor.open_authenticated(&plain).await,
            Err(DecryptionError::Envelope(EnvelopeError::NotAuthenticated))
        ));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn a_new_certificate_suits_powershell_and_renewals_keep_their_usages() {
    let subject = Subject::start(1).await;
    let usages = async |line: &str, name: &str| {
        subject.ok(&format!("certificate {line}")).await;
        let export = format!("certificate export {name}");
        subject.save(&export, "shown.crt").await;
        let shown = subject.openssl("x509 -noout -ext extendedKeyUsage -in shown.crt");
        shown.lines().nth(1).unwrap_or_default().trim().to_owned()
    };
    let default = "1.3.6.1.4.1.311.80.1, E-mail Protection";
    let issue = "--purpose encryption --algorithm p256";
    assert_eq!(usages(&format!("issue new {issue}"), "new").await, default);
    assert_eq!(usages("renew new", "new").await, default);

    let fingerprint = subject.openssl("x509 -noout -fingerprint -sha1 -in shown.crt");
    let (_, fingerprint) = fingerprint.trim().split_once('=').unwrap();
    let thumbprint = fingerprint.replace(':', "").to_lowercase();
    assert_eq!(
        subject.show("new").await["certificate"]["thumbprint"],
        thumbprint
    );
    assert!(
        subject
            .ok("certificate show new")
            .await
            .contains(&thumbprint)
    );

    let chosen = format!("issue mail {issue} --usage email");
    for line in [&chosen[..], "renew mail", "issue mail"] {
        assert_eq!(usages(line, "mail").await, "E-mail Protection", "{line}");
    }
}
