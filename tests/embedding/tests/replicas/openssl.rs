//! Certificates that a customer makes with OpenSSL, and handshakes with OpenSSL as the peer.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Output, Stdio},
    sync::Arc,
};

use holdfast_server::client::certificates::{CertificateChain, KeyedCertificate, TlsCertificate};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{
    TlsAcceptor, TlsConnector,
    rustls::{ClientConfig, RootCertStore, ServerConfig, crypto::aws_lc_rs},
};

use crate::site::{free_address, in_time, until};

/// Arguments of `openssl genpkey`.
pub(crate) const P256: &str = "-algorithm EC -pkeyopt group:P-256";
pub(crate) const P384: &str = "-algorithm EC -pkeyopt group:P-384";
pub(crate) const P521: &str = "-algorithm EC -pkeyopt group:P-521";
pub(crate) const ED25519: &str = "-algorithm ED25519";
pub(crate) const RSA: &str = "-algorithm RSA -pkeyopt rsa_keygen_bits:2048";

/// What a certificate has besides its key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shape {
    Version1,
    /// Version 3 with this extension, as OpenSSL's settings write it.
    With(&'static str),
}

pub(crate) const ORDINARY: Shape = Shape::With("subjectAltName=DNS:localhost");

/// A self-signed certificate for a new key.
pub(crate) struct Pair(TempDir);

impl Pair {
    pub(crate) fn new(key: &str, shape: Shape) -> Self {
        let pair = Self(tempfile::tempdir().unwrap());
        pair.succeed(&format!("genpkey {key} -out key"));
        pair.succeed("req -new -key key -subj /CN=localhost -out request");
        let sign = "x509 -req -in request -signkey key -days 90 -out certificate";
        match shape {
            Shape::With(extension) => {
                fs::write(pair.file("extension"), extension).unwrap();
                pair.succeed(&format!("{sign} -extfile extension"));
            }
            Shape::Version1 => {
                // OpenSSL needs this option from 3.2 on, and does not know it before.
                let newer = "req -x509 -x509v1 -config /dev/null -key key -subj /CN=localhost -out certificate";
                if !pair.run(newer).status.success() {
                    pair.succeed(sign);
                }
                let text = pair.succeed("x509 -in certificate -noout -text");
                assert!(text.contains("Version: 1"), "{text}");
            }
        }
        pair
    }

    pub(crate) fn certificate(&self) -> String {
        fs::read_to_string(self.file("certificate")).unwrap()
    }

    pub(crate) fn key(&self) -> String {
        fs::read_to_string(self.file("key")).unwrap()
    }

    pub(crate) fn chain(&self) -> CertificateChain {
        CertificateChain::from_pem(self.certificate().as_bytes()).unwrap()
    }

    pub(crate) fn fingerprint(&self) -> String {
        self.chain().info().fingerprint.clone()
    }

    /// `None` if the SDK refuses the key.
    pub(crate) fn keyed(&self) -> Option<KeyedCertificate> {
        KeyedCertificate::from_pem(self.certificate().as_bytes(), self.key().as_bytes()).ok()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn run(&self, line: &str) -> Output {
        let mut openssl = Command::new("openssl");
        openssl.args(line.split(' ')).current_dir(&self.0);
        openssl.output().unwrap()
    }

    fn succeed(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "openssl {line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

/// Makes a handshake with each client that connects. Never returns.
pub(crate) async fn serve(listener: TcpListener, certificate: TlsCertificate) {
    let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(certificate));
    let acceptor = TlsAcceptor::from(Arc::new(config));
    loop {
        let (connection, _) = listener.accept().await.unwrap();
        // The client reports a failure.
        if let Ok(mut stream) = acceptor.accept(connection).await {
            drop(stream.shutdown().await);
        }
    }
}

/// The fingerprint of the certificate whose key a server proves to have. `version` is `-tls1_2` or `-tls1_3`.
pub(crate) async fn served_at(address: &str, version: &str) -> String {
    let mut client = tokio::process::Command::new("openssl");
    client.args(["s_client", version, "-connect", address]);
    let output = in_time(client.stdin(Stdio::null()).output()).await.unwrap();
    assert!(output.status.success(), "{output:?}");
    fingerprint_in(&output.stdout)
}

/// The fingerprint of the certificate whose key a client proves to have.
pub(crate) async fn shown_by_client(certificate: TlsCertificate, version: &str) -> String {
    let (own, address) = (Pair::new(P256, ORDINARY), free_address());
    let line =
        format!("s_server {version} -accept {address} -cert certificate -key key -Verify 1 -www");
    let mut server = tokio::process::Command::new("openssl");
    server.args(line.split(' ')).current_dir(&own.0);
    server.stdout(Stdio::null()).stderr(Stdio::null());
    let _server = server.kill_on_drop(true).spawn().unwrap();
    let mut connection = None;
    until("the server of OpenSSL", async || {
        connection = TcpStream::connect(&address).await.ok();
        connection.is_some()
    })
    .await;

    let mut roots = RootCertStore::empty();
    roots.add(own.chain().certificates()[0].clone()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_cert_resolver(Arc::new(certificate));
    let connector = TlsConnector::from(Arc::new(config));
    let connecting = connector.connect("localhost".try_into().unwrap(), connection.unwrap());
    let mut stream = in_time(connecting).await.unwrap();
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
    let mut page = Vec::new();
    in_time(stream.read_to_end(&mut page)).await.unwrap();
    fingerprint_in(&page)
}

fn fingerprint_in(text: &[u8]) -> String {
    let chain = CertificateChain::from_pem(text).unwrap();
    chain.info().fingerprint.clone()
}
