//! A call that has destroyed the private key of a certificate never says that it was not applied.

use holdfast_client::{
    WriteError,
    certificates::{CertificateName, CertificatePart},
};

use super::{User, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_fails_halfway_may_have_happened() {
    let (cluster, admin) = start(1).await;
    let rules = "--allow read,delete:certificates/ --deny delete:certificates/shop/settings";
    let clerk = User::with(&cluster, "clerk", rules).await.client().await;
    let (certificates, name) = (clerk.certificates(), "shop".parse().unwrap());
    let exists = async |part| {
        let key = CertificateName::key(&name, part);
        clerk.get(key).await.unwrap().is_some()
    };

    admin
        .ok("certificate request shop --dns shop.example")
        .await;
    let error = certificates.cancel(&name, "").await.unwrap_err();
    assert!(!exists(CertificatePart::RequestKey).await);
    assert!(error.may_have_happened(), "{error}");
    admin.ok("certificate cancel shop").await;

    admin.ok("certificate issue shop --dns shop.example").await;
    let error = certificates.destroy(&name, "").await.unwrap_err();
    assert!(!exists(CertificatePart::Key).await);
    assert!(error.may_have_happened(), "{error}");
    assert!(error.to_string().contains("may not delete"), "{error}");

    // The repetition removes nothing.
    let error = certificates.destroy(&name, "").await.unwrap_err();
    assert!(matches!(error, WriteError::Denied { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retirement_that_fails_halfway_may_have_happened() {
    let (cluster, admin) = start(1).await;
    let (client, name) = (admin.client().await, "shop".parse().unwrap());
    admin
        .ok("certificate issue shop --purpose encryption --algorithm p256")
        .await;
    admin.ok("certificate renew shop").await;
    let stored = client.certificates().get(&name).await.unwrap().unwrap();
    let old = &stored.previous[0].info().fingerprint;
    let [key, certificate] = [CertificatePart::Key, CertificatePart::Certificate]
        .map(|part| CertificateName::previous(&name, old, part));
    let rules = format!("--allow read,delete:certificates/ --deny delete:{certificate}");
    let clerk = User::with(&cluster, "clerk", &rules).await.client().await;

    let error = clerk.certificates().retire(&name, old, "").await;
    assert!(client.get(key).await.unwrap().is_none(), "{error:?}");
    assert!(error.unwrap_err().may_have_happened());

    client.certificates().retire(&name, old, "").await.unwrap();
    assert!(client.get(certificate).await.unwrap().is_none());
}
