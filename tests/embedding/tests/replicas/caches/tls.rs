//! The last usable version of a TLS certificate.

use holdfast_server::{
    client::certificates::{CertificateLoadError, CertificateName, IssueCertificate},
    node::Node,
};

use super::replica;
use crate::site::{Site, start, until};

fn web() -> CertificateName {
    "web".parse().unwrap()
}

async fn issue(node: &Node) {
    let request = IssueCertificate {
        names: vec!["shop.example".to_owned()],
        ..IssueCertificate::default()
    };
    node.client()
        .certificates()
        .issue(&web(), request)
        .await
        .unwrap();
}

#[tokio::test]
async fn a_program_restarts_with_the_certificate_that_it_has_served() {
    let site = Site::new(1);
    let open = |node: &Node| node.client().tls_certificate(web()).open();
    let node = start(replica(&site, 0)).await;
    issue(&node).await;
    let (tls, twin) = (open(&node).await.unwrap(), open(&node).await.unwrap());
    let served = tls.status().certificate;
    assert_eq!(twin.status().cache.unwrap().problem, None);
    node.client()
        .delete_range(web().range(), Default::default())
        .await
        .unwrap();
    until("the rejection", async || tls.status().problem.is_some()).await;
    drop(node);

    let node = start(replica(&site, 0)).await;
    let tls = open(&node).await.unwrap();
    assert_eq!(tls.status().certificate, served);
    assert!(tls.status().problem.is_some());
    issue(&node).await;
    until("the repair", async || tls.status().certificate != served).await;
    assert_eq!(tls.status().problem, None);
}

#[tokio::test]
async fn a_destroyed_certificate_does_not_return() {
    let site = Site::new(1);
    let open = |node: &Node| node.client().tls_certificate(web()).open();
    let node = start(replica(&site, 0)).await;
    issue(&node).await;
    let _tls = open(&node).await.unwrap();
    node.client()
        .certificates()
        .destroy(&web(), "")
        .await
        .unwrap();
    drop(node);
    let node = start(replica(&site, 0)).await;
    node.ready().await;
    let opened = open(&node).await;
    assert!(
        matches!(opened, Err(CertificateLoadError::Missing { .. })),
        "{opened:?}"
    );
}
