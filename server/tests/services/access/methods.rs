//! Every method of every API refuses callers without rights.

use holdfast_proto::descriptors::methods;
use tonic::Code;

use super::{Credentials, allow, call};
use crate::nodes::{Clients as _, Nodes, put, reason};

/// Methods for everyone, or for every certificate.
const FOR_ALL: &[&str] = &[
    "holdfast.v1.Cluster/Status",
    "holdfast.v1.Cluster/MemberList",
    "holdfast.v1.Cluster/Join",
    "holdfast.v1.Access/Can",
    "holdfast.v1.Access/Enroll",
    "holdfast.v1.Access/IdentityRenew",
    "holdfast.v1.Access/SignOut",
    "holdfast.v1.Monitoring/Health",
    "etcdserverpb.Cluster/MemberList",
    "etcdserverpb.Maintenance/Alarm",
    "etcdserverpb.Maintenance/Status",
    // Only returns that authentication uses certificates.
    "etcdserverpb.Auth/",
];

fn is_for_all(method: &str) -> bool {
    FOR_ALL.iter().any(|listed| method.starts_with(listed))
}

#[tokio::test]
async fn every_method_refuses_callers_without_rights() {
    let nodes = Nodes::one().await;
    let node = &nodes.all[0];
    let stranger = Credentials::issue(&nodes, "stranger").await;
    let (own, etcd) = (stranger.channel(node), stranger.etcd(node));
    let mut refused = 0;
    for method in methods(holdfast_proto::DESCRIPTORS) {
        let answer = call(&own, &method).await;
        if is_for_all(&method) {
            let allowed = !matches!(&answer, Err(status) if reason(status) == "not_allowed");
            assert!(allowed, "{method}: {answer:?}");
            continue;
        }
        let status = answer.expect_err(&method);
        assert_eq!(reason(&status), "not_allowed", "{method}: {status:?}");
        assert_eq!(status.code(), Code::PermissionDenied, "{method}");
        refused += 1;
    }
    assert!(refused > 40, "only {refused} methods were tried");
    for method in methods(holdfast_proto::etcd::DESCRIPTORS) {
        let answer = call(&etcd, &method).await;
        if is_for_all(&method) {
            let allowed = !matches!(&answer, Err(it) if it.code() == Code::PermissionDenied);
            assert!(allowed, "{method}: {answer:?}");
            continue;
        }
        let status = answer.expect_err(&method);
        assert_eq!(
            status.code(),
            Code::PermissionDenied,
            "{method}: {status:?}"
        );
        let words = "etcdserver: permission denied";
        assert_eq!(status.message(), words, "{method}");
    }
    nodes.shutdown().await;
}

#[tokio::test]
async fn an_identity_without_a_role_sees_only_the_members() {
    let nodes = Nodes::one().await;
    let node = &nodes.all[0];
    node.kv().put(put("app/a", "1")).await.unwrap();
    let stranger = Credentials::issue(&nodes, "stranger").await;
    let client = stranger.client(node);
    let status = client.cluster().status().await.unwrap();
    assert_eq!(status.members.len(), 1);
    assert_eq!(status.leader, Some(status.node));
    assert_eq!((status.keys, status.revision, status.log_last), (0, 0, 0));
    assert!(status.limits.is_empty());
    assert!(status.members[0].state_hash.is_empty());
    allow(&nodes, "stranger", &["allow read:app/"]).await;
    let status = client.cluster().status().await.unwrap();
    assert!(status.keys > 0 && status.revision > 0);
    nodes.shutdown().await;
}

#[tokio::test]
async fn a_node_certificate_has_no_client_rights() {
    let nodes = Nodes::one().await;
    let node = Credentials::of_node(&nodes, "n1").channel(&nodes.all[0]);
    let mut tried = 0;
    for method in methods(holdfast_proto::DESCRIPTORS) {
        if !method.starts_with("holdfast.v1.") || is_for_all(&method) {
            continue;
        }
        let status = call(&node, &method).await.expect_err(&method);
        assert_eq!(reason(&status), "not_allowed", "{method}: {status:?}");
        tried += 1;
    }
    assert!(tried > 30);
    nodes.shutdown().await;
}

#[tokio::test]
async fn a_revoked_identity_is_refused_by_every_method() {
    let nodes = Nodes::one().await;
    let node = &nodes.all[0];
    let gone = Credentials::issue(&nodes, "gone").await;
    let channel = gone.channel(node);
    call(&channel, "holdfast.v1.Cluster/Status").await.unwrap();
    let access = node.client().access();
    access.revoke("client/gone").await.unwrap();
    for channel in [channel, gone.channel(node)] {
        for method in methods(holdfast_proto::DESCRIPTORS) {
            // A token counts there, not the certificate.
            if ["holdfast.v1.Cluster/Join", "holdfast.v1.Access/Enroll"].contains(&&*method) {
                continue;
            }
            let status = call(&channel, &method).await.expect_err(&method);
            assert_eq!(reason(&status), "not_allowed", "{method}: {status:?}");
        }
    }
    nodes.shutdown().await;
}
