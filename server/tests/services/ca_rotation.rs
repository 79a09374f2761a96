//! Failures of a CA rotation that only code inside a node can cause.

use std::time::{Instant, SystemTime};

use bytes::Bytes;
use holdfast_core::{Authority, COMMANDS_VERSION};
use holdfast_proto::{
    NodeId,
    log::v1::{self as log, command::Body},
    v1,
};
use holdfast_server::{
    internal::identity::{CertificateAuthority, NodeKey},
    node::Node,
};
use prost::Message as _;

use crate::nodes::{Clients as _, Nodes, PATIENCE, eventually};

const REMOVED: u64 = 3;

/// Returns whether the request succeeded or was refused.
#[expect(
    clippy::disallowed_methods,
    reason = "no API proposes single steps of a rotation"
)]
async fn propose(node: &Node, body: Body) -> bool {
    let command = log::Command {
        author: "client/admin".to_owned(),
        body: Some(body),
        ..log::Command::default()
    };
    let deadline = (Instant::now() + PATIENCE).into();
    let bytes = Bytes::from(command.encode_to_vec());
    let applied = node.replica().propose(bytes, deadline).await.unwrap();
    applied.reply.refusal().is_none()
}

fn next(node: &Node) -> Authority {
    let store = node.replica().store();
    let next = store.read(|state| state.authority_after(NodeId(REMOVED)).cloned());
    Authority::clone(&next.unwrap())
}

/// As if the leader had died with the key of the CA that it had created.
#[tokio::test]
#[ignore = "ci: slow"]
async fn a_ca_with_a_lost_key_is_replaced() {
    let nodes = Nodes::three().await;
    let remove = v1::RemoveRequest {
        id: REMOVED,
        ..v1::RemoveRequest::default()
    };
    nodes.all[0].cluster().remove(remove).await.unwrap();
    let first = &nodes.all[0];
    let old = first.dir().authority().unwrap();
    let lost = CertificateAuthority::create_next(old.cluster_id(), 2, SystemTime::now()).unwrap();
    let der = |authority: &CertificateAuthority| Bytes::copy_from_slice(authority.certificate());
    let wanted = Body::AuthorityWanted(log::AuthorityWanted {
        member: REMOVED,
        replaces: der(&old),
        public_key: Bytes::from_static(b"of an operator"),
    });
    assert!(propose(first, wanted).await);
    // The leader creates one too; this one replaces it.
    let ours = |replaces| {
        Body::AuthorityBegin(log::AuthorityBegin {
            generation: 2,
            certificate: der(&lost),
            replaces,
        })
    };
    while !propose(first, ours(next(first).certificate)).await {
        assert!(next(first).taken.is_empty(), "the leader was faster");
    }
    eventually("another to be made and taken by both", || {
        let now = next(first);
        now.certificate != der(&lost) && now.taken.len() == 2
    })
    .await;
    nodes.shutdown().await;
}

/// A node that cannot apply the request for a planned rotation must not receive it with the log.
#[tokio::test]
async fn an_older_node_cannot_join_after_a_planned_rotation() {
    let nodes = Nodes::one().await;
    let node = &nodes.all[0];
    let wanted = Body::AuthorityWanted(log::AuthorityWanted {
        member: 0,
        replaces: Bytes::copy_from_slice(node.dir().authority().unwrap().certificate()),
        public_key: Bytes::from_static(b"of an operator"),
    });
    assert!(propose(node, wanted).await);
    let next = || {
        node.replica()
            .store()
            .read(|state| state.next_authority().cloned())
    };
    eventually("the node to adopt it", || {
        next().is_some_and(|next| next.taken.len() == 1)
    })
    .await;
    assert!(
        propose(
            node,
            Body::AuthorityRetire(log::AuthorityRetire { generation: 1 })
        )
        .await
    );
    let key = NodeKey::generate().unwrap();
    let older = v1::JoinRequest {
        token: nodes.token(v1::Role::Learner).await,
        name: "n2".to_owned(),
        address: "127.0.0.1:7102".to_owned(),
        certificate_request: key.certificate_request().unwrap().into(),
        node_time_ms: node.replica().now_ms(),
        ..v1::JoinRequest::default()
    };
    let refused = node.cluster().join(older.clone()).await.unwrap_err();
    assert!(refused.message().contains("older version"), "{refused}");
    let current = v1::JoinRequest {
        commands_version: COMMANDS_VERSION,
        ..older
    };
    node.cluster().join(current).await.unwrap();
    nodes.shutdown().await;
}
