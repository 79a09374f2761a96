//! Certificates and trusted roots for rustls: real handshakes while the cluster changes both.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_client::{
    Client, Secret, StartPolicy,
    certificates::{
        CertificateChain, CertificateError, CertificateLoadError, CertificateLoader,
        TlsCertificate, TrustedRoots,
    },
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::{fake::Cluster, wait_until};

mod resumption;

struct Pair {
    certificate: &'static str,
    key: &'static str,
}

macro_rules! pair {
    ($name:literal) => {
        Pair {
            certificate: include_str!(concat!("tls/", $name, ".crt")),
            key: include_str!(concat!("tls/", $name, ".key")),
        }
    };
}

const FIRST: Pair = pair!("first");
const SECOND: Pair = pair!("second");
const THIRD: Pair = pair!("third");
const EXPIRED: Pair = pair!("expired");
const EARLY: Pair = pair!("early");
const OLD_CA: &str = include_str!("tls/old-ca.crt");
const NEW_CA: &str = include_str!("tls/new-ca.crt");

const CERTIFICATE: &str = "certificates/web/certificate";
const KEY: &str = "certificates/web/key";
const ROOTS: &str = "certificates/service-ca/certificate";

impl Pair {
    fn fingerprint(&self) -> String {
        let chain = CertificateChain::from_pem(self.certificate.as_bytes()).unwrap();
        chain.info().fingerprint.clone()
    }

    /// Writes the key first, so that it does not match the certificate for a moment.
    async fn store(&self, client: &Client) {
        let secrets = client.secrets();
        secrets.put(KEY, self.key.to_owned()).await.unwrap();
        client.put(CERTIFICATE, self.certificate).await.unwrap();
    }
}

fn with_cache<T>(loader: CertificateLoader<T>, folder: &Path) -> CertificateLoader<T> {
    loader
        .cache(folder)
        .cache_with_key(Secret::new([7; 32]))
        .start(StartPolicy::ServerThenCache {
            wait: Duration::from_millis(500),
        })
}

async fn certificate(client: &Client) -> Result<TlsCertificate, CertificateLoadError> {
    client.tls_certificate("web".parse().unwrap()).open().await
}

async fn roots(client: &Client) -> Result<TrustedRoots, CertificateLoadError> {
    let name = "service-ca".parse().unwrap();
    client.trusted_roots(name).open().await
}

/// Mutual authentication with the same certificate and the same roots on both sides. Returns the
/// fingerprint that the client received.
async fn handshake(certificate: &TlsCertificate, roots: &TrustedRoots) -> Result<String, String> {
    let server = certificate.mutual_server_config(roots);
    let client = roots.mutual_client_config(certificate);
    let (near, far) = tokio::io::duplex(64 * 1024);
    let connector = TlsConnector::from(Arc::new(client));
    let (connected, accepted) = tokio::join!(
        connector.connect("localhost".try_into().unwrap(), near),
        TlsAcceptor::from(Arc::new(server)).accept(far)
    );
    let connected = connected.map_err(|error| format!("the client: {error}"))?;
    let accepted = accepted.map_err(|error| format!("the server: {error}"))?;
    let of_server = connected.get_ref().1.peer_certificates().unwrap();
    // It may be newer than the server's.
    assert!(accepted.get_ref().1.peer_certificates().is_some());
    let chain = CertificateChain::new(of_server.to_vec(), None).unwrap();
    Ok(chain.info().fingerprint.clone())
}

#[tokio::test]
async fn a_renewed_certificate_is_used_for_the_next_handshake() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    FIRST.store(&client).await;
    client.put(ROOTS, OLD_CA).await.unwrap();
    let certificate = certificate(&client).await.unwrap();
    let roots = roots(&client).await.unwrap();
    let status = certificate.status();
    assert_eq!(status.revision.get(), 2);
    assert_eq!(status.problem, None);
    assert_eq!(status.certificate.names, ["localhost", "127.0.0.1"]);
    assert_eq!(
        handshake(&certificate, &roots).await.unwrap(),
        FIRST.fingerprint()
    );

    SECOND.store(&client).await;
    wait_until("the second certificate is used", async || {
        let served = handshake(&certificate, &roots).await.unwrap();
        assert!([FIRST.fingerprint(), SECOND.fingerprint()].contains(&served));
        served == SECOND.fingerprint()
    })
    .await;
    let status = certificate.status();
    assert_eq!((status.revision.get(), status.problem), (5, None));
    assert_eq!(status.certificate.fingerprint, SECOND.fingerprint());
    let reveals = cluster.shared.state().reveals.clone();
    let [first, _] = &reveals[..] else {
        panic!("each key is revealed once: {reveals:?}");
    };
    assert_eq!(first.2, "TLS with the certificate web");
}

#[tokio::test]
async fn an_unusable_version_is_reported_and_the_current_one_stays() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    FIRST.store(&client).await;
    client.put(ROOTS, OLD_CA).await.unwrap();
    let certificate = certificate(&client).await.unwrap();
    let roots = roots(&client).await.unwrap();
    let stays = async |problem: &str| {
        wait_until(problem, async || {
            let known = certificate.status().problem;
            known.is_some_and(|known| known.contains(problem))
        })
        .await;
        assert_eq!(
            handshake(&certificate, &roots).await.unwrap(),
            FIRST.fingerprint()
        );
    };
    client.put(CERTIFICATE, SECOND.certificate).await.unwrap();
    stays("the private key does not belong to the certificate for second").await;
    client.put(CERTIFICATE, "no PEM").await.unwrap();
    stays("no certificate").await;
    EXPIRED.store(&client).await;
    stays("the certificate for expired expired on 2021-01-01").await;
    EARLY.store(&client).await;
    stays("the certificate for early is valid only from 2119-01-01").await;
    cluster.shared.write(KEY, FIRST.key);
    stays("not stored as a secret").await;
    cluster.shared.state().delete(&CERTIFICATE.into());
    cluster.shared.changed.send_modify(|_| {});
    stays("the cluster has no certificate web").await;

    SECOND.store(&client).await;
    wait_until("the next usable version is used", async || {
        let status = certificate.status();
        status.certificate.fingerprint == SECOND.fingerprint() && status.problem.is_none()
    })
    .await;
}

/// It is better than none, and the next version replaces it.
#[tokio::test]
async fn an_expired_certificate_is_used_only_without_a_valid_one() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    EXPIRED.store(&client).await;
    let certificate = certificate(&client).await.unwrap();
    let status = certificate.status();
    assert_eq!(status.certificate.fingerprint, EXPIRED.fingerprint());
    let problem = status.problem.unwrap();
    assert!(problem.contains("expired on 2021-01-01"), "{problem}");
    FIRST.store(&client).await;
    wait_until("the valid certificate is used", async || {
        let status = certificate.status();
        status.certificate.fingerprint == FIRST.fingerprint() && status.problem.is_none()
    })
    .await;
}

#[tokio::test]
async fn tls_starts_from_the_cache_with_the_last_usable_version() {
    let mut cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let folder = tempfile::tempdir().unwrap();
    let open = async || {
        let certificate = client.tls_certificate("web".parse().unwrap());
        let roots = client.trusted_roots("service-ca".parse().unwrap());
        let certificate = with_cache(certificate, folder.path()).open().await?;
        let roots = with_cache(roots, folder.path()).open().await?;
        Ok::<_, CertificateLoadError>((certificate, roots))
    };
    FIRST.store(&client).await;
    client.put(ROOTS, OLD_CA).await.unwrap();
    drop(open().await.unwrap());
    let (certificate, roots) = open().await.unwrap();
    SECOND.store(&client).await;
    wait_until("the second certificate is used", async || {
        let status = certificate.status();
        let cached = status.cache.unwrap().revision;
        status.certificate.fingerprint == SECOND.fingerprint() && cached >= status.revision.get()
    })
    .await;
    // Half of a renewal, and roots that cannot be read.
    let half = client.put(CERTIFICATE, FIRST.certificate).await.unwrap();
    let half = half.revision.get();
    client.put(ROOTS, "no PEM").await.unwrap();
    wait_until("both are rejected", async || {
        certificate.status().problem.is_some() && roots.status().problem.is_some()
    })
    .await;
    let until = Instant::now() + Duration::from_millis(500);
    while Instant::now() < until {
        let cached = certificate.status().cache.unwrap().revision;
        assert!(cached < half, "half of a renewal was cached");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    drop((certificate, roots));

    for servers in ["up", "down"] {
        if servers == "down" {
            cluster.nodes.iter_mut().for_each(|node| node.kill());
        }
        let (certificate, roots) = open().await.unwrap();
        let served = handshake(&certificate, &roots).await.unwrap();
        assert_eq!(served, SECOND.fingerprint(), "with the servers {servers}");
        if servers == "up" {
            wait_until("the problem is reported", async || {
                certificate.status().problem.is_some() && roots.status().problem.is_some()
            })
            .await;
        }
    }
}

#[tokio::test]
async fn opening_fails_at_once_if_the_certificate_or_a_permission_is_missing() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let folder = tempfile::tempdir().unwrap();
    let began = Instant::now();
    let missing = certificate(&client).await.unwrap_err();
    assert!(matches!(missing, CertificateLoadError::Missing { .. }));
    let cached = client.tls_certificate("web".parse().unwrap());
    let cached = with_cache(cached, folder.path()).open().await;
    assert_eq!(cached.unwrap_err(), missing);
    let no_roots = roots(&client).await.unwrap_err();
    assert!(matches!(no_roots, CertificateLoadError::Missing { .. }));

    client.put(CERTIFICATE, FIRST.certificate).await.unwrap();
    let no_key = certificate(&client).await.unwrap_err();
    let is_no_key = |error: &CertificateLoadError| matches!(error, CertificateLoadError::Unusable { why, .. } if *why == CertificateError::NoKey);
    assert!(is_no_key(&no_key), "{no_key}");

    FIRST.store(&client).await;
    cluster.shared.state().denies = true;
    let denied = certificate(&client).await.unwrap_err();
    assert!(matches!(denied, CertificateLoadError::Denied { .. }));
    let said = denied.to_string();
    assert!(said.contains("read,reveal:certificates/web/"), "{said}");
    assert!(began.elapsed() < Duration::from_secs(5));
}

#[tokio::test]
async fn trusted_roots_follow_a_change_of_the_ca() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    FIRST.store(&client).await;
    client.put(ROOTS, OLD_CA).await.unwrap();
    let old = certificate(&client).await.unwrap();
    let roots = roots(&client).await.unwrap();
    let name = "other".parse().unwrap();
    let secrets = client.secrets();
    let key = secrets.put("certificates/other/key", THIRD.key.to_owned());
    key.await.unwrap();
    let certificate = client.put("certificates/other/certificate", THIRD.certificate);
    certificate.await.unwrap();
    let new = client.tls_certificate(name).open().await.unwrap();
    handshake(&old, &roots).await.unwrap();
    let refused = handshake(&new, &roots).await.unwrap_err();
    assert!(refused.contains("UnknownIssuer"), "{refused}");

    let change = async |pem: String, trusted: usize| {
        client.put(ROOTS, pem).await.unwrap();
        wait_until("the roots have changed", async || {
            let status = roots.status();
            status.certificates.len() == trusted && status.problem.is_none()
        })
        .await;
    };
    change(format!("{OLD_CA}{NEW_CA}"), 2).await;
    handshake(&old, &roots).await.unwrap();
    handshake(&new, &roots).await.unwrap();
    change(NEW_CA.to_owned(), 1).await;
    handshake(&new, &roots).await.unwrap();
    let refused = handshake(&old, &roots).await.unwrap_err();
    assert!(refused.contains("UnknownIssuer"), "{refused}");

    for (pem, problem) in [
        (
            format!("{NEW_CA}{}", FIRST.certificate),
            "first is not the certificate of a CA",
        ),
        ("no PEM".to_owned(), "no certificate"),
    ] {
        client.put(ROOTS, pem).await.unwrap();
        wait_until(problem, async || {
            let known = roots.status().problem;
            known.is_some_and(|known| known.contains(problem))
        })
        .await;
        handshake(&new, &roots).await.unwrap();
    }
}
