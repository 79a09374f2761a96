//! The addresses of an etcd API, and the certificate of its clients.

use std::time::Duration;

use etcd_client::{Certificate, Client, ConnectOptions, Identity, TlsOptions};
use holdfast_client::Context;
use tonic::transport::{Channel, Endpoint};

/// The etcd API of all nodes of a cluster.
#[derive(Clone)]
pub struct Endpoints {
    /// One per node, like `https://127.0.0.1:2379`.
    pub urls: Vec<String>,
    /// The CA and the certificate of clients; none for plaintext.
    pub certificates: Option<Context>,
}

impl Endpoints {
    /// A client that distributes its calls over all nodes.
    pub async fn client(&self) -> Result<Client, etcd_client::Error> {
        Client::connect(&self.urls, Some(self.options())).await
    }

    /// A client of one node.
    pub async fn client_of(&self, node: usize) -> Result<Client, etcd_client::Error> {
        Client::connect([&self.urls[node]], Some(self.options())).await
    }

    /// The options of these clients.
    pub fn options(&self) -> ConnectOptions {
        let options = ConnectOptions::new()
            .with_connect_timeout(CONNECT)
            .with_timeout(CALL);
        match self.tls() {
            Some(tls) => options.with_tls(tls),
            None => options,
        }
    }

    /// A new connection to one node, for calls that the client library does not support.
    pub async fn channel(&self, node: usize) -> anyhow::Result<Channel> {
        Ok(self.endpoint(node)?.connect().await?)
    }

    pub(crate) fn endpoint(&self, node: usize) -> anyhow::Result<Endpoint> {
        let mut endpoint = Endpoint::from_shared(self.urls[node].clone())?.connect_timeout(CONNECT);
        if let Some(tls) = self.tls() {
            endpoint = endpoint.tls_config(tls)?;
        }
        Ok(endpoint)
    }

    fn tls(&self) -> Option<TlsOptions> {
        let certificates = self.certificates.as_ref()?;
        Some(
            TlsOptions::new()
                .ca_certificate(Certificate::from_pem(&certificates.ca))
                .identity(Identity::from_pem(&certificates.cert, &certificates.key)),
        )
    }
}

const CONNECT: Duration = Duration::from_secs(5);
const CALL: Duration = Duration::from_secs(20);
