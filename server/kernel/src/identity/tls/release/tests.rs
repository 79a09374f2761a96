//! The previous releases themselves take part in `tests/tests/cluster/older_peers.rs`.

use std::{future::ready, time::SystemTime};

use holdfast_proto::NodeId;
use holdfast_raft::{Dial as _, PeerNode, Purpose};
use tokio::net::TcpListener;
use tonic::{Request, Response, body::Body, server::Grpc, transport::Server};
use tonic_prost::ProstCodec;
use tower::service_fn;

use super::*;
use crate::identity::tls::{
    HTTP2, NodeTls, PeerDialer, incoming_with,
    tests::{cluster, node},
};

#[test]
fn releases_are_compared_by_their_numbers() {
    let is_too_old = |version: &str| Release(version.to_owned()).is_too_old();
    for version in ["", "0.1.0", "0.2.4", "0.2.4+b953e546", "0.2.0+00000005"] {
        assert!(is_too_old(version), "{version}");
    }
    for version in [
        "0.3.0",
        "0.3.0+164e32fa",
        "0.3.10",
        "0.10.0",
        "1.0.0-rc.1",
        NUMBER,
    ] {
        assert!(!is_too_old(version), "{version}");
    }
}

#[tokio::test]
async fn a_channel_reaches_only_a_peer_that_is_new_enough() {
    let authority = cluster("c1");
    let [one, two] = ["n1", "n2"].map(|name| node(&authority, name, SystemTime::now()));
    for (protocol, version, is_raised, is_reached) in [
        (HTTP2, "0.2.4", false, false),
        (HTTP2, "0.3.0", false, true),
        (HTTP2, "0.3.0", true, false),
        (PROTOCOL, NUMBER, true, true),
    ] {
        let peer = PeerNode {
            id: NodeId(2),
            name: "n2".to_owned(),
            address: answer_with(version, protocol, &two).await,
        };
        let dialer = PeerDialer::new(one.clone());
        if is_raised {
            dialer.releases().refuse_previous();
        }
        let answer = Release::ask(dialer.channel(&peer, Purpose::Append).unwrap()).await;
        assert_eq!(answer.is_ok(), is_reached, "{version}: {answer:?}");
        let releases = dialer.releases();
        assert_eq!(releases.is_accepted("n2"), is_reached && protocol == HTTP2);
        assert_eq!(releases.refused("n2").is_some(), !is_reached);
    }
}

/// Answers each request with a status that has this version. Returns the address.
async fn answer_with(version: &'static str, protocol: &[u8], tls: &NodeTls) -> String {
    let status = service_fn(move |_: Request<v1::StatusRequest>| {
        let mut status = v1::StatusResponse::default();
        status.members.push(v1::MemberStatus {
            version: version.to_owned(),
            ..v1::MemberStatus::default()
        });
        ready(Ok(Response::new(status)))
    });
    let service = service_fn(move |request: http::Request<Body>| async move {
        let mut grpc = Grpc::new(ProstCodec::default());
        Ok::<_, !>(grpc.unary(status, request).await)
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let config = tls.server_config_for(&[&rustls::version::TLS13], &[protocol]);
    let connections = incoming_with(listener, tls, config, None);
    tokio::spawn(Server::builder().serve_with_incoming(service, connections));
    address
}
