use std::net::SocketAddr;

use rustls::{
    RootCertStore, ServerConfig,
    pki_types::{PrivateKeyDer, pem::PemObject as _},
    server::WebPkiClientVerifier,
};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::certificate::tests::{OTHER, SHOP, TestCertificate};

struct Server {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Serves a certificate; with `strict` as an old service that expects certificates of its clients.
async fn serve(pair: &TestCertificate, strict: bool) -> Server {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pair.pem.as_bytes()).collect();
    let chain = chain.unwrap();
    let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).unwrap();
    let provider = Arc::new(aws_lc_rs::default_provider());
    let versions = if strict {
        vec![&rustls::version::TLS12]
    } else {
        vec![&rustls::version::TLS13]
    };
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&versions)
        .unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(chain[1].clone()).unwrap();
    let builder = if strict {
        builder.with_client_cert_verifier(
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
                .build()
                .unwrap(),
        )
    } else {
        builder.with_no_client_auth()
    };
    let acceptor = TlsAcceptor::from(Arc::new(builder.with_single_cert(chain, key).unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let task = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            drop(acceptor.accept(stream).await);
        }
    });
    Server { address, task }
}

fn probe(address: SocketAddr, more: &str) -> ProbeSettings {
    toml::from_str(&format!("address = \"{address}\"\n{more}")).unwrap()
}

#[tokio::test]
async fn served_certificate_is_found_with_every_kind_of_service() {
    for strict in [false, true] {
        let server = serve(&SHOP, strict).await;
        let probe = probe(server.address, "timeout = \"5s\"");
        let served = until_served(&probe, &SHOP.summary()).await.unwrap();
        assert_eq!(served, SHOP.summary());
    }
}

#[tokio::test]
async fn another_certificate_or_no_service_is_reported_after_the_timeout() {
    let server = serve(&OTHER, false).await;
    let address = server.address;
    let installed = SHOP.summary();
    let error = until_served(&probe(address, "timeout = \"300ms\""), &installed).await;
    let error = error.unwrap_err().to_string();
    assert!(
        error.contains("another certificate after 300ms (for other.example"),
        "{error}"
    );
    drop(server);
    let error = until_served(&probe(address, "timeout = \"300ms\""), &installed).await;
    let error = error.unwrap_err().to_string();
    assert!(error.contains("no TLS handshake with"), "{error}");
}

#[tokio::test]
async fn a_certificate_that_clients_would_refuse_is_reported() {
    let server = serve(&SHOP, false).await;
    let folder = tempfile::tempdir().unwrap();
    let trusting = |name: &str, pem: &str| {
        let file = folder.path().join(name);
        std::fs::write(&file, pem).unwrap();
        format!("ca_file = {file:?}")
    };
    let verdict = async |more: &str, installed: CertificateSummary| {
        let served = until_served(&probe(server.address, more), &installed).await;
        served
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default()
    };
    assert_eq!(
        verdict(&trusting("own", SHOP.pem), SHOP.summary()).await,
        ""
    );
    let leaf = OTHER
        .pem
        .split_inclusive("-----END CERTIFICATE-----\n")
        .next()
        .unwrap();
    assert!(
        verdict(&trusting("other", leaf), SHOP.summary())
            .await
            .contains("no CA in")
    );
    assert!(
        verdict("server_name = 'bank.example'", SHOP.summary())
            .await
            .contains("not valid for bank.example")
    );
    let mut with_intermediate = SHOP.summary();
    with_intermediate.intermediates.push("ab".to_owned());
    assert!(
        verdict("", with_intermediate)
            .await
            .contains("fullchain.pem")
    );
}
