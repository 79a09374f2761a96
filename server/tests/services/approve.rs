//! Proposed changes, and writes that are checked against schemas, when a request is repeated.

use holdfast_proto::v1;

use crate::nodes::{Clients as _, Nodes, put, reason};

fn request(sequence: u64) -> Option<v1::RequestId> {
    Some(v1::RequestId {
        session: vec![5; 16].into(),
        sequence,
        first_incomplete: 1,
    })
}

fn proposal(value: &str) -> String {
    format!(
        r#"{{"keys":[{{"key":"a","replaces":0,"value":{value}}}],"note":"","state":"proposed"}}"#
    )
}

#[tokio::test]
async fn a_repeated_approval_gets_its_first_reply() {
    let nodes = Nodes::one().await;
    let mut kv = nodes.all[0].kv();
    let text = proposal(r#"{"type":"text","value":"1"}"#);
    let proposed = kv.put(put("changes/1", &text)).await.unwrap().into_inner();
    let approve = |sequence| v1::ApproveRequest {
        rollout: None,
        request: request(sequence),
        key: "changes/1".into(),
        revision: proposed.revision,
        emergency: "nobody else is here".to_owned(),
        ..v1::ApproveRequest::default()
    };
    let first = kv.approve(approve(1)).await.unwrap().into_inner();
    let again = kv.approve(approve(1)).await.unwrap().into_inner();
    assert_eq!(first.revision, again.revision);
    let other = kv.approve(approve(2)).await.unwrap_err();
    assert_eq!(reason(&other), "conflict");
    nodes.shutdown().await;
}

#[tokio::test]
async fn a_proposal_cannot_write_invalid_json() {
    let nodes = Nodes::one().await;
    let mut kv = nodes.all[0].kv();
    let text = proposal(r#"{"type":"json","value":"{"}"#);
    let proposed = kv.put(put("changes/1", &text)).await.unwrap().into_inner();
    let approve = v1::ApproveRequest {
        rollout: None,
        request: request(1),
        key: "changes/1".into(),
        revision: proposed.revision,
        emergency: "nobody else is here".to_owned(),
        ..v1::ApproveRequest::default()
    };
    let refused = kv.approve(approve).await.unwrap_err();
    assert_eq!(reason(&refused), "invalid", "{refused}");
    nodes.shutdown().await;
}

#[tokio::test]
async fn a_write_that_was_applied_is_not_refused_by_a_newer_schema() {
    let nodes = Nodes::one().await;
    let mut kv = nodes.all[0].kv();
    let write = |sequence| v1::PutRequest {
        request: request(sequence),
        ..put("shop/port", "many")
    };
    let first = kv.put(write(1)).await.unwrap().into_inner();
    kv.put(put("shop/port", "80")).await.unwrap();
    let schema = r#"{"prefix":"shop/","service":"web","version":"1","schema":{"properties":{"port":{"type":"integer"}}}}"#;
    kv.put(put("schemas/shop/web/1", schema)).await.unwrap();
    let again = kv.put(write(1)).await.unwrap().into_inner();
    assert_eq!(first.revision, again.revision);
    let other = kv.put(write(2)).await.unwrap_err();
    assert_eq!(reason(&other), "schema");
    nodes.shutdown().await;
}
