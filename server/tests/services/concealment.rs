//! No route shows a plain version that a secret has followed, except a reveal.

use holdfast_client::{Client, NewRollout, RevealOptions, RolloutError, kv::RollbackOptions};
use holdfast_proto::{
    KeyRange, Revision, Value,
    etcd::etcdserverpb::{self as etcd, watch_client::WatchClient, watch_request::RequestUnion},
    v1::{self, watch_response::Body},
};
use holdfast_server::node::Node;
use prost::Message;
use tokio_stream::StreamExt as _;

use crate::{
    nodes::{Clients as _, Nodes, PATIENCE, prefix},
    secrets::with_keyring,
};

const PASSWORD: &str = "correct-horse";
/// A value that every route must still show.
const HOST: &str = "database-host";

/// Returns the revision at which the password was plain. A rollout has staged it before.
async fn convert(client: &Client) -> Revision {
    let rollout = NewRollout {
        prefix: "app/".to_owned(),
        values: vec![("app/password".parse().unwrap(), PASSWORD.into())],
        steps: vec!["1".parse().unwrap(), "100%".parse().unwrap()],
        wait: PATIENCE,
        note: String::new(),
    };
    client.rollouts().start(rollout).await.unwrap();
    // No instance reports, so the leader may have ended the rollout already.
    let ended = client.rollouts().revert("app/", "a test").await;
    assert!(
        matches!(ended, Ok(()) | Err(RolloutError::Missing { .. })),
        "{ended:?}"
    );
    client.put("app/host", HOST).await.unwrap();
    let plain = client.put("app/password", PASSWORD).await.unwrap();
    let secrets = client.secrets();
    secrets.put("app/password", PASSWORD).await.unwrap();
    client.put("app/host", "other").await.unwrap();
    plain.revision
}

#[track_caller]
fn assert_shows_only_the_host(route: &str, answers: &[impl Message]) {
    let bytes: Vec<u8> = answers.iter().flat_map(Message::encode_to_vec).collect();
    let text = String::from_utf8_lossy(&bytes);
    assert!(text.contains(HOST), "{route} shows too little");
    assert!(!text.contains(PASSWORD), "{route} shows the password");
}

async fn read_natively(node: &Node, then: u64, newest: u64) {
    let range = v1::RangeRequest {
        range: prefix("app/"),
        revision: then,
        ..Default::default()
    };
    let range = node.kv().range(range).await.unwrap().into_inner();
    assert_shows_only_the_host("range", &[range]);
    for for_rollback in [false, true] {
        let diff = v1::DiffRequest {
            range: prefix("app/"),
            from: then,
            for_rollback,
            ..Default::default()
        };
        let diff = node.kv().diff(diff).await.unwrap().into_inner();
        assert_shows_only_the_host("diff", &[diff]);
    }
    let mut histories = Vec::new();
    for key in ["app/password", "app/host"] {
        let history = v1::HistoryRequest {
            key: key.into(),
            values: true,
            ..Default::default()
        };
        histories.push(node.kv().history(history).await.unwrap().into_inner());
    }
    assert_shows_only_the_host("history", &histories);
    let plain = &histories[0].versions[1];
    assert!(plain.digest.is_empty() && !plain.withdrawn, "{plain:?}");

    let create = v1::watch_request::Request::Create(v1::WatchCreate {
        range: prefix("app/"),
        from: 1,
        previous: true,
        ..Default::default()
    });
    let request = tokio_stream::once(v1::WatchRequest {
        request: Some(create),
    });
    let requests = request.chain(tokio_stream::pending());
    let mut stream = node.watch().watch(requests).await.unwrap().into_inner();
    let mut batches: Vec<v1::WatchEvents> = Vec::new();
    while batches.last().is_none_or(|last| last.revision < newest) {
        let response = stream.message().await.unwrap().unwrap();
        if let Some(Body::Events(events)) = response.body {
            batches.push(events);
        }
    }
    assert_shows_only_the_host("watch", &batches);
}

async fn read_as_etcd(node: &Node, then: u64, newest: u64) {
    let range = etcd::RangeRequest {
        key: "app/".into(),
        range_end: "app0".into(),
        revision: then.cast_signed(),
        ..Default::default()
    };
    let range = crate::etcd::kv(node).range(range).await;
    assert_shows_only_the_host("etcd's range", &[range.unwrap().into_inner()]);

    let create = RequestUnion::CreateRequest(etcd::WatchCreateRequest {
        key: "app/".into(),
        range_end: "app0".into(),
        start_revision: 1,
        prev_kv: true,
        ..Default::default()
    });
    let request = tokio_stream::once(etcd::WatchRequest {
        request_union: Some(create),
    });
    let mut client = WatchClient::new(crate::etcd::plain(node));
    let stream = client.watch(request.chain(tokio_stream::pending())).await;
    let (mut stream, mut events) = (stream.unwrap().into_inner(), Vec::new());
    let mut seen = 0;
    while seen < newest.cast_signed() {
        events.extend(stream.message().await.unwrap().unwrap().events);
        let last = events.last().and_then(|event| event.kv.as_ref());
        seen = last.map_or(0, |pair| pair.mod_revision);
    }
    assert_shows_only_the_host("etcd's watch", &events);
}

#[tokio::test]
async fn no_read_shows_it_from_memory_or_from_disk() {
    let nodes = Nodes::one_plain().await;
    let (node, client) = (&nodes.all[0], with_keyring(&nodes).await);
    let then = convert(&client).await.get();
    let store = node.replica().store();
    let newest = store.view().revision();
    let read = || async {
        read_natively(node, then, newest).await;
        read_as_etcd(node, then, newest).await;
    };
    tokio::time::timeout(PATIENCE, read()).await.unwrap();
    while store.view().recent_changes(newest, 0).is_some() {
        client.put("filler", vec![0_u8; 1 << 20]).await.unwrap();
    }
    tokio::time::timeout(PATIENCE, read()).await.unwrap();
    nodes.shutdown().await;
}

#[tokio::test]
async fn it_is_revealed_or_restored_as_plaintext_only_with_the_right_to_reveal() {
    let nodes = Nodes::one().await;
    let client = with_keyring(&nodes).await;
    let then = convert(&client).await;
    let (access, secrets) = (client.access(), client.secrets());
    let reveal = async || {
        let options = RevealOptions {
            revision: Some(then),
            ..Default::default()
        };
        secrets.reveal_with("app/password", options).await
    };
    let roll_back = async |replace_secrets| {
        let mut options = RollbackOptions::default();
        options.replace_secrets = replace_secrets;
        let range = KeyRange::single(&"app/password".parse().unwrap());
        client.rollback_with(range, then, options).await
    };
    let stored = async || client.get("app/password").await.unwrap().unwrap().entry;

    assert_eq!(reveal().await.unwrap().secret.text(), Ok(PASSWORD));
    roll_back(true).await.unwrap();
    assert_eq!(stored().await.value, Some(Value::from(PASSWORD)));
    client.put("app/password", "harmless").await.unwrap();

    let withdrawn = access.change_grant("client/embedded", &[], &["revealer"]);
    withdrawn.await.unwrap();
    let denials = [
        reveal().await.unwrap_err().to_string(),
        roll_back(true).await.unwrap_err().to_string(),
    ];
    for denial in denials {
        assert!(denial.contains("may not reveal"), "{denial}");
    }
    roll_back(false).await.unwrap();
    assert!(stored().await.is_secret());
    nodes.shutdown().await;
}
