//! Replacements that lack something, and files that the differential test does not generate.

use std::process::Command;

use holdfast_tests::harness::cluster::succeed;

use super::{CA, Subject, joined};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn a_replacement_that_lacks_something_is_completed_or_named() {
    let subject = Subject::start(1).await;
    subject.create("root", "/CN=Root", "root", 999, CA);
    subject.create("sub", "/CN=Sub", "root", 3, CA);
    subject.create("other", "/CN=Other", "root", 999, CA);
    let names = "subjectAltName=DNS:shop.example";
    subject.create("first", "/CN=shop", "sub", 200, names);
    subject.create("second", "/CN=shop", "sub", 200, names);
    subject.create(
        "third",
        "/CN=shop",
        "other",
        200,
        "extendedKeyUsage=clientAuth",
    );
    subject
        .ok("certificate import web --file first.crt --file first.key --file sub.crt")
        .await;
    subject
        .finding("certificate-expiring", "Sub in the chain of web")
        .await;
    subject
        .warns(
            "certificate import web --file second.crt --file second.key",
            &["were added"],
        )
        .await;
    subject.save("certificate export web", "web.pem").await;
    subject.openssl("verify -CAfile root.crt -untrusted web.pem web.pem");
    let lost = [
        "import it again with its chain",
        "no longer valid for shop.example",
        "do not allow TLS servers",
    ];
    subject
        .warns(
            "certificate import web --file third.crt --file third.key",
            &lost,
        )
        .await;
    subject.create("signing", "/CN=shop", "sub", 200, "keyUsage=nonRepudiation");
    subject
        .run("certificate import web --file signing.crt --file signing.key")
        .await
        .fails(1, &["do not allow TLS"]);
    subject
        .run("certificate import web --file third.csr")
        .await
        .fails(1, &["is a signing request"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn a_cross_signed_root_is_kept_in_any_order() {
    let subject = Subject::start(1).await;
    subject.create("root", "/CN=Root", "root", 999, CA);
    subject.create("old", "/CN=Old", "old", 999, CA);
    subject.write("cross.key", subject.read("root.key"));
    subject.create("cross", "/CN=Root", "old", 99, CA);
    subject.create(
        "leaf",
        "/CN=shop",
        "root",
        99,
        "subjectAltName=DNS:shop.example",
    );
    for order in [["root.crt", "cross.crt"], ["cross.crt", "root.crt"]] {
        joined(&subject.files, &order, "chain.pem");
        subject
            .ok("certificate import web --file chain.pem --file leaf.crt --file leaf.key")
            .await;
        subject.save("certificate export web", "web.pem").await;
        for trusted in ["root", "old"] {
            subject.openssl(&format!(
                "verify -CAfile {trusted}.crt -untrusted web.pem web.pem"
            ));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn an_expired_root_is_left_out_unless_it_is_the_only_ca() {
    let subject = Subject::start(1).await;
    subject.create_dated("old", "20200101000000Z", "20210101000000Z");
    subject.create("cross", "/CN=Root", "old", 99, CA);
    subject.create(
        "leaf",
        "/CN=shop",
        "cross",
        99,
        "subjectAltName=DNS:shop.example",
    );
    let import = "certificate import web --file leaf.crt --file leaf.key --file old.crt";
    subject
        .warns(
            &format!("{import} --file cross.crt"),
            &["has expired and is left out"],
        )
        .await;
    subject.save("certificate export web", "web.pem").await;
    assert_eq!(
        String::from_utf8(subject.read("web.pem"))
            .unwrap()
            .matches("BEGIN")
            .count(),
        2
    );

    subject.create(
        "leaf",
        "/CN=shop",
        "old",
        99,
        "subjectAltName=DNS:shop.example",
    );
    subject
        .run(import)
        .await
        .fails(1, &["import the current chain"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl and NSS"]
async fn pkcs12_is_read_in_ber_and_written_for_old_windows() {
    let subject = Subject::start(1).await;
    subject.create_chain();
    subject.write("password", "hunter22");
    subject.write("wrong", "hunter33");
    subject.openssl("pkcs12 -export -name shop -in leaf.crt -inkey leaf.key -certfile middle.crt -passout pass:hunter22 -out der.p12");
    for line in [
        "certutil -N --empty-password",
        "pk12util -i der.p12 -W hunter22",
        "pk12util -o ber.p12 -n shop -W hunter22",
    ] {
        let (program, arguments) = line.split_once(' ').unwrap();
        let mut command = Command::new(program);
        succeed(
            command
                .args(arguments.split(' '))
                .args(["-d", "."])
                .current_dir(&subject.files),
        )
        .unwrap();
    }
    assert_eq!(
        subject.read("ber.p12")[..2],
        [0x30, 0x80],
        "NSS writes indefinite lengths"
    );
    subject
        .run("certificate import web --file ber.p12 --password-file wrong")
        .await
        .fails(1, &["password is wrong for"]);
    subject
        .ok("certificate import web --file ber.p12 --password-file password")
        .await;
    assert_eq!(
        subject
            .ok("certificate export web")
            .await
            .matches("BEGIN")
            .count(),
        2
    );

    subject
        .ok("certificate export web --pkcs12 --legacy --password-file password --out legacy.pfx")
        .await;
    let mut command = Command::new("openssl");
    command
        .args("pkcs12 -info -noout -passin pass:hunter22 -in".split(' '))
        .arg(subject.path("legacy.pfx"));
    let said = String::from_utf8(command.output().unwrap().stderr).unwrap();
    assert!(
        said.contains("MAC: sha1")
            && said.matches("3-KeyTripleDES").count() == 2
            && !said.contains("PBES2"),
        "{said}"
    );
}
