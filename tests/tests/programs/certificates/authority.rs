//! The service CA: corporate ones, its end, its successor and its revocations.

use std::{fs, time::Duration};

use holdfast_tests::harness::wait;
use rustls::{client::danger::ServerCertVerifier as _, pki_types::UnixTime};

use super::{CA, Subject, TIMEOUT, joined};

impl Subject {
    async fn use_ca(&self, name: &str) {
        self.ok(&format!(
            "certificate import service-ca --file {name}.crt --file {name}.key"
        ))
        .await;
    }

    /// What `openssl verify` says about a file, with the CAs and revocation lists of the cluster.
    async fn verdict(&self, file: &str) -> String {
        self.save("certificate export service-ca", "trusted.pem")
            .await;
        self.save("certificate export service-ca --crl", "crl.pem")
            .await;
        let options = "verify -x509_strict -purpose sslserver -crl_check_all -CRLfile crl.pem -CAfile trusted.pem";
        let mut command = std::process::Command::new("openssl");
        let output = command
            .args(options.split(' '))
            .arg(file)
            .current_dir(&self.files)
            .output()
            .unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    async fn assert_valid(&self, name: &str) {
        self.save(&format!("certificate export {name}"), "leaf.pem")
            .await;
        assert_eq!(self.verdict("leaf.pem").await, "leaf.pem: OK\n");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn certificates_of_corporate_cas_verify() {
    let subject = Subject::start(1).await;
    let usual = format!("{CA}; keyUsage=keyCertSign,cRLSign");
    subject.openssl("ecparam -name secp521r1 -genkey -noout -out ca1.key");
    subject.openssl("genrsa -out ca2.key 2048");
    let names = [
        "/DC=example/DC=corp/CN=Corp-CA",
        "/C=DE/OU=A/OU=B/CN=Two",
        "/O=Corp+OU=IT/CN=Joined -multivalue-rdn",
    ];
    for (number, name) in names.into_iter().enumerate() {
        let ca = format!("ca{number}");
        subject.create(&ca, name, &ca, 999, &usual);
        subject.use_ca(&ca).await;
        subject.ok("certificate issue web --dns shop.example").await;
        subject.assert_valid("web").await;
    }
    assert!(
        subject
            .ok("certificate export service-ca --key")
            .await
            .contains("PRIVATE KEY")
    );

    subject.create(
        "limited",
        "/CN=Limited",
        "limited",
        999,
        &format!("{usual}; nameConstraints=permitted;DNS:corp.example"),
    );
    subject.use_ca("limited").await;
    subject
        .run("certificate renew web")
        .await
        .fails(1, &["name constraints", "shop.example"]);
    subject
        .ok("certificate issue web --dns shop.corp.example")
        .await;
    subject.assert_valid("web").await;
    subject.create("last", "/CN=Last", "last", 999, &format!("{CA},pathlen:0"));
    subject.create("below", "/CN=Below", "last", 999, CA);
    let below = "certificate import service-ca --file below.crt --file below.key --file last.crt";
    subject.run(below).await.fails(1, &["so many CAs"]);
    subject.create(
        "users",
        "/CN=Users",
        "users",
        999,
        &format!("{usual}; extendedKeyUsage=clientAuth"),
    );
    subject.use_ca("users").await;
    subject
        .run("certificate renew web")
        .await
        .fails(1, &["may not issue certificates for TLS servers"]);
    subject
        .ok("certificate issue user --dns user.example --usage client")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn requests_have_the_subject_usages_and_key_that_a_ca_expects() {
    let subject = Subject::start(1).await;
    let shown = async |line: &str| {
        subject.save(line, "shown.csr").await;
        subject.openssl("req -verify -noout -text -nameopt RFC2253 -in shown.csr")
    };
    let long = "a".repeat(62);
    let cases: [(&str, &[&str]); 7] = [
        (
            "request web --dns shop.example --algorithm rsa2048 --subject OU=Web,~OU=IT,~O=Shop\\,~Inc.,~S=Bayern,~C=DE",
            &[
                "CN=shop.example,OU=Web,OU=IT,O=Shop\\, Inc.,ST=Bayern,C=DE",
                "2048 bit",
                "Key Encipherment",
                "Web Server",
            ],
        ),
        ("renew web", &["OU=IT", "2048 bit"]),
        (
            "request data --purpose encryption --algorithm p256 --usage document-encryption --subject /DC=example/DC=corp/CN=Data",
            &[
                "CN=Data,DC=corp,DC=example",
                "1.3.6.1.4.1.311.80.1",
                "Key Agreement",
            ],
        ),
        (
            &format!("request long --dns {long}.example --dns short.example"),
            &["Subject: CN=short.example"],
        ),
        (
            "request address --ip 192.0.2.7 --ip 2001:db8::7",
            &["Subject: \n", "Alternative Name: critical"],
        ),
        (
            "request address --subject O=Shop",
            &["Subject: O=Shop\n", "Alternative Name: \n"],
        ),
        (
            "request service-ca --subject CN=Issuing~CA",
            &["CA:TRUE", "Certificate Sign, CRL Sign"],
        ),
    ];
    for (line, expected) in cases {
        let text = shown(&format!("certificate {line}")).await;
        assert!(
            expected.iter().all(|part| text.contains(part)),
            "{line}: {text}"
        );
    }
    for (option, why) in [
        ("--subject C=Germany", "not a field"),
        ("--subject Shop", "not a field"),
        ("--usage web", "not a usage"),
    ] {
        subject
            .run(&format!(
                "certificate request other --dns a.example {option}"
            ))
            .await
            .fails(1, &[why]);
    }

    subject
        .run("certificate issue shop --dns shop.example")
        .await
        .fails(1, &["waits for the answer"]);
    subject.create("root", "/DC=example/DC=corp/CN=Root", "root", 999, CA);
    subject.answer("shown");
    subject
        .ok("certificate import service-ca --file shown.crt --file root.crt")
        .await;
    subject
        .ok("certificate issue shop --dns shop.example --ttl 30d")
        .await;
    subject.save("certificate export shop", "shop.pem").await;
    subject.openssl("verify -purpose sslserver -CAfile root.crt -untrusted shop.pem shop.pem");

    shown("certificate request bare --ip 192.0.2.7").await;
    subject.answer("shown");
    subject.ok("certificate import bare --file shown.crt").await;
    let bare = subject.show("bare").await;
    assert_eq!(bare["certificate"]["subject"], "192.0.2.7");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn a_certificate_that_ends_with_its_ca_waits_for_the_next_one() {
    let subject = Subject::start(1).await;
    subject.create("ending", "/CN=Ending", "ending", 20, CA);
    subject.use_ca("ending").await;
    subject
        .warns("certificate issue web --dns shop.example", &["ends early"])
        .await;
    let first = subject.sha256("web").await;
    // Several rounds of the leader's task, and a slow command that delays none of them.
    let issuers = "[slow]\nexec = ['sh', '-c', 'while kill -0 $PPID; do sleep 0.2; done']\n";
    fs::write(
        subject.cluster.dir(0).join("certificate-issuers.toml"),
        issuers,
    )
    .unwrap();
    subject
        .ok("certificate request slow --dns slow.example --issuer slow")
        .await;
    subject
        .ok("certificate issue clock --dns clock.example --ttl 10s")
        .await;
    let clock = subject.sha256("clock").await;
    let renewed = wait::until("another renewal", TIMEOUT, || async {
        (subject.sha256("clock").await != clock).then_some(())
    });
    renewed.await.unwrap();
    assert_eq!(subject.sha256("web").await, first);
    assert!(
        subject
            .finding("certificate-expiring", "web")
            .await
            .contains("import service-ca")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn the_own_ca_is_replaced_in_time_and_trusted_before_it_signs() {
    let subject = Subject::start(1).await;
    subject.write("ca.cnf", super::CA_SETTINGS);
    subject.write("index.txt", "");
    subject.write("serial", "01");
    subject.write("extensions", format!("{CA}\nkeyUsage=keyCertSign,cRLSign"));
    subject.openssl("req -new -newkey ec -pkeyopt group:P-256 -nodes -keyout own.key -out own.csr -subj /CN=Holdfast~services~1");
    let end = (jiff::Timestamp::now() + Duration::from_secs(45))
        .strftime("%Y%m%d%H%M%SZ")
        .to_string();
    subject.openssl(&format!("ca -batch -selfsign -notext -config ca.cnf -keyfile own.key -in own.csr -extfile extensions -enddate {end} -out own.crt"));
    // A request that nobody answers does not delay it.
    subject.ok("certificate request service-ca").await;
    subject.use_ca("own").await;
    let first = subject.sha256("service-ca").await;
    subject.ok("certificate issue web --dns shop.example").await;
    subject.finding("service-ca-changing", "service-ca").await;
    let announced = subject.ok("certificate export service-ca").await;
    assert_eq!(announced.matches("BEGIN").count(), 2);
    assert_eq!(subject.sha256("service-ca").await, first);
    subject.write("announced.pem", announced);

    let renewed = wait::until("a certificate of the next CA", 3 * TIMEOUT, || async {
        let shown = subject.show("web").await;
        (shown["certificate"]["issuer"] != "CN=Holdfast services 1").then_some(())
    });
    renewed.await.unwrap();
    subject.assert_valid("web").await;
    subject.openssl("verify -CAfile announced.pem leaf.pem");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_ca_is_replaced_only_on_request() {
    let subject = Subject::start(1).await;
    subject.ok("certificate issue web --dns shop.example").await;
    subject
        .run("certificate issue service-ca")
        .await
        .fails(1, &["certificate renew service-ca"]);
    subject.ok("certificate destroy service-ca --yes").await;
    subject
        .run("certificate issue other --dns other.example")
        .await
        .fails(1, &["is missing", "certificate issue service-ca"]);
    subject.ok("certificate issue service-ca").await;
    subject
        .ok("certificate issue other --dns other.example")
        .await;

    let first = subject.sha256("service-ca").await;
    for _ in 0..2 {
        subject.ok("certificate renew service-ca").await;
        assert_eq!(
            subject
                .ok("certificate export service-ca")
                .await
                .matches("BEGIN")
                .count(),
            2
        );
    }
    assert_eq!(subject.sha256("service-ca").await, first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn revoked_certificates_are_refused_also_after_a_change_of_the_ca() {
    let subject = Subject::start(1).await;
    for name in ["web", "other"] {
        subject
            .ok(&format!("certificate issue {name} --dns shop.example"))
            .await;
    }
    subject.save("certificate export web", "first.pem").await;
    let revision = subject.show("web").await["revision"].clone();
    let client = subject.cluster.client().await.unwrap();
    let roots = client
        .trusted_roots("service-ca".parse().unwrap())
        .open()
        .await
        .unwrap();
    let first = client
        .certificates()
        .get(&"web".parse().unwrap())
        .await
        .unwrap()
        .unwrap()
        .chain
        .unwrap()
        .unwrap();
    let is_accepted = || {
        let name = "shop.example".try_into().unwrap();
        roots
            .verify_server_cert(&first.certificates()[0], &[], &name, &[], UnixTime::now())
            .is_ok()
    };
    assert!(is_accepted());
    subject.create(
        "next",
        "/DC=example/DC=corp/CN=Next",
        "next",
        999,
        &format!("{CA}; keyUsage=keyCertSign,cRLSign"),
    );
    subject.use_ca("next").await;
    subject.ok("certificate renew web").await;
    subject.save("certificate export web", "second.pem").await;

    subject.ok("certificate revoke web --yes").await;
    for file in ["first.pem", "second.pem"] {
        assert!(
            subject.verdict(file).await.contains("certificate revoked"),
            "{file}"
        );
    }
    subject.assert_valid("web").await;
    subject.assert_valid("other").await;
    wait::until_true("the SDK to refuse it", TIMEOUT, || !is_accepted())
        .await
        .unwrap();
    subject
        .run("certificate rollback web")
        .await
        .fails(1, &["is revoked"]);
    let undo = format!("rollback certificates/service-ca/certificate-revocations --to {revision}");
    subject.run(&undo).await.fails(1, &["cannot be undone"]);
    subject
        .run("delete --prefix certificates/service-ca/")
        .await
        .fails(1, &["certificate destroy"]);
    subject.ok("certificate destroy service-ca --yes").await;
    subject.use_ca("next").await;
    assert!(
        subject
            .verdict("second.pem")
            .await
            .contains("certificate revoked")
    );
    subject.create("foreign", "/CN=foreign", "foreign", 9, "");
    subject
        .ok("certificate import foreign --file foreign.crt --file foreign.key")
        .await;
    subject
        .run("certificate revoke foreign --yes")
        .await
        .fails(1, &["ask the CA"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn bundles_of_cas_are_imported_without_a_key() {
    let subject = Subject::start(1).await;
    for name in ["a", "b"] {
        subject.create(name, &format!("/CN={name}"), name, 99, CA);
    }
    subject.create_dated("old", "20200101000000Z", "20210101000000Z");
    joined(&subject.files, &["a.crt", "b.crt"], "two.pem");
    subject
        .run("certificate import partners --file two.pem")
        .await
        .fails(1, &["--trust"]);
    subject
        .warns(
            "certificate import partners --trust --file two.pem --file old.crt",
            &["left out", "expired"],
        )
        .await;
    let client = subject.cluster.client().await.unwrap();
    let roots = client
        .trusted_roots("partners".parse().unwrap())
        .open()
        .await
        .unwrap();
    assert_eq!(roots.status().certificates.len(), 2);

    subject.ok("certificate issue web --dns shop.example").await;
    subject
        .run("certificate import web --trust --file two.pem")
        .await
        .fails(1, &["no list of CAs"]);
    subject
        .ok("certificate import service-ca --trust --file two.pem")
        .await;
    assert_eq!(
        subject
            .ok("certificate export service-ca")
            .await
            .matches("BEGIN")
            .count(),
        3
    );
    subject.ok("certificate renew web").await;
    subject.assert_valid("web").await;
}
