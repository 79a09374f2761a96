//! A peer that is no longer trusted cannot come back with its session, however willing its own side is.

use std::sync::Arc;

use holdfast_client::certificates::{TlsCertificate, TrustedRoots};
use rustls::{ClientConfig, HandshakeKind, ServerConfig, crypto::aws_lc_rs};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::{FIRST, NEW_CA, OLD_CA, ROOTS, certificate, roots};
use crate::{fake::Cluster, wait_until};

#[tokio::test]
async fn a_removed_root_ends_the_sessions_of_clients_and_servers() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    FIRST.store(&client).await;
    client.put(ROOTS, OLD_CA).await.unwrap();
    let certificate = certificate(&client).await.unwrap();
    let following = roots(&client).await.unwrap();
    let peer_roots = "certificates/peer/certificate";
    client.put(peer_roots, OLD_CA).await.unwrap();
    let loader = client.trusted_roots("peer".parse().unwrap());
    let unchanged = loader.open().await.unwrap();
    let peer_server = || resuming_server(&certificate, &unchanged);
    let peer_client = || resuming_client(&certificate, &unchanged);

    let peers = Ends::new(peer_server(), peer_client());
    peers.connect().await.unwrap();
    assert_eq!(peers.connect().await, Ok(HandshakeKind::Resumed));

    let anonymous = Ends::new(certificate.server_config(), peer_client());
    let mut open_server = certificate.server_config();
    open_server.session_storage = peer_server().session_storage;
    open_server.send_tls13_tickets = peer_server().send_tls13_tickets;
    let verifying = [
        Ends::new(certificate.mutual_server_config(&following), peer_client()),
        Ends::new(peer_server(), following.mutual_client_config(&certificate)),
        Ends::new(open_server, following.client_config()),
    ];
    for ends in verifying.iter().chain([&anonymous]) {
        for _ in ["first", "again"] {
            assert_eq!(ends.connect().await, Ok(HandshakeKind::Full));
        }
    }

    let removal = client.put(ROOTS, NEW_CA).await.unwrap().revision;
    wait_until("the root is removed", async || {
        following.status().revision == removal
    })
    .await;
    for ends in verifying {
        let refused = ends.connect().await.unwrap_err();
        assert!(refused.contains("UnknownIssuer"), "{refused}");
    }
}

/// A server and a client that keep their sessions between connections.
struct Ends(TlsAcceptor, TlsConnector);

impl Ends {
    fn new(server: ServerConfig, client: ClientConfig) -> Self {
        Self(Arc::new(server).into(), Arc::new(client).into())
    }

    async fn connect(&self) -> Result<HandshakeKind, String> {
        let (near, far) = tokio::io::duplex(64 * 1024);
        let name = "localhost".try_into().unwrap();
        match tokio::join!(self.0.accept(far), self.1.connect(name, near)) {
            (Ok(mut accepted), Ok(mut connected)) => {
                // The client receives its tickets only when it reads.
                accepted.write_u8(1).await.unwrap();
                connected.read_u8().await.unwrap();
                Ok(connected.get_ref().1.handshake_kind().unwrap())
            }
            (accepted, connected) => Err(format!("{:?}, {:?}", accepted.err(), connected.err())),
        }
    }
}

fn resuming_server(certificate: &TlsCertificate, roots: &TrustedRoots) -> ServerConfig {
    ServerConfig::builder_with_provider(aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(Arc::new(roots.clone()))
        .with_cert_resolver(Arc::new(certificate.clone()))
}

fn resuming_client(certificate: &TlsCertificate, roots: &TrustedRoots) -> ClientConfig {
    ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(roots.clone()))
        .with_client_cert_resolver(Arc::new(certificate.clone()))
}
