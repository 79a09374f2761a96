//! Access control of a node's methods, and changes of the policy.

mod etcd;
mod keys;
mod methods;
mod policy;
mod streams;

use std::sync::Arc;

use holdfast_client::{Client, Rule};
use holdfast_server::{
    internal::identity::{NodeKey, authority::to_pem, tls::NodeTls},
    node::Node,
};
use hyper_util::rt::TokioIo;
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::{
    Status,
    transport::{Channel, Endpoint, Uri},
};
use tonic_prost::ProstCodec;

use crate::nodes::Nodes;

/// The certificate and private key of a caller.
struct Credentials {
    authority: String,
    certificate: String,
    key: NodeKey,
}

impl Credentials {
    /// The certificate of a new identity without roles.
    async fn issue(nodes: &Nodes, name: &str) -> Self {
        let key = NodeKey::generate().unwrap();
        let request = key.certificate_request().unwrap();
        let access = nodes.all[0].client().access();
        let issued = access.issue(name, request, None).await.unwrap();
        let pem = |der: &[u8]| to_pem(&CertificateDer::from(der.to_vec()));
        Self {
            authority: pem(&issued.authority),
            certificate: pem(&issued.certificate),
            key,
        }
    }

    /// The certificate of a node, from its folder.
    fn of_node(nodes: &Nodes, name: &str) -> Self {
        let folder = nodes.path(name).join("tls");
        let read = |name: &str| std::fs::read_to_string(folder.join(name)).unwrap();
        Self {
            authority: read("ca.crt"),
            certificate: read("node.crt"),
            key: NodeKey::from_pem(&read("node.key")).unwrap(),
        }
    }

    fn tls(&self, node: &Node) -> Arc<rustls::ClientConfig> {
        let tls = NodeTls::load(&self.authority, &self.certificate, &self.key);
        tls.unwrap().client_config(node.name())
    }

    /// A channel to the node's own API.
    fn channel(&self, node: &Node) -> Channel {
        dial(node.address(), self.tls(node))
    }

    /// A channel to its etcd API.
    fn etcd(&self, node: &Node) -> Channel {
        dial(node.etcd_address().unwrap(), self.tls(node))
    }

    fn client(&self, node: &Node) -> Client {
        let cluster = node.dir().configuration().cluster_id.clone();
        Client::from_channel(self.channel(node), cluster)
    }
}

fn dial(address: std::net::SocketAddr, config: Arc<rustls::ClientConfig>) -> Channel {
    let connector = tower::service_fn(move |_: Uri| {
        let tls = TlsConnector::from(config.clone());
        async move {
            let stream = TcpStream::connect(address).await?;
            let name = ServerName::IpAddress(address.ip().into());
            Ok::<_, std::io::Error>(TokioIo::new(tls.connect(name, stream).await?))
        }
    });
    Endpoint::from_static("http://node").connect_with_connector_lazy(connector)
}

/// Calls a method with an empty message.
async fn call(channel: &Channel, method: &str) -> Result<(), Status> {
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    let path = format!("/{method}").parse().unwrap();
    let codec: ProstCodec<(), ()> = ProstCodec::default();
    let mut request = tonic::Request::new(());
    request.set_timeout(std::time::Duration::from_secs(5));
    grpc.unary(request, path, codec).await.map(drop)
}

/// Grants `client/NAME` only one role with these rules.
async fn allow(nodes: &Nodes, name: &str, rules: &[&str]) {
    let access = nodes.all[0].client().access();
    let rules = rules.iter().map(|rule| rule.parse::<Rule>().unwrap());
    let role = format!("of-{name}");
    access.set_role(role.as_str(), rules).await.unwrap();
    let identity = format!("client/{name}");
    access.change_grant(identity, &[&role], &[]).await.unwrap();
}
