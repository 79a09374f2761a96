//! The same rules hold for the encryptors and decryptors of a certificate.

use holdfast_server::{
    client::certificates::{CertificateName, CertificatePurpose, IssueCertificate},
    node::Node,
};

use super::{replica, run};
use crate::site::{Site, TIMEOUT, in_time, start, until};

#[tokio::test]
async fn a_member_holds_a_certificate_until_it_is_removed() {
    let site = Site::new(3);
    let [first, _second, third]: [Node; 3] = run(&site).await;
    let name: CertificateName = "mail".parse().unwrap();
    let client = first.client().with_timeout(TIMEOUT);
    let certificates = client.certificates();
    certificates.issue(&name, for_encryption()).await.unwrap();
    let own = third.client().with_timeout(TIMEOUT).certificates();
    own.live_encryptor(name.clone()).open().await.unwrap();
    own.decryptor(name.clone(), "test").open().await.unwrap();
    let reports = async || client.fleet().list(name.prefix()).await.unwrap().entries;
    assert_eq!(reports().await.len(), 2);
    for entry in reports().await {
        assert_eq!(entry.instance, third.name().as_str());
        assert!(entry.report.items.iter().all(|it| it.name != "memory-only"));
    }
    third.shutdown().await;

    let stored = async || certificates.get(&name).await.unwrap().unwrap();
    let old = stored().await.chain.unwrap().unwrap();
    certificates.renew(&name, "").await.unwrap();
    assert!(stored().await.next.is_some());
    let third = start(replica(&site, 2)).await;
    until("the retirement", async || {
        let retiring = certificates.retire(&name, &old.info().fingerprint, "");
        stored().await.next.is_none() && retiring.await.is_ok()
    })
    .await;

    let own = third.client().with_timeout(TIMEOUT).certificates();
    let encryptor = own.live_encryptor(name.clone()).open().await.unwrap();
    encryptor.seal_authenticated(b"4711").await.unwrap();
    client.cluster().remove(third.replica().id()).await.unwrap();
    in_time(third.wait()).await;
    let why = encryptor
        .seal_authenticated(b"late")
        .await
        .unwrap_err()
        .to_string();
    assert!(why.contains("was removed"), "{why}");
    until("the end of its reports", async || {
        reports().await.is_empty()
    })
    .await;
}

#[tokio::test]
async fn the_reports_on_a_destroyed_certificate_end_with_its_last_handle() {
    let site = Site::new(1);
    let [node]: [Node; 1] = run(&site).await;
    let name: CertificateName = "mail".parse().unwrap();
    let client = node.client().with_timeout(TIMEOUT);
    let certificates = client.certificates();
    certificates.issue(&name, for_encryption()).await.unwrap();
    let encryptor = certificates.live_encryptor(name.clone()).open().await;
    let decryptor = certificates.decryptor(name.clone(), "test").open().await;
    let reports = async || client.fleet().list(name.prefix()).await.unwrap().entries;
    assert_eq!(reports().await.len(), 2);

    certificates.destroy(&name, "").await.unwrap();
    drop((encryptor.unwrap(), decryptor.unwrap()));
    until("the end of its reports", async || {
        reports().await.is_empty()
    })
    .await;
}

fn for_encryption() -> IssueCertificate {
    IssueCertificate {
        purpose: Some(CertificatePurpose::Encryption),
        algorithm: Some("p256".parse().unwrap()),
        ..IssueCertificate::default()
    }
}
