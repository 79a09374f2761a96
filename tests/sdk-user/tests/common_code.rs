//! Code that developers write first, with an embedded replica as the cluster.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

use std::{collections::BTreeMap, net::TcpListener, time::Duration};

use holdfast_client::{
    Client, ClientKey, ClientOptions, ConnectError, Context, HistoryOptions, Key, Place,
    RangeOptions, Revision, Rule, Value, WatchItem, WatchOptions, WriteError,
};
use holdfast_sdk_user::{Database, Shop};
use holdfast_server::{Embedded, node::Node};

async fn store() -> (tempfile::TempDir, Node, Client) {
    let folder = tempfile::tempdir().unwrap();
    let free = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = free.local_addr().unwrap().to_string();
    drop(free);
    let node = Embedded::new(folder.path().join("n1"))
        .name("n1")
        .listen(address);
    let node = node.found("shop").start().await.unwrap();
    node.ready_within(Duration::from_secs(60)).await.unwrap();
    let client = node.client();
    (folder, node, client)
}

#[tokio::test]
async fn keys_and_values_have_the_types_at_hand() {
    let (_folder, _node, client) = store().await;
    let name = "port".to_owned();
    let key: Key = "shop/port".parse().unwrap();
    client.put(format!("shop/{name}"), 8080_u32).await.unwrap();
    client.put(&key, 8081_u64).await.unwrap();
    client.put("shop/logo", vec![1_u8, 0, 255]).await.unwrap();
    client
        .put("shop/tags", vec!["a".to_owned(), "b".to_owned()])
        .await
        .unwrap();
    client
        .put("shop/timeout", Duration::from_secs(30))
        .await
        .unwrap();

    let found = client.get(&key).await.unwrap().unwrap();
    assert_eq!(
        (found.value().as_i64(), found.value().to_string()),
        (Some(8081), "8081".to_owned())
    );
    assert_eq!(found.revision, found.entry.modified.get() + 3);
    assert_eq!(
        found.entry.modified, 2,
        "a revision is comparable with a number"
    );
    assert_eq!(client.get_as::<u16>("shop/port").await.unwrap(), Some(8081));
    assert_eq!(
        client
            .get_as::<Vec<String>>("shop/tags")
            .await
            .unwrap()
            .unwrap(),
        ["a", "b"]
    );
    assert_eq!(client.get_as::<u16>("shop/none").await.unwrap(), None);
    let wrong = client
        .get_as::<bool>("shop/port")
        .await
        .unwrap_err()
        .to_string();
    assert!(wrong.starts_with("shop/port: expected"), "{wrong}");

    // A prefix is the same text everywhere.
    let prefix = String::from("shop/");
    let page = client
        .range_all(&prefix, RangeOptions::default())
        .await
        .unwrap();
    assert_eq!(page.entries.len(), 4);
    assert_eq!(
        client.mirror(&prefix).await.unwrap().view().iter().count(),
        4
    );
    let options = WatchOptions {
        from: Revision::new(1),
        ..WatchOptions::default()
    };
    let mut watch = client.watch(&prefix, options);
    assert!(matches!(
        watch.next().await.unwrap(),
        WatchItem::Events { .. }
    ));
}

#[tokio::test]
async fn a_node_turns_off_a_saved_group() {
    type Routes = BTreeMap<String, Option<BTreeMap<u16, String>>>;

    let (_folder, _node, client) = store().await;
    let pages = BTreeMap::from([(404, "gone".to_owned())]);
    let saved = Routes::from([
        ("/api".to_owned(), Some(pages)),
        ("empty".to_owned(), Some(BTreeMap::new())),
    ]);
    client.put_config("shop/", &saved).await.unwrap();
    let null = Value::Json("null".to_owned());
    client.put("shop/%2Fapi@node:db7", null).await.unwrap();
    for (node, is_on) in [("db1", true), ("db7", false)] {
        let config = client.config::<Routes>("shop/").node(node).open().await;
        let read = config.unwrap().load_full();
        assert_eq!((*read == saved, read["/api"].is_some()), (is_on, is_on));
        let key = "shop/%2Fapi/404".parse().unwrap();
        let place = Place::default().node(node);
        let layers = client.config_layers(&key, &place).await.unwrap();
        assert_eq!(layers.entries[0].counts, is_on);
    }

    let without_empty = Routes::from_iter(saved.into_iter().take(1));
    client.put_config("shop/", &without_empty).await.unwrap();
    let config = client.config::<Routes>("shop/").open().await.unwrap();
    assert_eq!(*config.load(), without_empty);
}

#[tokio::test]
async fn a_structure_is_written_and_read_as_a_whole() {
    let (_folder, _node, client) = store().await;
    let mut shop = Shop {
        port: 8080,
        motto: Some("open".to_owned()),
        timeout: Duration::from_millis(1500),
        picture: 5 << 20,
        database: Database {
            hosts: vec!["db1".to_owned(), "db2".to_owned()],
            tls: true,
        },
    };
    client.put_config("shop/", &shop).await.unwrap();
    let timeout = client.get("shop/timeout").await.unwrap().unwrap();
    assert_eq!(timeout.value().as_str(), Some("1500ms"));
    let config = client
        .config::<Shop>("shop/")
        .without_reports()
        .open()
        .await
        .unwrap();
    assert_eq!(*config.load(), shop);

    client.put("shop/port@node:db7", 9090).await.unwrap();
    shop.motto = None;
    let written = client.put_config("shop/", &shop).await.unwrap();
    assert!(
        config
            .wait_for(written.revision, Duration::from_secs(30))
            .await
    );
    assert_eq!(*config.load(), shop);
    let keys = client
        .figment("shop/", &Place::default().node("db7"))
        .await
        .unwrap();
    let figment = figment::Figment::from(keys);
    assert_eq!(
        figment.extract_inner::<u16>("port").unwrap(),
        9090,
        "overrides stay"
    );
    assert!(figment.extract_inner::<bool>("database.tls").unwrap());
}

#[tokio::test]
async fn values_that_no_reader_could_use_are_refused() {
    let (_folder, node, client) = store().await;
    let refused = client.put("shop/a", Value::Json("{".to_owned())).await;
    let Err(WriteError::Invalid { message }) = refused else {
        panic!("{refused:?}");
    };
    assert!(message.contains("line 1"), "{message}");
    // Servers do not rely on clients.
    let mut old = holdfast_client::Transaction::new();
    let key = Key::try_from("shop/a").unwrap();
    old = old.then(holdfast_client::Operation::put(
        &key,
        Value::Json("{".to_owned()),
    ));
    let refused = client.transact(old, "").await.unwrap_err().to_string();
    assert!(refused.contains("not valid JSON"), "{refused}");
    drop(node);
}

#[tokio::test]
async fn secrets_are_recognised_wherever_they_appear() {
    let (_folder, _node, client) = store().await;
    client.keyring().create_recovery(1, 1).await.unwrap();
    let put = async {
        while client
            .secrets()
            .put("shop/password", "hunter2")
            .await
            .is_err()
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), put)
        .await
        .unwrap();
    let keys_only = RangeOptions {
        keys_only: true,
        ..RangeOptions::default()
    };
    let page = client.range("shop/", keys_only).await.unwrap();
    assert!(page.entries[0].is_secret());
    let history = client
        .history("shop/password", HistoryOptions::default())
        .await
        .unwrap();
    assert!(history.versions[0].entry.is_secret());
    // The client of an embedded replica may grant this to itself, which the audit log shows.
    let rule = Rule::parse(false, "reveal:shop/").unwrap();
    client.access().set_role("opener", [rule]).await.unwrap();
    client
        .access()
        .change_grant("client/embedded", &["opener"], &[])
        .await
        .unwrap();
    let revealed = client.secrets().reveal("shop/password").await.unwrap();
    assert!(revealed.entry.is_secret());
    assert_eq!(revealed.secret.text().unwrap(), "hunter2");

    client.delete("shop/password").await.unwrap();
    let history = client
        .history("shop/password", HistoryOptions::default())
        .await
        .unwrap();
    assert!(history.versions[0].deleted && history.versions[0].digest.is_empty());
}

#[tokio::test]
async fn a_new_client_connects_with_a_certificate_made_here() {
    let (_folder, _node, admin) = store().await;
    let key = ClientKey::generate();
    let issued = admin.access().issue("billing", key.request(), None).await;
    let endpoints = vec![_node.address().to_string()];
    let context = issued
        .unwrap()
        .context(&key, admin.cluster_name(), endpoints);
    let rules = [Rule::parse(false, "read,write:billing/").unwrap()];
    admin.access().set_role("billing", rules).await.unwrap();
    let access = admin.access();
    access
        .change_grant("client/billing", &["billing"], &[])
        .await
        .unwrap();

    let billing = Client::connect(&context).await.unwrap();
    billing.put("billing/rate", 0.5).await.unwrap();
    let refused = billing.put("shop/port", 1).await;
    assert!(
        matches!(refused, Err(WriteError::Denied { .. })),
        "{refused:?}"
    );
}

#[test]
fn a_client_outside_of_a_runtime_is_an_error() {
    let made = Client::agent("/nowhere.sock");
    assert!(matches!(made, Err(ConnectError::NoRuntime)), "{made:?}");
    let _: fn(&Context, ClientOptions) -> Result<Client, ConnectError> = Client::lazy;
}
